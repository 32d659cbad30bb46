//! Tests of the layouts that all messages share, and the assertions that pin the bytes of an RPC.
//!
//! Expected bytes are hexadecimal, with a space between fields. They are those of earlier releases,
//! so a test that fails means that a cluster could not be upgraded node by node.

use wal::{FieldError, GroupId};

use super::*;

fn bytes(hex: &str) -> Bytes {
    data_encoding::HEXLOWER.decode(hex.replace(' ', "").as_bytes()).unwrap().into()
}

impl<T> Codec<T> {
    /// The value has these bytes, and what is read from them has them too.
    #[track_caller]
    pub(crate) fn assert_bytes(&self, value: &T, hex: &str) {
        assert_eq!((self.encode)(value), Ok(bytes(hex)));
        assert_eq!((self.encode)(&self.read(hex).unwrap()), Ok(bytes(hex)));
    }

    pub(crate) fn read(&self, hex: &str) -> Result<T, Malformed> {
        (self.decode)(bytes(hex))
    }
}

impl<T: Wire> OneWay<T> {
    #[track_caller]
    pub(crate) fn assert_bytes(&self, number: u16, content: &T, hex: &str) {
        assert_eq!(content.to_bytes(), bytes(hex));
        assert_eq!(self.accept(number, &bytes(hex)).unwrap().unwrap().to_bytes(), bytes(hex));
    }
}

#[test]
fn common_types_keep_their_layout() {
    let value = (vec![GroupId(7)], Some("ab".to_owned()), (true, NodeId(-2)));
    Codec::binary().assert_bytes(&value, "01000000 0700000000000000 01 02000000 6162 01 feffffff");
    Codec::binary().assert_bytes(&None::<String>, "00");
    Codec::binary().assert_bytes(&(), "");
}

#[test]
fn further_fields_are_ignored_unless_the_response_is_exact() {
    assert_eq!(Codec::<u16>::binary().read("0100 ff"), Ok(1));
    assert_eq!(Codec::<()>::binary().read("ff"), Ok(()));
    assert_eq!(Codec::<u16>::exact().read("0100"), Ok(1));
    assert_eq!(Codec::<u16>::exact().read("0100 ff"), Err(FieldError::Trailing(1).into()));
}

#[test]
fn short_messages_are_malformed() {
    assert_eq!(Codec::<u16>::binary().read(""), Err(FieldError::Short.into()));
    let refused = FieldError::Count { count: u32::MAX, left: 1 };
    assert_eq!(Codec::<Vec<u64>>::binary().read("ffffffff 00"), Err(refused.into()));
}

#[test]
fn incomplete_last_fields_may_count_as_absent() {
    assert_eq!(Codec::<Trailing<u16>>::binary().read("0100"), Ok(Trailing(Some(1))));
    assert_eq!(Codec::<Trailing<u16>>::binary().read("01"), Ok(Trailing(None)));
    assert_eq!(Codec::<Uncounted<u16>>::binary().read("0100 0200 03"), Ok(Uncounted(vec![1, 2])));
}

#[test]
fn payloads_are_not_copied() {
    let message = bytes("07 aabbcc");
    assert_eq!(message.to_bytes().as_ptr(), message.as_ptr());
    let (_, payload): (u8, Chunks) = Reader::new(&message).read().unwrap();
    assert_eq!(payload.to_bytes().as_ptr(), message[1..].as_ptr());
    Codec::binary().assert_bytes(&Chunks(vec![bytes("aa"), bytes("bbcc")]), "aabbcc");
}

#[test]
fn an_empty_json_message_is_null() {
    assert_eq!((Codec::<()>::json().encode)(&()), Ok(Bytes::from_static(b"null")));
    assert_eq!(Codec::<()>::json().read(""), Err(Malformed::Value));
}

#[test]
fn a_one_way_message_accepts_only_its_number() {
    let message = OneWay::<NodeId>::new(OneWayId::StaleName);
    message.assert_bytes(11, &NodeId(3), "03000000");
    assert_eq!(message.accept(10, &bytes("03000000")), Ok(None));
}
