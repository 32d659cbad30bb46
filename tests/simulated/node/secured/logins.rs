//! What a client can do before it has logged in, and when its session ends.

use kafka_protocol::messages::*;

use super::*;

fn handshake(mechanism: &'static str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(mechanism.into())
}

fn token(text: &'static str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(text.into())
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
                let response = client.call(&handshake(mechanism), 1).await.unwrap();
                assert_eq!((response.error_code, response.mechanisms.len()), (code, 2));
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
fn an_unauthenticated_client_gets_little_memory_limited_time_and_no_http() {
    run(
        |_| {},
        |node| async move {
            let cases: [(&[u8], u64); 4] = [
                (b"", 600),
                (b"\0\0\x30\0", 60),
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
fn some_clients_may_log_in_slowly() {
    run(
        |_| {},
        |node| async move {
            let limit = requests::set_config((4, ""), "max.connections", "8");
            assert_eq!(
                node.client("admin").await.call(&limit, 1).await.unwrap().responses[0].error_code,
                0
            );
            // The second round gets the places of clients that have logged in, and are still connected.
            let mut served = Vec::new();
            for round in 1..=2 {
                let mut clients = Vec::new();
                for _ in 0..4 {
                    clients.push(node.connect(PORT).await);
                }
                node.shard.sleep(250 * SECOND).await;
                for mut client in clients {
                    if node.log_in(&mut client, "alice").await.is_ok() {
                        served.push(client);
                    }
                }
                assert_eq!(served.len(), 2 * round, "a quarter of max.connections may wait");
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
fn a_request_that_has_waited_beyond_the_end_of_its_session_does_not_run() {
    run(
        |security| security.session_max = Some(20 * SECOND),
        |node| async move {
            let mut admin = node.client("admin").await;
            crate::node::talk::create(&mut admin).await;
            admin.send(&fetch().with_min_bytes(1).with_max_wait_ms(30_000), 12).await.unwrap();
            admin.send(&creation("late", 1), 7).await.unwrap();
            admin.receive::<FetchRequest>(12).await.unwrap();
            assert!(admin.receive::<CreateTopicsRequest>(7).await.is_err());
            assert!(node.broker.image().topic("late").is_none());
        },
    );
}

#[test]
fn an_api_that_is_always_refused_needs_a_session_too() {
    run(
        |security| security.session_max = Some(20 * SECOND),
        |node| async move {
            let mut client = node.client("alice").await;
            for has_response in [true, false] {
                let response = client.call(&AlterReplicaLogDirsRequest::default(), 2).await;
                assert_eq!(response.is_ok(), has_response);
                node.shard.sleep(20 * SECOND).await;
            }
        },
    );
}

#[test]
fn a_request_that_interrupts_the_exchange_is_told_so_before_the_connection_closes() {
    run(
        |_| {},
        |node| async move {
            for asks_for_versions in [true, false] {
                let mut client = node.connect(PORT).await;
                client.call(&handshake("PLAIN"), 1).await.unwrap();
                let code = match asks_for_versions {
                    true => {
                        client.call(&ApiVersionsRequest::default(), 3).await.unwrap().error_code
                    }
                    false => client.call(&handshake("PLAIN"), 1).await.unwrap().error_code,
                };
                assert_eq!(code, 34);
                assert!(client.call(&token("\0alice\0alice"), 2).await.is_err());
            }
        },
    );
}

#[test]
fn a_session_without_a_lifetime_cannot_be_renewed_and_stays() {
    run(
        |_| {},
        |node| async move {
            let mut client = node.client("alice").await;
            assert_eq!(client.call(&handshake(SCRAM.name()), 1).await.unwrap().error_code, 34);
            assert_eq!(client.call(&token("n,,n=alice,r=1"), 2).await.unwrap().error_code, 34);
            assert!(is_served(&mut client).await);
        },
    );
}

#[test]
fn a_renewal_with_another_mechanism_closes_the_connection() {
    run(
        |security| security.session_max = Some(20 * SECOND),
        |node| async move {
            let mut client = node.client("alice").await;
            assert_eq!(client.call(&handshake("PLAIN"), 1).await.unwrap().error_code, 0);
            assert!(client.call(&token("\0alice\0alice"), 2).await.is_err());
        },
    );
}

#[test]
fn a_failed_login_gets_the_code_and_the_text_of_kafka() {
    const INVALID: &str = "Authentication failed: Invalid username or password";
    const OTHER_ID: &str = "Authentication failed: Client requested an authorization id that is \
                            different from username";
    run(
        |_| {},
        |node| async move {
            for (mechanism, sent, text) in [
                ("PLAIN", "\0alice\0wrong", INVALID),
                ("PLAIN", "\0eve\0eve", INVALID),
                ("PLAIN", "bob\0alice\0alice", OTHER_ID),
                ("PLAIN", "alice\0alice", "Invalid SASL/PLAIN response: expected 3 tokens, got 2"),
                ("PLAIN", "\0\0alice", "Authentication failed: username not specified"),
                ("PLAIN", "\0alice\0", "Authentication failed: password not specified"),
                (SCRAM.name(), "n,a=bob,n=alice,r=1", OTHER_ID),
            ] {
                let mut client = node.connect(PORT).await;
                client.call(&handshake(mechanism), 1).await.unwrap();
                let response = client.call(&token(sent), 2).await.unwrap();
                assert_eq!(
                    (response.error_code, response.error_message.as_deref()),
                    (58, Some(text))
                );
                assert!(!is_served(&mut client).await);
            }
        },
    );
}

#[test]
fn responses_name_the_listener_that_was_asked() {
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
