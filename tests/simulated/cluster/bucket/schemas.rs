//! The schema registry in a backup: a restored record has its schema, and an id that a disaster has lost is not given again.

use std::time::Duration;

use rt::sim::Link;
use rt::Mutation;
use serde_json::Value;

use super::{consistent_restore_points, Plan, Site};
use crate::cluster::schemas::Book;
use crate::cluster::validation::{batch_of, framed, INVALID_RECORD, VALUES};

impl Site {
    fn register(&self, book: &Book, count: usize) -> Result<Vec<i64>, String> {
        let book = book.clone();
        self.ask(move |client| async move { book.add(&client, count).await })
    }
}

fn lose_the_newest_ids(mutation: Option<Mutation>) -> Result<(), String> {
    let (site, book) =
        (Plan { has_registry: true, ..Plan::new(1, 3, mutation) }.form(), Book::default());
    site.register(&book, 3)?;
    site.await_backup()?;
    let restore_point = *consistent_restore_points(&site.bucket).last().unwrap();
    book.give_up(&site.register(&book, 3)?);
    let restored = site.restored(restore_point)?;
    restored.register(&book, 5)?;
    book.finish(&restored.stage).map(drop)
}

#[test]
fn a_restored_registry_has_its_schemas_and_gives_no_lost_id_again() {
    assert_eq!(lose_the_newest_ids(None), Ok(()));
    let mutated = lose_the_newest_ids(Some(Mutation::LostIdsReused));
    assert!(mutated.as_ref().is_err_and(|it| it.starts_with("TWO SCHEMAS")), "{mutated:?}");
}

/// The node with the records hears of each cluster snapshot much later than the others.
#[test]
fn every_record_of_a_restore_point_has_its_schema() {
    let site = Plan { has_registry: true, ..Plan::new(2, 3, None) }.form();
    let book = Book::default();
    site.register(&book, 1).unwrap();
    let (near, far) = site.ask(|client| async move {
        let (near, controller) = (
            client.leaders(1, "_schemas").await[0],
            client.quorum(1).await[0].leader_id.0 as usize,
        );
        let far = (1..=3).find(|it| ![near, controller].contains(it)).unwrap();
        assert_eq!(client.create(1, "events", 1, 1).await, 0);
        client.assign(1, "events", 0, &[far as i32]).await;
        client.in_sync(far, "events", &[far as i32]).await;
        (near, far)
    });
    site.stage.cluster.link(|from, to| {
        [from, to].contains(&far).then(|| Link::with_round_trip(Duration::from_millis(120)))
    });
    site.ask(move |client| async move {
        let until = client.shard.now() + Duration::from_secs(3);
        while client.shard.now() < until {
            let id = book
                .register(&client, near, &format!("N{}", client.shard.random()))
                .await
                .unwrap()
                .unwrap();
            assert_eq!(client.produce(far, "events", 0, &id.to_string()).await.0, 0);
            client.shard.sleep(Duration::from_millis(10)).await;
        }
    });
    let restored = site.restored(*consistent_restore_points(&site.bucket).last().unwrap()).unwrap();
    restored.ask(|client| async move {
        let (_, id) =
            client.committed_records("events", 0).await.pop().expect("the point has records");
        assert_eq!(
            client.any_registry(("GET", &format!("/schemas/ids/{id}")), &Value::Null).await.0,
            200
        );
    });
}

#[test]
fn a_restored_topic_has_what_it_once_accepted_and_validates_again() {
    let site = Plan { has_registry: true, ..Plan::new(3, 3, None) }.form();
    let id = site.ask(|client| async move {
        let leader = client.create_with("events", 3, &[]).await;
        assert_eq!(client.produce(leader, "events", 0, "plain").await.0, 0);
        client.set(1, "events", VALUES.0, VALUES.1).await;
        let body = serde_json::json!({ "schema": "\"null\"" });
        let (_, body) =
            client.any_registry(("POST", "/subjects/events-value/versions"), &body).await;
        body["id"].as_i64().unwrap()
    });
    site.await_backup().unwrap();
    let restored = site.restored(*consistent_restore_points(&site.bucket).last().unwrap()).unwrap();
    restored.ask(move |client| async move {
        assert_eq!(client.committed_records("events", 0).await, [(0, "plain".to_owned())]);
        let leader = client.leaders(1, "events").await[0];
        assert_eq!(client.produce(leader, "events", 0, "plain").await.0, INVALID_RECORD);
        let valid = batch_of(&[&framed(id, b"")]);
        assert_eq!(client.produce_batch(leader, "events", 0, valid).await.0, 0);
    });
}
