//! Decisions of ACLs, and users, ACLs and quotas in commands and snapshots.

use proptest::prelude::*;

use super::Operation::{Describe, Read, Write};
use super::Resource::Topic;
use super::*;
use crate::Command;

fn acl(allows: bool, name: &str, is_prefix: bool) -> Acl {
    let host = Host::parse("10.0.0.0/8").unwrap();
    let grant = Grant { principal: "User:al".into(), host, operation: Write, allows };
    Acl { resource: Topic, is_prefix, name: name.into(), grant }
}

fn al() -> Client<'static> {
    Client { principal: "User:al", address: "::ffff:10.1.2.3".parse().unwrap() }
}

fn alone(client: Client<'_>) -> Subject<'_> {
    Subject { client, claimed: &[], stored: None }
}

#[test]
fn a_denial_wins_and_implies_nothing() {
    let mut acls = Acls::default();
    acls.insert(acl(true, "pre-", true));
    acls.insert(acl(false, "pre-x", false));
    let decide = |client, operation, name| acls.decide(alone(client), operation, Topic, name);
    assert_eq!(decide(al(), Write, "pre-a"), Some(true));
    assert_eq!(decide(al(), Read, "pre-a"), Some(false));
    assert_eq!(decide(al(), Write, "pre-x"), Some(false));
    assert_eq!(decide(al(), Describe, "pre-x"), Some(true));
    assert_eq!(decide(al(), Write, "pre"), None);
    assert_eq!(decide(Client { principal: "User:bo", ..al() }, Write, "pre-a"), Some(false));
    assert_eq!(
        decide(Client { address: [11, 0, 0, 1].into(), ..al() }, Write, "pre-a"),
        Some(false)
    );
    for denial in [acl(false, "*", false), acl(false, "p", true)] {
        assert!(acls.allows_any(alone(al()), Write, Topic));
        acls.insert(denial.clone());
        assert!(!acls.allows_any(alone(al()), Write, Topic));
        assert_eq!(
            acls.matching(alone(al()), Write, Topic, "pre-a").find(|it| !it.grant.allows),
            Some(denial.clone())
        );
        acls.remove(&denial);
    }
    assert_eq!(acls.matching(alone(al()), Read, Topic, "pre-x").find(|it| !it.grant.allows), None);
    let logged = acls
        .matching(alone(al()), Write, Topic, "pre-x")
        .find(|it| !it.grant.allows)
        .unwrap()
        .to_string();
    assert_eq!(logged, r#"DENY Write for "User:al" from 10.0.0.0/8 on LITERAL "pre-x""#);
}

proptest! {
    #[test]
    fn the_index_decides_like_a_look_at_every_acl(
        all in prop::collection::vec((prop::bool::weighted(0.8), "[aäö*]{1,3}", any::<bool>()), 0..20),
        name in "[aäö]{0,4}",
    ) {
        let all: Vec<_> = all.iter().map(|(allows, name, prefix)| acl(*allows, name, *prefix)).collect();
        let mut acls = Acls::default();
        all.iter().for_each(|acl| acls.insert(acl.clone()));
        let expected = all.iter().filter(|acl| acl.applies_to(&name)).map(|acl| acl.grant.allows).min();
        prop_assert_eq!(acls.decide(alone(al()), Write, Topic, &name), expected);
        all.iter().for_each(|acl| acls.remove(acl));
        prop_assert_eq!(acls, Acls::default());
    }
}

#[test]
fn every_change_survives_the_log_and_a_snapshot() {
    let credential = Credential::of_salted(Hash::Sha256, b"salted", b"salt", 4096);
    let entity = |client_id| QuotaEntity {
        user: QuotaName::Exact("al".into()),
        client_id,
        ip: QuotaName::Absent,
    };
    let token = Token {
        owner: "al".into(),
        requester: "bo".into(),
        renewers: vec!["cy".into()],
        issued_ms: 1,
        expires_ms: 2,
        max_ms: 4,
        fingerprint: "f".into(),
        credentials: vec![credential.clone()],
    };
    let changes = vec![
        Change::AddToken("id".into(), token.into()),
        Change::ExpireToken("id".into(), Some(3)),
        Change::AddAcl(acl(true, "a", true)),
        Change::RemoveAcl(acl(false, "b", false)),
        Change::AddFirstUser("first".into(), vec![credential.clone()]),
        Change::AddFirstUser("second".into(), vec![credential.clone()]),
        Change::SetCredential(
            "first".into(),
            Credential::of_salted(Hash::Sha512, b"a", b"b", 4096),
        ),
        Change::SetCredential("first".into(), credential.clone()),
        Change::SetCredential("al".into(), credential),
        Change::RemoveCredential("al".into(), Hash::Sha256),
        Change::SetDecoyKey([1; 16]),
        Change::SetQuota(entity(QuotaName::Default), Rate::Fetch, Limit::new(0.5)),
        Change::SetQuota(entity(QuotaName::Absent), Rate::Produce, None),
    ];
    let command = Command::ChangeAccess { changes };
    assert_eq!(Command::decode(&command.encode(1)), Ok((1, command.clone())));
    let mut state = State::new();
    state.apply(command, 1).unwrap();
    assert_eq!(Vec::from_iter(state.image().access().users.keys()), ["first"]);
    assert_eq!(State::restore(&state.snapshot()), Ok(state));
}
