//! systemd's status follows `/health/ready` through a restore and a shutdown.

use std::os::unix::net::UnixDatagram;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::Value;

use super::{printed, Subject};
use crate::support::{eventually, http, run, Broker};

#[test]
fn systemd_hears_of_clients_only_while_they_are_served() {
    let [bucket, directory] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let bucket = bucket.path().to_str().unwrap();
    let flags = ["--object-store-path", bucket, "--object-store-interval-ms", "500"];
    let mut old = Subject::open(&flags);
    eventually("it serves", || http::get(old.broker.port(), "/health/ready").status == 200);
    old.run(&["topic", "create", "orders"]);
    let created_ms = UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    eventually("a restore point has the topic", || {
        let status = http::get(old.broker.port(), "/backup/status").body;
        let status: Value = serde_json::from_str(&status).unwrap_or_default();
        status["consistent"]["time_ms"].as_u64() > Some(created_ms)
    });
    old.broker.terminate();

    let path = directory.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let heard = || {
        let mut message = [0; 200];
        let length = systemd.recv(&mut message).unwrap();
        String::from_utf8_lossy(&message[..length]).into_owned()
    };
    let mut new = Broker::start_on(move |command| _ = command.env("NOTIFY_SOCKET", &path), &flags);
    assert!(heard().starts_with("READY=1\nSTATUS=the cluster serves no clients"));
    new.wait_for_line("for administration only");
    eventually("it has read the bucket", || {
        run(&["backup", "restore", "--dry-run", "-b", &new.address()]).status.success()
    });
    printed(run(&["backup", "restore", "--take-over", "-b", &new.address()]));
    assert_eq!(heard(), "STATUS=serving clients");
    new.terminate();
    assert_eq!(heard(), "STATUS=the broker is stopping");
}
