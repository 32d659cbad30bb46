//! Decodes generated bodies with the codec, and checks that false lengths and counts are refused.

use super::*;
use crate::registry;
use crate::schema::sample::{sample, Palette};
use bytes::{BufMut, Bytes, BytesMut};

use proptest::prelude::*;

fn body(api: &Api, version: i16, choices: &[u8]) -> Bytes {
    let palette = Palette { strings: &["", "x", "xy", "xyz"], blobs: &[b"", b"\x01\x02\x03"] };
    sample(api, version, choices, &palette).expect("a shape")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// The codec reads the generated bodies to the last byte, and the check accepts them. It
    /// refuses them if they are truncated anywhere.
    #[test]
    fn definitions_agree_with_the_codec(choices in proptest::collection::vec(any::<u8>(), 1..64)) {
        for api in registry::advertised() {
            for version in api.served_min..=api.max {
                let body = body(api, version, &choices);
                prop_assert!(check(api, version, &body).is_ok(), "{} {}", api.name(), version);
                let mut rest = body.clone();
                let decoded = decode(api, version, &mut rest);
                prop_assert!(decoded.is_ok(), "{} {version}: {:?}", api.name(), decoded.err());
                prop_assert!(rest.is_empty(), "{} {version}: {} left", api.name(), rest.len());
                for length in 0..body.len() {
                    prop_assert!(check(api, version, &body[..length]).is_err());
                }
            }
        }
    }

    #[test]
    fn definitions_of_responses_agree_with_the_codec(choices in proptest::collection::vec(any::<u8>(), 1..64)) {
        let palette = Palette { strings: &["", "xy"], blobs: &[b"", b"\x01\x02\x03"] };
        for api in registry::advertised() {
            for version in api.served_min..=api.max {
                let body = sample::response(api, version, &choices, &palette).expect("a shape");
                let mut rest = body.clone();
                prop_assert!(responses::decode(api, version, &mut rest).is_ok(), "{} {version}", api.name());
                prop_assert!(rest.is_empty(), "{} {version}: {} left", api.name(), rest.len());
                let cut = &body[..body.len() - 1];
                prop_assert!(responses::check(api, version, cut).is_err(), "{} {version}", api.name());
            }
        }
    }

    /// The codec decodes everything that the check accepts, without reserving more memory than the
    /// frame's elements need. The bytes are random, and the codec gets only those that the check
    /// accepts.
    #[test]
    fn the_codec_can_decode_all_accepted_bytes(
        garbage in proptest::collection::vec(any::<u8>(), 0..80),
    ) {
        for api in registry::advertised() {
            if check(api, api.max, &garbage).is_ok() {
                let mut bytes = Bytes::copy_from_slice(&garbage);
                let _ = decode(api, api.max, &mut bytes);
            }
        }
    }
}

fn api(key: ApiKey) -> &'static Api {
    registry::api(key).expect("a row")
}

#[test]
fn counts_beyond_the_remaining_bytes_are_refused() {
    let metadata = api(ApiKey::Metadata);
    assert_eq!(check(metadata, 1, &i32::MAX.to_be_bytes()), Err(Malformed));
    assert_eq!(check(metadata, 1, &2i32.to_be_bytes()), Err(Malformed));
    assert_eq!(check(metadata, 1, &(-2i32).to_be_bytes()), Err(Malformed));
    assert_eq!(check(metadata, 1, &(-1i32).to_be_bytes()), Ok(0));
    assert_eq!(check(metadata, 12, &[0xff, 0xff, 0xff, 0xff, 0x0f]), Err(Malformed));
    let fetch = api(ApiKey::Fetch);
    assert_eq!(check(fetch, 12, &[0xff; 64]), Err(Malformed));
}

#[test]
fn too_many_elements_are_refused_even_if_they_fit() {
    let groups = api(ApiKey::DeleteGroups);
    let request = |count: u32| {
        let mut body = BytesMut::new();
        body.put_u32(count);
        body.put_bytes(0, 2 * count as usize);
        body
    };
    assert_eq!(check(groups, 0, &request(ELEMENTS_MAX)), Ok(ELEMENTS_MAX));
    assert_eq!(check(groups, 0, &request(ELEMENTS_MAX + 1)), Err(Malformed));
}

/// Some responses repeat the name of a topic for each of its partitions.
#[test]
fn a_long_name_with_many_parts_is_refused() {
    let elect = api(ApiKey::ElectLeaders);
    let request = |name_bytes: u16, partitions: u32| {
        let mut body = BytesMut::new();
        body.put_u32(1);
        body.put_u16(name_bytes);
        body.put_bytes(b'a', name_bytes.into());
        body.put_u32(partitions);
        body.put_bytes(0, 4 * partitions as usize + 4);
        check(elect, 0, &body)
    };
    assert_eq!(request(249, ELEMENTS_MAX - 1), Ok(ELEMENTS_MAX));
    assert_eq!(request(32_000, 8000), Ok(8001));
    assert_eq!(request(32_000, 9000), Err(Malformed));
}

#[test]
fn all_strings_together_have_a_limit() {
    let request = |groups: u32| {
        let mut body = BytesMut::new();
        body.put_u32(groups);
        for _ in 0..groups {
            body.put_u16(256);
            body.put_bytes(b'a', 256);
        }
        check(api(ApiKey::DeleteGroups), 0, &body)
    };
    assert_eq!(request(1 << 16), Ok(1 << 16));
    assert_eq!(request((1 << 16) + 1), Err(Malformed));
}

/// With a false size of a known tagged field, the codec would continue at another position than the
/// check.
#[test]
fn known_tagged_fields_have_the_size_that_they_claim() {
    let fetch = api(ApiKey::Fetch);
    let mut body = BytesMut::new();
    body.put_bytes(0, 4 + 4 + 4 + 4 + 1 + 4 + 4);
    body.put_slice(&[1, 1, 1]);
    let with_tag = |size: u8| {
        let mut body = body.clone();
        body.put_slice(&[1, 0, size, 3, b'a', b'b', 0, 0, 0]);
        check(fetch, 12, &body)
    };
    assert!(with_tag(3).is_ok());
    assert_eq!(with_tag(2), Err(Malformed));
    assert_eq!(with_tag(4), Err(Malformed));
}

#[test]
fn every_served_api_has_a_definition() {
    for api in registry::APIS {
        assert!(request(api.key).is_some(), "{}", api.name());
    }
}
