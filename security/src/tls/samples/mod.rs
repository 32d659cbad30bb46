//! Files that OpenSSL 3.0 has written. Their dates do not matter here.
//!
//! `chain.pem` has the authorities `sub`, `mid` and `root`, each issued by the next. `root.crl` revokes
//! `mid`, and `mid.der` revokes `sub`. `rejected.pem` is `mid` after `-addreject clientAuth`.
//! `tests/security/revocation.py` tries many more forms on a running node.

use super::anchors::{Anchors, Side};
use super::{Authorities, Doubt, Revocations};

const CHAIN: &[u8] = include_bytes!("chain.pem");
const OF_ROOT: &[u8] = include_bytes!("root.crl");
const OF_MID: &[u8] = include_bytes!("mid.der");
const REJECTED: &[u8] = include_bytes!("rejected.pem");

fn revoked(lists: &Revocations) -> Vec<String> {
    let chain = Authorities::parse(CHAIN).unwrap();
    chain.parsed().filter(|it| lists.revokes(it)).map(|it| it.shown()).collect()
}

#[test]
fn every_joined_list_counts() {
    let bare = OF_ROOT.trim_ascii();
    for parts in [[bare, OF_MID, b""], [OF_MID, bare, b"\n"], [bare, bare, OF_MID]] {
        let (lists, unread) = Revocations::read(&parts.concat());
        assert_eq!((revoked(&lists), unread), (vec!["CN=sub".into(), "CN=mid".into()], vec![]));
    }
}

#[test]
fn a_truncated_list_is_named_and_hides_no_other() {
    for (cut, whole, name) in
        [(OF_MID, OF_ROOT, "CN=mid"), (OF_ROOT.trim_ascii(), OF_MID, "CN=sub")]
    {
        for length in 1..cut.len() {
            for file in [[&cut[..length], whole].concat(), [whole, &cut[..length]].concat()] {
                let (lists, unread) = Revocations::read(&file);
                assert!(unread.iter().any(|it| it.doubt != Doubt::None), "{name} {length}");
                assert!(revoked(&lists).contains(&name.into()), "{name} {length}");
            }
        }
    }
}

#[test]
fn an_excluded_authority_takes_those_below_it_out_of_the_truststore() {
    let excluded = |more: &[u8], side, lists: &[u8]| {
        let trusted = Authorities::parse(&[CHAIN, more].concat()).unwrap();
        let anchors = Anchors::new(&trusted, side, &Revocations::read(lists).0);
        Vec::from_iter(anchors.excluded.into_iter().map(|(_, name)| name)).join(" ")
    };
    assert_eq!(excluded(b"", Side::Client, OF_ROOT), "CN=mid CN=sub");
    assert_eq!(excluded(OF_ROOT, Side::Server, b""), "CN=mid CN=sub");
    assert_eq!(excluded(REJECTED, Side::Client, b""), "CN=mid CN=mid CN=sub");
    assert_eq!(excluded(REJECTED, Side::Server, b""), "");
}
