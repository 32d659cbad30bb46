//! How users get and lose their passwords.

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::AlterUserScramCredentialsRequest as Alteration;

use super::*;

fn upsertion(user: &'static str, hash: Hash, password: &str) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion::default()
        .with_name(user.into())
        .with_mechanism(hash as i8)
        .with_iterations(4096)
        .with_salt("salt".into())
        .with_salted_password(hash.salted_password(&Secret::new(password), b"salt", 4096).into())
}

fn setting(upsertion: ScramCredentialUpsertion) -> Alteration {
    Alteration::default().with_upsertions(vec![upsertion])
}

async fn logs_in(node: &Node, mechanism: Mechanism, user: &str, password: &str) -> bool {
    let mut client = node.connect(PORT).await;
    client.log_in(&node.shard, mechanism, user, &Secret::new(password)).await.is_ok()
}

#[test]
fn the_first_user_has_credentials_of_enabled_mechanisms_only() {
    for (mechanism, hash) in
        [(Mechanism::Plain, Hash::Sha512), (Mechanism::Scram(Hash::Sha256), Hash::Sha256)]
    {
        run(
            move |security| security.mechanisms = vec![mechanism],
            move |node| async move {
                assert!(logs_in(&node, mechanism, "admin", "admin").await);
                let image = node.broker.image();
                let stored = Hash::ALL.map(|it| image.access().credential("admin", it).is_some());
                assert_eq!(stored, Hash::ALL.map(|it| it == hash));
            },
        );
    }
}

#[test]
fn plain_accepts_only_the_password_that_was_set_last() {
    run(
        |_| {},
        |node| async move {
            let (mut admin, mut old) = (node.client("admin").await, "admin");
            for (hash, new) in [(Hash::Sha256, "second"), (Hash::Sha512, "third")] {
                admin.call(&setting(upsertion("admin", hash, new)), 0).await.unwrap();
                assert!(!logs_in(&node, Mechanism::Plain, "admin", old).await);
                assert!(logs_in(&node, Mechanism::Plain, "admin", new).await);
                old = new;
            }
        },
    );
}

#[test]
fn a_credential_serves_only_its_own_scram_mechanism() {
    run(
        |security| security.mechanisms.push(Mechanism::Scram(Hash::Sha256)),
        |node| async move {
            let bob = setting(upsertion("bob", Hash::Sha256, "bob"));
            node.client("admin").await.call(&bob, 0).await.unwrap();
            assert!(logs_in(&node, Mechanism::Scram(Hash::Sha256), "bob", "bob").await);
            assert!(!logs_in(&node, SCRAM, "bob", "bob").await);
        },
    );
}

#[test]
fn wrong_alterations_get_the_errors_of_kafka_and_change_nothing() {
    run(
        |_| {},
        |node| async move {
            let (mut admin, before) = (node.client("admin").await, node.broker.image());
            let bob = upsertion("bob", Hash::Sha256, "bob");
            let both = vec![bob.clone(), bob.clone().with_mechanism(2)];
            let gone = ScramCredentialDeletion::default().with_name("bob".into()).with_mechanism(1);
            for (request, code, text) in [
                (setting(bob.clone().with_iterations(4095)), 93, "Too few iterations"),
                (setting(bob.clone().with_iterations(16_385)), 93, "Too many iterations"),
                (setting(bob.clone().with_name("".into())), 93, "must not be empty"),
                (setting(bob.clone().with_salt("".into())), 93, "wrong length"),
                (setting(bob.with_mechanism(3)), 33, "Unknown SCRAM mechanism"),
                (Alteration::default().with_deletions(vec![gone]), 91, "does not exist"),
                (Alteration::default().with_upsertions(both), 92, "twice"),
            ] {
                let result = admin.call(&request, 0).await.unwrap().results.remove(0);
                assert_eq!(result.error_code, code, "{text}");
                assert!(result.error_message.unwrap().contains(text), "{text}");
            }
            assert_eq!(node.broker.image().access(), before.access());
        },
    );
}
