//! Logins beyond the rate of failed logins, under the strict profile.

use super::*;

/// Tries alice's old password until the test ends, and counts the checked and the unchecked attempts.
fn start_stale_clients(node: &Node, count: usize) -> Rc<[Cell<u32>; 2]> {
    let counts = Rc::new([Cell::new(0), Cell::new(0)]);
    for number in 0..count {
        let (shard, counts) = (node.shard.clone(), counts.clone());
        let mechanism = [SCRAM, Mechanism::Plain][number % 2];
        let trying = async move {
            loop {
                let mut client = connect(&shard, ([127, 0, 0, 1], PORT).into()).await;
                let error = client.log_in(&shard, mechanism, "alice", &Secret::new("old")).await;
                let is_checked = error.unwrap_err().to_string().contains("Authentication failed");
                counts[usize::from(!is_checked)].update(|it| it + 1);
            }
        };
        node.shard.spawn(trying).detach();
    }
    counts
}

async fn time_to_log_in(node: &Node, user: &str) -> Duration {
    let (began, mut client) = (node.shard.now(), node.connect(PORT).await);
    node.log_in(&mut client, user).await.unwrap();
    node.shard.now().saturating_since(began)
}

#[test]
fn ten_clients_with_the_old_password_cost_the_others_seconds() {
    run_with(
        Profile::STRICT,
        3,
        |_| {},
        |node| async move {
            let (began, counts) = (node.shard.now(), start_stale_clients(&node, 10));
            node.shard.sleep(20 * SECOND).await;
            let waits =
                rt::join_all(Vec::from_iter((0..5).map(|_| time_to_log_in(&node, "alice"))));
            let longest = waits.await.into_iter().max().unwrap();
            assert!(longest < 6 * SECOND, "{longest:?}");
            assert!(time_to_log_in(&node, "admin").await < SECOND / 10);
            // Each shard may have had one check under way when the burst ran out.
            let allowed = 20.0 + 3.0 + 2.0 * node.shard.now().saturating_since(began).as_secs_f64();
            assert!((50.0..allowed).contains(&counts[0].get().into()), "{counts:?} of {allowed}");
            assert_eq!(counts[1].get(), 0);
        },
    );
}

#[test]
fn the_queue_is_bounded_and_delays_no_other_user() {
    run_with(
        Profile::STRICT,
        1,
        |_| {},
        |node| async move {
            node.broker.network().allow_slow_logins(1000);
            let counts = start_stale_clients(&node, 70);
            node.shard.sleep(5 * SECOND).await;
            assert!(counts[0].get() <= 31 && counts[1].get() >= 10, "{counts:?}");
            assert!(time_to_log_in(&node, "admin").await < SECOND / 10);
        },
    );
}

#[test]
fn a_waiting_login_is_checked_against_the_password_at_its_turn() {
    run_with(
        Profile::STRICT,
        1,
        |_| {},
        |node| async move {
            start_stale_clients(&node, 10);
            node.shard.sleep(20 * SECOND).await;
            let log_in = async |mechanism| {
                let mut client = node.connect(PORT).await;
                client.log_in(&node.shard, mechanism, "alice", &Secret::new("alice")).await.is_ok()
            };
            let change = async {
                node.shard.sleep(SECOND).await;
                let credential =
                    Credential::of_password(Hash::Sha512, &Secret::new("new"), [2; 16]);
                node.change(vec![Change::SetCredential("alice".into(), credential)]).await;
                std::future::pending::<()>().await
            };
            let logins = rt::join_all(Vec::from([SCRAM, Mechanism::Plain].map(log_in)));
            let rt::Either::Left(admitted) = rt::either(logins, change).await else {
                unreachable!()
            };
            assert_eq!(admitted, [false; 2]);
        },
    );
}
