//! The bytes of frames are those of FORMAT.md, and no others are believed.

use super::*;

/// What would be read from a stream of these bytes.
fn read(mut bytes: &[u8]) -> Result<Vec<(Kind, Bytes)>, FrameError> {
    let mut frames = Vec::new();
    while let Some(header) = bytes.first_chunk::<HEADER_BYTES>() {
        let Header { kind, length } = Header::decode(header)?;
        let Some(frame) = bytes.get(..HEADER_BYTES + length) else { break };
        verify(frame)?;
        frames.push((kind, Bytes::copy_from_slice(&frame[HEADER_BYTES..])));
        bytes = &bytes[HEADER_BYTES + length..];
    }
    Ok(frames)
}

#[test]
fn the_layout_is_pinned() {
    let mut batch = Batch::default();
    batch.push(Kind::Notice, &[Bytes::from_static(b"ab"), Bytes::from_static(b"c")]);
    let covered = [3, 0, 0, 0, 4, 0, 0, 0];
    let crc = crc32c::crc32c(&[&covered[..], b"abc"].concat()).to_le_bytes();
    assert_eq!(batch.take().concat(), [&covered[..], &crc, b"abc"].concat());

    let request = Request { id: 0x0102, timeout_ms: 0x0304, kind: 0x0506, body: "x".into() };
    let bytes = request.clone().encode().concat();
    assert_eq!(bytes, [2, 1, 0, 0, 0, 0, 0, 0, 4, 3, 0, 0, 6, 5, 0, 0, b'x']);
    assert_eq!(Request::decode(bytes.into()), Ok(request));

    let response = Response { id: 0x0102, status: Status::Late, body: "x".into() };
    let bytes = response.clone().encode().concat();
    assert_eq!(bytes, [2, 1, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, b'x']);
    assert_eq!(Response::decode(bytes.into()), Ok(response));

    let one_way = OneWayMessage { kind: 0x0102, body: "x".into() };
    let bytes = one_way.clone().encode().concat();
    assert_eq!(bytes, [2, 1, 0, 0, b'x']);
    assert_eq!(OneWayMessage::decode(bytes.into()), Ok(one_way));
}

/// Long slices are passed on as they are, short ones are put together, and the order is kept.
#[test]
fn long_payloads_are_not_copied() {
    let long = Bytes::from(vec![7; 5000]);
    let mut batch = Batch::default();
    for nth in 0..10_u8 {
        batch.push(Kind::Raft, &[Bytes::copy_from_slice(&[nth]), long.clone(), Bytes::new()]);
        batch.push(Kind::Pong, &[Bytes::from(vec![nth; 8])]);
    }
    assert_eq!((batch.frames(), batch.bytes()), (20, 10 * (2 * HEADER_BYTES + 5009)));
    let parts = batch.take();
    assert_eq!(parts.len(), 21);
    assert!(parts.iter().skip(1).step_by(2).all(|part| part.as_ptr() == long.as_ptr()));
    let frames = read(&parts.concat()).expect("frames");
    for (nth, pair) in frames.chunks(2).enumerate() {
        assert_eq!(pair[0].1, [&[nth as u8][..], &long].concat());
        assert_eq!(pair[1], (Kind::Pong, Bytes::from(vec![nth as u8; 8])));
    }
    assert_eq!((batch.frames(), batch.bytes()), (0, 0));
}

#[test]
fn corruption_is_refused_wherever_it_is() {
    let mut batch = Batch::default();
    batch.push(Kind::Request, &[Bytes::from_static(b"sixteen bytes...")]);
    let good = batch.take().concat();
    for bit in 0..good.len() * 8 {
        let mut bytes = good.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        // A length that has grown waits for more, which then fails the checksum.
        assert!(read(&bytes).is_ok_and(|frames| frames.is_empty()) || read(&bytes).is_err());
    }
}

#[test]
fn messages_are_split_as_they_say() {
    let one = [&[2, 0, 0, 0][..], b"ab"].concat();
    let two = [0, 0, 0, 0].to_vec();
    let body = Bytes::from([one.clone(), two.clone()].concat());
    assert_eq!(split_raft(body.clone()), Ok(vec![one.into(), two.into()]));
    assert_eq!(split_raft(Bytes::new()), Ok(Vec::new()));
    for length in [1, 3, 5, 7, 9] {
        let cut = split_raft(body.slice(..length));
        assert_eq!(cut, Err(FrameError::Body(Kind::Raft)), "{length} bytes");
    }
}
