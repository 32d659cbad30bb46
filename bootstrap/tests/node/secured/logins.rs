//! What a client can do before it has logged in, and when its session ends.

use kafka_protocol::messages::*;

use super::*;

fn handshake(mechanism: &'static str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(mechanism.into())
}

async fn is_served(client: &mut Client) -> bool {
    client.call(&MetadataRequest::default(), 9).await.is_ok()
}

#[test]
fn nothing_is_served_before_a_login() {
    run(
        |_| {},
        |node| async move {
            assert!(!is_served(&mut node.connect(PORT).await).await);
            let mut client = node.connect(PORT).await;
            assert!(client.call(&ApiVersionsRequest::default(), 0).await.is_ok());
            assert!(client.call(&ApiVersionsRequest::default(), 0).await.is_err());
            for (mechanism, code) in [("plain", 33), ("SCRAM-SHA-256", 33), ("PLAIN", 0)] {
                let mut client = node.connect(PORT).await;
                let answer = client.call(&handshake(mechanism), 1).await.unwrap();
                assert_eq!((answer.error_code, answer.mechanisms.len()), (code, 2));
                assert!(!is_served(&mut client).await);
            }
            for mechanism in [Mechanism::Plain, SCRAM] {
                for (user, password) in [("alice", "alice"), ("alice", "admin"), ("eve", "eve")] {
                    let mut client = node.connect(PORT).await;
                    let login =
                        client.log_in(&node.shard, mechanism, user, &Secret::new(password)).await;
                    assert_eq!(login.is_ok(), password == "alice");
                    assert_eq!(is_served(&mut client).await, password == "alice");
                }
            }
        },
    );
}

#[test]
fn a_stranger_gets_little_memory_little_time_and_no_http() {
    run(
        |_| {},
        |node| async move {
            let cases: [(&[u8], u64); 4] = [
                (b"", 10),
                (b"\0\0\x30\0", 10),
                (b"\0\0\x30\x01", 0),
                (b"GET /metrics HTTP/1.0\r\n\r\n", 0),
            ];
            for (sent, seconds) in cases {
                let (start, mut client) = (node.shard.now(), node.connect(PORT).await);
                client.send_bytes(sent.into()).await.unwrap();
                let end = client.receive_frame().await;
                assert!(matches!(end, Err(ClientError::Closed | ClientError::Io(_))), "{end:?}");
                assert_eq!(node.shard.now().saturating_since(start).as_secs(), seconds);
            }
        },
    );
}

#[test]
fn after_the_oldest_handshake_tokens_have_no_header() {
    run(
        |_| {},
        |node| async move {
            for (frame, is_right) in
                [("\0\0\0\x0c\0alice\0alice", true), ("\0\0\0\x08\0alice\0a", false)]
            {
                let mut client = node.connect(PORT).await;
                client.call(&handshake("PLAIN"), 0).await.unwrap();
                client.send_bytes(frame.into()).await.unwrap();
                assert_eq!(client.receive_frame().await.is_ok(), is_right);
                assert_eq!(is_served(&mut client).await, is_right);
            }
        },
    );
}

#[test]
fn a_session_ends_unless_the_same_user_renews_it() {
    run(
        |security| security.session_max = Some(20 * SECOND),
        |node| async move {
            let (mut late, mut renewed) = (node.client("alice").await, node.client("alice").await);
            node.shard.sleep(19 * SECOND).await;
            assert!(is_served(&mut late).await);
            node.shard.sleep(SECOND).await;
            assert!(!is_served(&mut late).await);
            assert_eq!(node.log_in(&mut renewed, "alice").await.unwrap(), 20_000);
            assert_eq!(renewed.call(&handshake(SCRAM.name()), 1).await.unwrap().error_code, 34);
            assert!(is_served(&mut renewed).await);
            node.shard.sleep(SECOND).await;
            let refused = node.log_in(&mut renewed, "admin").await.unwrap_err().to_string();
            assert!(refused.ends_with("from User.alice: User.admin"), "{refused}");
            assert!(!is_served(&mut renewed).await);
        },
    );
}

#[test]
fn answers_name_the_listener_that_was_asked() {
    run(
        |_| {},
        |node| async move {
            let (outside, inside) = (node.client("alice").await, node.connect(OPEN_PORT).await);
            for (mut client, expected) in [(outside, ("outside", 9092)), (inside, ("inside", 9094))]
            {
                let brokers = client.call(&MetadataRequest::default(), 9).await.unwrap().brokers;
                assert_eq!((&*brokers[0].host, brokers[0].port), expected);
            }
        },
    );
}
