//! The bytes of the handshake are those of FORMAT.md, and no others are believed.

use super::*;

fn identity() -> Identity {
    Identity {
        node: NodeId(0x0102),
        uuid: NodeUuid(std::array::from_fn(|at| 0x20 + at as u8)),
        cluster: Some(ClusterId(std::array::from_fn(|at| 0x40 + at as u8))),
        cluster_name: "prod".to_owned(),
    }
}

fn hello() -> Hello {
    Hello {
        version_min: 1,
        version_max: 3,
        purpose: Purpose::Heartbeat,
        shards: 8,
        source: 5,
        target: 6,
        target_shards: 7,
        identity: identity(),
        meant: Some(NodeId(9)),
        incarnation: 10,
    }
}

fn response(verdict: Result<u16, Refusal>) -> Response {
    Response { verdict, demanded: 0, shards: 8, identity: identity(), incarnation: 10 }
}

#[test]
fn the_layout_is_pinned() {
    let ids: Vec<u8> = (0x20..0x30).chain(0x40..0x50).collect();
    let name = b"\x04prod\x0a\0\0\0\0\0\0\0";
    let mut body = vec![1, 0, 3, 0, 3, 1, 8, 0, 5, 0, 6, 0, 7, 0, 0, 0, 2, 1, 0, 0, 9, 0, 0, 0];
    body.extend([&ids[..], name].concat());
    let bytes = hello().encode();
    assert_eq!(bytes[..12], *b"CHRONODE\x45\0\0\0");
    assert_eq!(bytes[16..], body);
    let crc = crc32c::crc32c(&[&bytes[..12], &body].concat());
    assert_eq!(bytes[12..16], crc.to_le_bytes());

    let mut body = vec![0, 0, 3, 0, 0, 1, 8, 0, 2, 1, 0, 0];
    body.extend([&ids[..], name].concat());
    let bytes = response(Err(Refusal::Cluster)).encode();
    assert_eq!(bytes[..12], *b"CHRONACK\x39\0\0\0");
    assert_eq!(bytes[16..], body);
}

#[test]
fn what_is_written_is_read() {
    let fresh = Hello {
        identity: Identity { cluster: None, cluster_name: String::new(), ..identity() },
        meant: None,
        ..hello()
    };
    for hello in [hello(), fresh] {
        assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
    }
    let verdicts = Refusal::ALL.into_iter().map(Err).chain([Ok(VERSION_MIN)]);
    let too_old = Response { demanded: 7, ..response(Err(Refusal::Version)) };
    for response in verdicts.map(response).chain([too_old]) {
        assert_eq!(Response::decode(&response.encode()), Ok(response));
    }
}

#[test]
fn earlier_releases_send_no_incarnation() {
    let cut = |message: Bytes| message.slice(PREAMBLE_BYTES..message.len() - 8);
    let old = Hello::decode(&Message::Hello.seal(&cut(hello().encode())));
    assert_eq!(old, Ok(Hello { incarnation: 0, ..hello() }));
    let refusal = response(Err(Refusal::Version));
    let old = Response::decode(&Message::Response.seal(&cut(refusal.encode())));
    assert_eq!(old, Ok(Response { incarnation: 0, ..refusal }));
}

/// A later version may append to a body.
#[test]
fn later_versions_are_understood_as_far_as_they_go() {
    let mut body = hello().encode().slice(PREAMBLE_BYTES..).to_vec();
    body.extend(b"and more");
    assert_eq!(Hello::decode(&Message::Hello.seal(&body)), Ok(hello()));
    let mut body = response(Ok(1)).encode().slice(PREAMBLE_BYTES..).to_vec();
    body[..4].copy_from_slice(&[0, 0, 200, 0]);
    let refused = Response::decode(&Message::Response.seal(&body)).expect("an answer");
    assert_eq!(refused.verdict, Err(Refusal::Other));
}

#[test]
fn corruption_is_refused_wherever_it_is() {
    let good = hello().encode();
    for bit in 0..good.len() * 8 {
        let mut bytes = good.to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(Hello::decode(&bytes).is_err(), "bit {bit}");
    }
    for length in 0..good.len() {
        assert!(Hello::decode(&good[..length]).is_err(), "{length} bytes");
    }
    assert!(Hello::decode(&response(Ok(1)).encode()).is_err());
}

/// With a right checksum and wrong contents.
#[test]
fn contents_that_no_version_writes_are_refused() {
    let body = hello().encode().slice(PREAMBLE_BYTES..);
    let wrong: [(usize, u8); 7] = [
        (0, 9), // lowest version above the highest
        (4, 0), // purpose
        (4, 99),
        (6, 0),    // no shards
        (8, 8),    // source beyond them
        (19, 255), // negative node id
        (58, 7),   // a bell in the name
    ];
    for (at, value) in wrong {
        let mut bytes = body.to_vec();
        bytes[at] = value;
        assert_eq!(Hello::decode(&Message::Hello.seal(&bytes)), Err(HelloError::Malformed), "{at}");
    }
}
