//! A restore keeps the old cluster's history, although the new nodes do not set it.

use std::time::Duration;

use super::{restore_points, Plan};

const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn nodes_that_have_waited_for_a_restore_keep_the_old_history() {
    let old = Plan { history: 30 * 24 * HOUR, ..Plan::new(1, 1, None) }.form();
    old.wait(70);
    old.await_backup().unwrap();
    // With a long interval, the default history needs few restore points.
    let new = Plan { seed: 2, interval: HOUR, sets_history: false, ..old.plan }.start(&old.bucket);
    let cluster = &new.stage.cluster;
    cluster.sim.jump_wall_clock(cluster.node(1), 3 * 24 * HOUR.as_millis() as i64);
    // The first garbage collection is due after ten minutes.
    new.wait(610);
    new.request_restore("take_over=true").unwrap();
    new.await_restore();
    new.wait(5);
    assert_eq!(restore_points(&new.bucket)[0].number, 1, "the oldest points are deleted");
}
