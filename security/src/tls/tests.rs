//! Handshakes and streams over the simulated network.

use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};

use super::*;

fn authority() -> Authority {
    Authority::generate(SystemTime::UNIX_EPOCH.elapsed().unwrap()).unwrap()
}

fn keystore(authority: &Authority, role: Role<'_>) -> Keystore {
    Keystore::parse(authority.issue(role, 1).unwrap().as_bytes()).unwrap()
}

fn trusted(authority: &Authority) -> Authorities {
    Authorities::parse(authority.certificate_pem().unwrap().as_bytes()).unwrap()
}

/// The accepted socket, and the client's handshake.
async fn dial(
    shard: &rt::Shard,
    trust: Trust,
) -> (rt::Stream, rt::Task<std::io::Result<Transport>>) {
    let listener = shard.listen(rt::ListenOptions::new(([127, 0, 0, 1], 0).into())).unwrap();
    let socket = shard.connect(listener.local_addr()).await.unwrap();
    let client = shard.spawn(async move { Transport::connect(socket, NODE_NAME, &trust).await });
    (shard.adopt(listener.accept().await.unwrap()), client)
}

/// The server and the client.
async fn pair(shard: &rt::Shard) -> (Transport, Transport) {
    let ours = authority();
    let acceptor =
        Acceptor::new(keystore(&ours, Role::Node), &ClientAuth::None, &Default::default()).unwrap();
    let (socket, client) = dial(shard, Trust::new(&trusted(&ours), None).unwrap()).await;
    (Transport::accept(socket, &acceptor).await.unwrap(), client.await.unwrap())
}

#[test]
fn a_client_that_also_offers_p384_gets_the_fast_key_exchange() {
    rt::sim::run(1, |shard| async move {
        let (server, _client) = pair(&shard).await;
        assert_eq!(server.key_exchange(), Some(rustls::NamedGroup::X25519));
    });
}

#[test]
fn only_a_current_node_certificate_of_the_authority_makes_a_node() {
    rt::sim::run(1, |shard| async move {
        let ours = authority();
        let past = Authority::of_key(&ours.key_pem(), Duration::from_secs(1 << 30)).unwrap();
        let node = NodeTls::new(
            keystore(&ours, Role::Node),
            trusted(&ours),
            &[NODE_NAME.into()],
            &Default::default(),
        )
        .unwrap();
        for (shown, expected) in [
            (Some(keystore(&ours, Role::Node)), "accepted"),
            (None, "no certificate"),
            (Some(keystore(&ours, Role::Client(NODE_NAME))), "not that of a node"),
            (Some(keystore(&authority(), Role::Node)), "unknown authority"),
            (Some(keystore(&past, Role::Node)), "has expired"),
        ] {
            let (socket, _client) =
                dial(&shard, Trust::new(&trusted(&ours), shown.as_ref()).unwrap()).await;
            let outcome = node
                .accept_after(socket, Default::default())
                .await
                .err()
                .map_or("accepted".into(), |it| explain(&it));
            assert!(outcome.contains(expected), "{outcome}");
        }
    });
}

#[test]
fn dropped_reads_and_writes_lose_no_bytes() {
    rt::sim::run(1, |shard| async move {
        let (server, client) = pair(&shard).await;
        let sent: Bytes = (0..2_000_000u32).flat_map(u32::to_le_bytes).collect();
        let (mut parts, own) =
            (vec![sent.slice(..3), Bytes::new(), sent.slice(3..)], shard.clone());
        let moment = Duration::from_micros(50);
        let writer = shard.spawn(async move {
            let mut dropped = 0;
            while own.timeout(moment, server.write_all(&mut parts)).await.is_err() {
                dropped += 1;
            }
            (dropped, server)
        });
        let mut received = BytesMut::new();
        while received.len() < sent.len() {
            if let Ok(read) = shard.timeout(moment, client.read_into(&mut received)).await {
                assert!(read.unwrap() > 0);
            }
        }
        let (dropped, server) = writer.await;
        assert!(dropped > 0 && received == sent);
        server.close().await;
        assert_eq!(client.read_into(&mut received).await.unwrap(), 0);
    });
}

#[test]
fn a_key_update_a_move_and_the_close_can_follow_messages_of_any_length() {
    rt::sim::run(1, |shard| async move {
        let (mut from, mut to) = pair(&shard).await;
        from.lift_limit();
        for length in [20_000, 5_000, 1, 150_000, 65_536, 100, 16_384, 16_385] {
            let sent: Bytes = (0..length).map(|it| (it % 251) as u8).collect();
            let mut parts = Vec::from_iter(sent.chunks(1000).map(|it| sent.slice_ref(it)));
            from.update_keys();
            let writer =
                shard.spawn(async move { from.write_all(&mut parts).await.map(|()| from) });
            let mut received = BytesMut::with_capacity(length);
            while received.len() < length {
                assert!(to.read_into(&mut received).await.unwrap() > 0);
            }
            assert!(received == sent);
            (from, to) = (Transport::adopt(&shard, to.detach().unwrap()), writer.await.unwrap());
        }
        from.close().await;
        assert_eq!(to.read_into(&mut BytesMut::new()).await.unwrap(), 0);
    });
}

#[test]
fn an_unauthenticated_client_can_send_only_a_few_kilobytes() {
    rt::sim::run(1, |shard| async move {
        let (server, client) = pair(&shard).await;
        client.write_all(&mut vec![vec![0; 1 << 10].into()]).await.unwrap();
        let _writer =
            shard.spawn(async move { client.write_all(&mut vec![vec![0; 1 << 20].into()]).await });
        let mut received = BytesMut::new();
        while server.read_into(&mut received).await.is_ok() {}
        assert!((1..24 << 10).contains(&received.len()), "{}", received.len());
    });
}
