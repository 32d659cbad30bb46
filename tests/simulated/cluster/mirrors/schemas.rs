//! `_schemas` comes through a link: its ids are served, and the source's later ones are not given again.

use std::time::Duration;

use admin::configs::Scope;
use serde_json::{json, Value};
use shards::config::Options;

use super::{with_sources, Pair, OTHER};
use crate::cluster::ground::{options, Cluster};
use crate::cluster::schemas::{with_registry, Book};
use crate::cluster::validation::{INVALID_RECORD, VALUES};

const MODE: &str = "schema.validation.mode";

fn pair() -> Pair {
    let tune = |options: &mut Options| {
        *options = with_registry(with_sources(options.clone(), vec![OTHER.into()]))
    };
    let cluster = Cluster::tuned(1, &[Duration::ZERO; 3], tune);
    cluster.await_starts(1);
    let alone = Options { cluster: None, advertised_addr: Some(OTHER.into()), ..options(1, 1) };
    let other = cluster.start_foreign_node(OTHER, with_registry(with_sources(alone, Vec::new())));
    Pair { cluster, other }
}

#[test]
fn a_registry_moves_through_a_link_and_an_id_keeps_its_schema() {
    pair().run(async |source, target| {
        let book = Book::default();
        target.acquainted(3).await;
        book.add(&source, 3).await.unwrap();
        let known = book.register(&source, 1, "Known").await.unwrap();
        assert_eq!(target.any_registry(("GET", "/subjects"), &Value::Null).await, (200, json!([])));
        target.link_request("create", "").await;
        target.caught_up().await;
        book.audit(&target).await.unwrap();
        assert_eq!(book.register(&target, 2, "Known").await.unwrap(), known);
        assert!(book.register(&target, 3, "New").await.is_err_and(|it| it.contains("42205")));

        target.link_request("pause", "").await;
        let deleted = target.call(1, &requests::delete_topic("_schemas", 10_000, 4), 4).await;
        assert_eq!(deleted.responses[0].error_code, 0);
        assert!(book
            .register(&target, 1, "New")
            .await
            .is_err_and(|it| it.contains("may still copy")));
        target.link_request("resume", "").await;
        target.caught_up().await;

        target.link_request("pause", "").await;
        target.shard.sleep(Duration::from_secs(2)).await;
        book.give_up(&book.add(&source, 3).await.unwrap());
        target.promote("&force=true").await;
        book.add(&target, 5).await.unwrap();
        book.audit(&target).await.unwrap();
    });
}

#[test]
fn a_mirror_keeps_its_validation_but_is_not_subject_to_it() {
    pair().run(async |source, target| {
        target.acquainted(3).await;
        source.create_with("copied", 1, &[VALUES]).await;
        source.create_with("enforced", 1, &[VALUES, (MODE, "count")]).await;
        source.create_with("relaxed", 1, &[VALUES]).await;
        source.create_with("guarded", 1, &[]).await;
        target.link_request("create", "").await;
        target.caught_up().await;
        target.set(1, "guarded", VALUES.0, VALUES.1).await;
        source.put("guarded", "plain").await;
        for (topic, key) in [("enforced", MODE), ("relaxed", VALUES.0)] {
            let (session, changes) = (source.session().await, [(key.to_owned(), None)]);
            admin::configs::alter(&session, Scope::Topic(topic), &changes, false).await.unwrap();
        }
        target.caught_up().await;
        target.promote("").await;
        assert_eq!(target.committed_records("guarded", 0).await, [(0, "plain".to_owned())]);
        for topic in ["copied", "enforced", "guarded"] {
            let leader = target.leader(topic).await;
            assert_eq!(
                target.produce(leader, topic, 0, "plain").await.0,
                INVALID_RECORD,
                "{topic}"
            );
        }
        target.put("relaxed", "plain").await;
    });
}
