//! Runs requests against a log in memory. After each change, the compacted log must give the same responses.

mod confluent;

use std::collections::BTreeMap;

use super::*;
use crate::records::Entry;

#[derive(Default)]
struct Registry {
    state: Shared,
    log: Vec<Record>,
}

impl Registry {
    fn append(&mut self, record: Record) {
        let entry = Entry::read(self.log.len() as i64, Some(&record.0), record.1.as_deref());
        self.state.write().unwrap().apply(entry);
        self.log.push(record);
    }

    fn import(&mut self, key: Value, value: Value) {
        self.append((
            key.to_string().into(),
            Some(value).filter(|it| !it.is_null()).map(|it| it.to_string().into()),
        ));
    }

    /// The body, or the error code.
    fn call(&mut self, line: &str, body: Value) -> std::result::Result<Value, u32> {
        let mut response = None;
        loop {
            let outcome = handle(&self.state, line, &body).map_err(|error| error.code as u32)?;
            let body = response
                .get_or_insert(serde_json::from_slice::<Value>(&outcome.body).unwrap())
                .clone();
            outcome.records.into_iter().for_each(|record| self.append(record));
            if !outcome.is_partial {
                assert_eq!(summary(&self.state), summary(&self.compacted()), "after {line}");
                return Ok(body);
            }
        }
    }

    fn ask(&mut self, line: &str) -> std::result::Result<Value, u32> {
        self.call(line, Value::Null)
    }

    fn register(&mut self, subject: &str, body: Value) -> std::result::Result<i64, u32> {
        Ok(self.call(&format!("POST /subjects/{subject}/versions"), body)?["id"].as_i64().unwrap())
    }

    /// Only the last record of each key, without tombstones.
    fn compacted(&self) -> Shared {
        let (last, mut state) = (
            BTreeMap::from_iter(self.log.iter().zip(0..).map(|(it, at)| (&it.0, at))),
            State::default(),
        );
        for ((key, value), offset) in
            self.log.iter().zip(0..).filter(|(it, at)| last[&it.0] == *at && it.1.is_some())
        {
            state.apply(Entry::read(offset, Some(key), value.as_deref()));
        }
        Arc::new(state.into())
    }
}

fn handle(state: &Shared, line: &str, body: &Value) -> Result<Outcome> {
    let (method, address) = line.split_once(' ').unwrap();
    let (path, query) = address.split_once('?').unwrap_or((address, ""));
    let (route, target) = find(method, path, query)?;
    (route.handler)(&Call {
        target: Arc::new(target),
        body: body.to_string().into(),
        state: state.clone(),
        freshness: Freshness::Current,
        visible: Visible(Some(Arc::new(|topic| !topic.starts_with("secret")))),
        is_admin: true,
        may_evolve: true,
        origin: "here".to_owned(),
    })
}

fn summary(state: &Shared) -> (Vec<Value>, Value, usize) {
    let state = state.read().unwrap();
    (
        state.within("").map(described).collect(),
        json!([json!(state.configs), json!(state.modes)]),
        state.counts.bytes,
    )
}

fn avro(name: &str, fields: Value) -> Value {
    json!({ "schema": json!({ "type": "record", "name": name, "fields": fields }).to_string() })
}

fn with(mut body: Value, more: Value) -> Value {
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

fn plain(name: &str) -> Value {
    avro(name, json!([]))
}

fn foreign(registry: &mut Registry, subject: &str, version: i32, id: i32, key: Value) {
    let named = json!({ "subject": subject, "version": version });
    let key = with(with(json!({ "keytype": "SCHEMA", "magic": 1 }), named.clone()), key);
    registry.import(key, with(with(plain(&format!("R{id}")), named), json!({ "id": id })));
}

#[test]
fn a_permanent_deletion_survives_compaction_whatever_the_spelling_of_its_keys() {
    let mut registry = Registry::default();
    (1..=1500)
        .for_each(|version| foreign(&mut registry, "a", version, version, json!({ "magic": 0 })));
    foreign(&mut registry, "a", 1, 1, json!({ "seq": 1500, "node": 2 }));
    registry.import(
        json!({ "magic": 0, "subject": "a", "keytype": "CONFIG" }),
        json!({ "compatibilityLevel": "FULL" }),
    );
    assert_eq!(registry.ask("DELETE /subjects/a/versions/latest"), Ok(json!(1500)));
    assert_eq!(registry.ask("DELETE /subjects/a/versions/1500"), Err(40406));
    assert_eq!(registry.ask("DELETE /subjects/a").unwrap().as_array().unwrap().len(), 1499);
    assert_eq!(registry.ask("DELETE /subjects/a"), Err(40404));
    assert_eq!(
        registry.ask("DELETE /subjects/a?permanent=True").unwrap().as_array().unwrap().len(),
        1500
    );
    assert_eq!(summary(&registry.state), summary(&Shared::default()));
    registry.state = registry.compacted();
    assert_eq!(registry.register("a", plain("R1")), Ok(2501));
    assert_eq!(registry.register("b", plain("R2")), Ok(2502));
}

#[test]
fn records_that_lost_a_race_or_cannot_be_read_are_skipped_and_keep_their_ids() {
    let mut registry = Registry::default();
    foreign(&mut registry, "won", 1, 1, json!({ "seq": 0 }));
    foreign(&mut registry, "lost", 1, 7, json!({ "seq": 0 }));
    registry.import(json!({ "keytype": "NOOP", "magic": 0 }), Value::Null);
    registry.import(json!("text"), json!(1));
    assert_eq!(registry.ask("GET /subjects"), Ok(json!(["won"])));
    assert_eq!(registry.state.read().unwrap().counts.skipped_records, 2);
    let respelled = json!({ "schema": r#"{ "name": "R1", "fields": [], "type": "record" }"# });
    assert_eq!(registry.register("won", respelled), Ok(1));
    assert_eq!(registry.register("new", plain("New")), Ok(1008));
}

#[test]
fn a_node_that_has_seen_lost_ids_does_not_give_them_again() {
    let mut registry = Registry::default();
    assert_eq!(
        (registry.register("a", plain("A")), registry.register("b", plain("B"))),
        (Ok(1), Ok(2))
    );
    let kept = registry.log.drain(..).take(2).collect::<Vec<_>>();
    registry.state.write().unwrap().start_over();
    kept.into_iter().for_each(|record| registry.append(record));
    assert_eq!(
        (registry.register("c", plain("C")), registry.register("d", plain("D"))),
        (Ok(1003), Ok(1004))
    );
}

#[test]
fn a_reference_keeps_its_meaning_while_any_version_has_it() {
    let mut registry = Registry::default();
    let outer = |subject| {
        let references =
            json!({ "references": [{ "name": "In", "subject": subject, "version": -1 }] });
        with(avro("Out", json!([{ "name": "a", "type": "In" }])), references)
    };
    assert_eq!(
        (registry.register("out", outer("in")), registry.register("out", outer("secret-value"))),
        (Err(42201), Err(40301))
    );
    assert_eq!(
        (registry.register("in", plain("In")), registry.register("out", outer("in"))),
        (Ok(1), Ok(2))
    );
    assert_eq!(registry.ask("GET /schemas/ids/2").unwrap()["references"][0]["version"], 1);
    assert_eq!(registry.ask("DELETE /subjects/in"), Err(42206));
    assert!(registry.ask("DELETE /subjects/out").and(registry.ask("DELETE /subjects/in")).is_ok());
    assert_eq!(registry.ask("DELETE /subjects/in?permanent=true"), Err(42206));
    assert!(registry
        .ask("DELETE /subjects/out?permanent=true")
        .and(registry.ask("DELETE /subjects/in?permanent=true"))
        .is_ok());
}

#[test]
fn only_equal_schemas_share_an_id_or_a_guid() {
    let (mut registry, text) = (Registry::default(), json!({ "schema": r#"{"type":"string"}"# }));
    let tagged = with(text.clone(), json!({ "metadata": { "properties": { "team": "x" } } }));
    let bodies = [
        text.clone(),
        with(text.clone(), json!({ "schemaType": "JSON" })),
        tagged,
        with(text.clone(), json!({ "metadata": {} })),
    ];
    let ids = Vec::from_iter(
        ["a", "b", "c", "d"]
            .into_iter()
            .zip(bodies)
            .map(|(it, body)| registry.register(it, body).unwrap()),
    );
    assert_eq!(ids, [1, 2, 3, 1]);
    for id in 1..=3 {
        let guid = registry.ask(&format!("GET /schemas/ids/{id}")).unwrap()["guid"]
            .as_str()
            .unwrap()
            .to_owned();
        assert_eq!(registry.ask(&format!("GET /schemas/guids/{guid}")).unwrap()["id"], id);
    }
    assert_eq!(registry.register("c", text), Ok(3), "a serializer finds the version with metadata");
    assert_eq!(registry.ask("GET /subjects/c/metadata?key=team&value=x").unwrap()["id"], 3);
}

#[test]
fn contexts_inherit_settings_and_keep_imported_ids_apart() {
    let mut registry = Registry::default();
    assert_eq!(registry.register("a", plain("A")), Ok(1));
    assert_eq!(registry.call("PUT /mode", json!({ "mode": "IMPORT" })), Err(42205));
    assert!(registry.call("PUT /contexts/x/mode", json!({ "mode": "import" })).is_ok());
    assert_eq!(registry.register(":.x:a", plain("B")), Err(42205));
    assert_eq!(registry.register(":.x:a", with(plain("B"), json!({ "id": 1 }))), Ok(1));
    assert_eq!(registry.register(":.x:b", with(plain("C"), json!({ "id": 1 }))), Err(42205));
    assert_eq!(
        registry.register(":.x:a", with(plain("C"), json!({ "id": 9, "version": 1 }))),
        Err(42205)
    );
    assert_eq!(registry.register("b", with(plain("C"), json!({ "id": 9 }))), Err(42205));
    assert_eq!(registry.ask("GET /schemas/ids/1").unwrap()["subject"], "a");
    assert_eq!(registry.ask("GET /schemas/ids/1?subject=:.x:other").unwrap()["subject"], ":.x:a");
    assert_eq!(registry.ask("GET /subjects?subjectPrefix=a"), Ok(json!(["a"])));
    assert_eq!(registry.ask("GET /contexts/.x/subjects"), Ok(json!([":.x:a"])));
    assert!(registry.call("PUT /config/:.x:", json!({ "compatibility": "NONE" })).is_ok());
    assert_eq!(
        registry.ask("GET /config/:.x:a?defaultToGlobal=true"),
        Ok(json!({ "compatibilityLevel": "NONE" }))
    );
    assert_eq!(registry.call("PUT /config/a", json!({ "alias": "b" })), Err(42203));
    assert!(registry.ask("DELETE /config/:.x:").and(registry.ask("DELETE /mode/:.x:")).is_ok());
}

#[test]
fn hidden_subjects_are_in_no_response() {
    let mut registry = Registry::default();
    for (subject, name) in [("secret-key", "A"), ("secret-value", "B"), ("open", "B")] {
        registry.register(subject, plain(name)).unwrap();
    }
    assert_eq!(registry.ask("GET /schemas/ids/1"), Err(40301));
    for path in [
        "/subjects",
        "/schemas",
        "/schemas/ids/2",
        "/schemas/ids/2/subjects",
        "/schemas/ids/2/versions",
    ] {
        let text = registry.ask(&format!("GET {path}")).unwrap().to_string();
        assert!(text.contains("open") && !text.contains("secret"), "{path}: {text}");
    }
}

#[test]
fn one_text_gets_another_guid_where_its_reference_means_another_schema() {
    let mut registry = Registry::default();
    let references = json!({ "references": [{ "name": "In", "subject": "in", "version": 1 }] });
    let outer = with(avro("Out", json!([{ "name": "a", "type": "In" }])), references);
    let guids = ["cents", "euros"].map(|it| {
        registry
            .register(&format!(":.{it}:in"), avro("In", json!([{ "name": it, "type": "int" }])))
            .unwrap();
        registry.call(&format!("POST /subjects/:.{it}:out/versions"), outer.clone()).unwrap()
            ["guid"]
            .clone()
    });
    assert_ne!(guids[0], guids[1]);
}

#[test]
fn an_import_keeps_deleted_versions_and_leaves_a_gap() {
    let mut registry = Registry::default();
    assert!(registry.call("PUT /mode/a", json!({ "mode": "IMPORT" })).is_ok());
    assert_eq!(
        registry.register("a", with(plain("A"), json!({ "id": 5, "deleted": true }))),
        Ok(5)
    );
    assert_eq!(registry.ask("GET /subjects?deletedOnly=true"), Ok(json!(["a"])));
    assert_eq!(registry.register("b", with(plain("B"), json!({ "deleted": true }))), Ok(1006));
    assert_eq!(registry.ask("GET /subjects"), Ok(json!(["b"])));
}

#[test]
fn the_order_of_references_counts_only_where_it_changes_an_import() {
    let mut registry = Registry::default();
    let reference =
        |name: &str, version| json!({ "name": name, "subject": name, "version": version });
    let using = |name, used, references: Value| {
        with(
            avro(name, json!([{ "name": "a", "type": used }])),
            json!({ "references": references }),
        )
    };
    registry.register("Money", avro("Money", json!([{ "name": "cents", "type": "int" }]))).unwrap();
    registry.register("Money", plain("Money")).unwrap();
    registry.register("Line", using("Line", "Money", json!([reference("Money", 1)]))).unwrap();
    for (version, is_shared) in [(1, true), (2, false)] {
        let (line, money) = (reference("Line", 1), reference("Money", version));
        let ids =
            [("a", json!([line, money])), ("b", json!([money, line]))].map(|(subject, all)| {
                registry
                    .register(&format!("{subject}{version}"), using("Order", "Line", all))
                    .unwrap()
            });
        assert_eq!(ids[0] == ids[1], is_shared);
    }
}

#[test]
fn versions_that_another_registry_has_cleared_do_not_return() {
    let mut registry = Registry::default();
    (1..=3).for_each(|version| foreign(&mut registry, "a", version, version, json!({})));
    registry.append(Key::DeleteSubject("a".to_owned()).with(&json!({ "version": 3 })));
    registry.append(Key::ClearSubject("a".to_owned()).with(&json!({})));
    registry.register("a", plain("A")).unwrap();
    assert_eq!(registry.ask("DELETE /subjects/a"), Ok(json!([1])));
}
