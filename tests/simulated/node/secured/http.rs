//! What an unauthenticated client can do at the admin port.

use super::*;

#[test]
fn unauthenticated_clients_are_refused_if_clients_log_in_even_without_acls() {
    run(
        |security| security.has_acls = false,
        |node| async move {
            assert_eq!(node.http("GET", "/cluster/status").await, "401");
            assert_eq!(node.http("POST", "/cluster/remove?node=1").await, "401");
        },
    );
}

#[test]
fn silent_connections_do_not_keep_the_liveness_probe_out() {
    run(
        |_| {},
        |node| async move {
            let mut silent = Vec::new();
            for _ in 0..64 {
                silent.push(node.connect(ADMIN_PORT).await);
            }
            node.shard.sleep(SECOND).await;
            // Connections that have ended take no place, so only the first probe closes one.
            for _ in 0..3 {
                assert_eq!(node.http("GET", "/health/live").await, "200");
            }
            for (client, is_closed) in silent.iter_mut().zip([true, false]) {
                let end = node.shard.timeout(SECOND, client.receive_frame()).await;
                assert_eq!(end.is_ok(), is_closed);
            }
        },
    );
}
