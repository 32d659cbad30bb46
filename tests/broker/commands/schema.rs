//! `schema`, `produce --schema` and `consume --decode`, against the broker's own registry.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Output, Stdio};

use serde_json::{json, Value};

use super::{printed, refusal, Subject};
use crate::support::{output, ports};

pub const ORDER: &str = r#"{"type": "record", "name": "Order", "doc": "größe",
  "fields": [{"name": "id", "type": "long"}, {"name": "who", "type": "string"}]}
"#;

/// A broker with a registry. Its commands run in the test's directory.
pub struct Registry {
    pub subject: Subject,
    pub url: String,
}

impl Registry {
    pub fn start(start: fn(&[&str]) -> Subject, flags: &[&str]) -> Registry {
        let port = ports::reserve().to_string();
        let own = ["--schema-registry-port", &port, "--group-initial-rebalance-delay-ms", "0"];
        let subject = start(&[&own, flags].concat());
        subject.file("order.avsc", ORDER.as_bytes());
        Registry { subject, url: format!("http://localhost:{port}") }
    }

    pub fn feed(&self, line: &str, input: impl AsRef<[u8]>) -> Output {
        let mut command = self.subject.command(&Vec::from_iter(line.split(' ')));
        let input = std::fs::File::open(self.subject.file("input", input.as_ref())).unwrap();
        output(
            command
                .env("CHRONIK_SCHEMA_REGISTRY", &self.url)
                .current_dir(&self.subject.directory)
                .stdin(input),
        )
    }

    #[track_caller]
    pub fn run(&self, line: &str) -> String {
        printed(self.feed(line, ""))
    }

    fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} --output json")).parse().unwrap()
    }

    #[track_caller]
    fn fails(&self, line: &str, input: &str, code: i32, parts: &[&str]) {
        let (ended, said) = refusal(self.feed(line, input));
        assert!(
            ended == code && parts.iter().all(|it| said.contains(it)),
            "{line}: {ended}: {said}"
        );
    }
}

#[test]
fn a_subject_is_created_checked_described_and_deleted() {
    let registry = Registry::start(Subject::open, &[]);
    let first = json!({ "subject": "a/b c", "version": 1, "id": 1 });
    let windows = format!("\u{feff}{}", ORDER.replace('\n', "\r\n"));
    let utf_16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
    for saved in [ORDER.as_bytes(), windows.as_bytes(), &utf_16] {
        let file = registry.subject.file("saved.json", saved);
        let create = [
            "schema",
            "create",
            "a/b c",
            file.to_str().unwrap(),
            "--schema-registry",
            &registry.url,
        ];
        assert_eq!(registry.subject.json(&create), first);
    }
    registry.run("schema create o order.avsc");
    let with = |field: &str| ORDER.replace("}]", &format!(r#"}}, {{"name": "n", {field}}}]"#));
    for verb in ["check", "create"] {
        let line = format!("schema {verb} o - --type avro");
        registry.fails(&line, &with(r#""type": "int""#), 1, &["incompatible", "default"]);
        registry.fails(&line, "{\n\n]", 1, &["line 3"]);
        printed(registry.feed(&line, with(r#""type": "int", "default": 0"#)));
    }
    let described = registry.json("schema describe o:1");
    assert_eq!(
        (&described["versions"], &described["compatibility"]),
        (&json!([1, 2]), &json!("BACKWARD"))
    );
    assert_eq!(registry.run("schema describe --id 1 --print-schema").trim(), described["schema"]);
    registry.fails("schema create o -", ORDER, 2, &["--type"]);
    registry.fails("schema delete o", "", 1, &["nothing was deleted"]);
    assert_eq!(registry.json("schema delete o:latest --yes")["versions"], json!([2]));
    assert_eq!(registry.json("schema delete o --yes")["versions"], json!([1]));
    assert_eq!(
        [registry.run("schema list"), registry.run("schema list --deleted")],
        ["a/b c\n", "a/b c\no\n"]
    );
    assert_eq!(registry.json("schema delete o --permanent --yes")["versions"], json!([1, 2]));
    registry.fails("schema delete o --yes", "", 1, &["not found"]);
    registry.run("schema delete o --if-exists");
}

#[test]
fn all_formats_are_written_and_read_as_json() {
    let registry = Registry::start(Subject::open, &[]);
    let order = r#"syntax = "proto3"; import "who.proto"; message A {} message Order { int32 id = 1; Who who = 2; }"#;
    registry.subject.file("order.proto", order.as_bytes());
    registry.subject.file("who.proto", br#"syntax = "proto3"; message Who { string name = 1; }"#);
    registry.subject.file("key.json", br#"{"type": "object", "required": ["k"]}"#);
    registry.run("schema create :.team:who who.proto");
    registry.run("schema create :.team:order order.proto --reference who.proto=who");
    registry.run("schema create key key.json");
    registry.fails("produce t --schema :.team:order --message B", "", 2, &["no message B"]);
    registry.run("schema create avro order.avsc");
    let (proto, avro) = (
        "{\"k\":1}|{\"id\":7,\"who\":{\"name\":\"ö\"}}\n",
        "k|{\"id\":8,\"who\":\"ada\"}\nk|null\n",
    );
    printed(
        registry
            .feed("produce t -k | --key-schema key --schema :.team:order:1 --message Order", proto),
    );
    printed(registry.feed("produce t -k | --schema avro --null-marker null", avro));
    let read = |topic: &str, flags: &str| {
        registry.run(&format!("consume {topic} --from-beginning -e {flags}"))
    };
    assert_eq!(read("t", "--decode -k |"), [proto, avro].concat());
    let lines = read("t", "--decode --output json");
    let first: Value = lines.lines().next().unwrap().parse().unwrap();
    assert_eq!((&first["key_decoded"]["k"], &first["value_decoded"]["id"]), (&json!(1), &json!(7)));
    printed(registry.feed("produce copy --input json", lines));
    let raw = |topic| read(topic, "--output json").replace("\"copy\"", "\"t\"");
    assert_eq!(raw("copy"), raw("t"));
}

#[test]
fn a_line_that_does_not_match_stops_the_input_and_can_be_resumed() {
    let registry = Registry::start(Subject::open, &[]);
    registry.run("schema create t-value order.avsc");
    let input = "{\"id\":1,\"who\":\"a\"}\n\n{\"id\":2,\"who\":2}\n{\"id\":3,\"who\":\"c\"}\n";
    registry.fails("produce t --schema t-value", input, 1, &["line 3 ", "/who", "--from-line 3\n"]);
    let input = input.replace(":2}", ":\"b\"}");
    printed(registry.feed("produce t --schema t-value --from-line 3", &input));
    assert_eq!(registry.run("consume t --from-beginning -e --decode"), input.replace("\n\n", "\n"));
    registry.fails("produce t --schema other", "", 1, &["not found"]);
    registry.fails("produce t --key-schema t-value", "", 2, &["--key-separator"]);
    registry.fails("produce t --schema t-value --message M", "", 2, &["not a Protobuf schema"]);
}

#[test]
fn what_cannot_be_decoded_is_printed_with_one_warning_for_each_cause() {
    let registry = Registry::start(Subject::open, &[]);
    registry.run("schema create t-value order.avsc");
    let odd = "plain\n\0\0\0\0\x09x\n\0\0\0\0\x01\x02\n".repeat(2);
    printed(registry.feed("produce t --raw", &odd));
    let header = r#"{"value":"\u0002\u0002a","headers":{"__value_schema_id":"\u0000\u0000\u0000\u0000\u0001"}}"#;
    printed(registry.feed("produce t --input json", header));
    let ended = registry.feed("consume t --from-beginning -e --decode", "");
    let said = String::from_utf8(ended.stderr.clone()).unwrap();
    assert_eq!(printed(ended), odd + "{\"id\":1,\"who\":\"a\"}\n");
    let causes = ["names no schema", "names schema 9", "does not match schema 1"];
    assert!(
        said.lines().count() == 3 && said.lines().zip(causes).all(|(line, it)| line.contains(it)),
        "{said}"
    );
}

#[test]
fn an_older_version_passes_the_check_as_it_does_the_registration() {
    let registry = Registry::start(Subject::open, &[]);
    let create = |schema| printed(registry.feed("schema create s - --type avro", schema));
    assert_ne!(create(r#""int""#), create(r#""long""#));
    printed(registry.feed("schema check s - --type avro", r#""int""#));
    registry.fails("schema check s:2 - --type avro", r#""int""#, 1, &["incompatible"]);
}

#[test]
fn a_schema_that_arrives_late_decodes_the_later_records() {
    let (registry, record) = (Registry::start(Subject::open, &[]), "\0\0\0\0\x01\x02\x02a\n");
    printed(registry.feed("produce t --raw", record));
    let flags =
        ["consume", "t", "-o", "start", "-n", "2", "--decode", "--schema-registry", &registry.url];
    let mut child = registry
        .subject
        .command(&flags)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), record.trim_end());
    registry.run("schema create t-value order.avsc");
    std::thread::sleep(std::time::Duration::from_millis(1100));
    printed(registry.feed("produce t --raw", record));
    assert_eq!(lines.next().unwrap().unwrap(), r#"{"id":1,"who":"a"}"#);
    assert!(child.wait().unwrap().success());
}

/// A registry that responds to one request, and then is gone. Its thread returns that request.
fn vanishing() -> (String, std::thread::JoinHandle<String>) {
    let listener = TcpListener::bind(("127.0.0.1", ports::reserve())).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let serve = move || {
        let (mut stream, mut request) = (listener.accept().unwrap().0, [0; 4096]);
        drop(listener);
        let length = stream.read(&mut request).unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]").unwrap();
        String::from_utf8_lossy(&request[..length]).into_owned()
    };
    (url, std::thread::spawn(serve))
}

#[test]
fn a_group_commits_nothing_that_a_lost_registry_kept_from_being_printed() {
    let registry = Registry::start(Subject::open, &[]);
    registry.run("schema create t-value order.avsc");
    printed(registry.feed("produce t --raw", "plain\n\0\0\0\0\x01\x02\x02a\nlast\n"));
    let (line, (url, _)) = ("consume t -g g --from-beginning -e --decode", vanishing());
    let ended = registry.feed(&format!("{line} --schema-registry {url}"), "");
    assert_eq!(ended.stdout, b"plain\n");
    assert!(refusal(ended).1.contains("cannot be reached"));
    let rest = registry.run(&format!("{line} --schema-registry {url},{}", registry.url));
    assert_eq!(rest, "{\"id\":1,\"who\":\"a\"}\nlast\n");
}

#[test]
fn the_credentials_of_the_brokers_are_used_but_never_without_their_tls() {
    let directory = tempfile::tempdir().unwrap();
    printed(output(crate::support::chronik().args(["certs", "init"]).current_dir(&directory)));
    let [keystore, authority] =
        ["server", "ca"].map(|it| format!("{}/certs/{it}.pem", directory.path().display()));
    let registry = Registry::start(Subject::secured, &["--admin-ssl-keystore-location", &keystore]);
    let (subject, url) = (&registry.subject, registry.url.replace("http", "https"));
    let file = subject.properties.as_ref().unwrap();
    let mut file = std::fs::File::options().append(true).open(file).unwrap();
    writeln!(file, "schema.registry.url={url}").unwrap();
    assert!(subject.refused(&["schema", "list"]).1.contains("certificate"));
    writeln!(file, "schema.registry.ssl.ca.location={authority}").unwrap();
    assert_eq!(subject.run(&["schema", "list"]), "");
    for own in ["", "basic.auth.user.info=admin:wrong"] {
        writeln!(file, "{own}").unwrap();
        let (url, request) = vanishing();
        subject.run(&["schema", "list", "--schema-registry", &url]);
        assert!(!request.join().unwrap().to_lowercase().contains("authorization"));
    }
    assert!(subject.refused(&["schema", "list"]).1.contains("check the user and the password"));
}

#[test]
fn raw_bytes_that_look_like_a_length_stay_whole() {
    let registry = Registry::start(Subject::open, &[]);
    registry.subject.file("bytes.avsc", b"\"bytes\"");
    registry.run("schema create blobs-value bytes.avsc");
    registry.run("topic create blobs");
    let line = "\"\\u0004ab\"\n";
    printed(registry.feed("produce blobs --schema blobs-value", line));
    assert_eq!(registry.run("consume blobs --from-beginning -e --decode"), line);
    assert_eq!(registry.run("consume blobs --from-beginning -e"), "\0\0\0\0\x01\x04ab\n");
}

#[test]
fn a_writer_cannot_loosen_the_schema_of_a_validated_topic() {
    let mut registry = Registry::start(Subject::secured, &[]);
    let writer = Some(registry.subject.properties_of("writer", "secret"));
    let mut file = std::fs::File::options().append(true).open(writer.as_ref().unwrap()).unwrap();
    writeln!(file, "schema.registry.url={}\nbasic.auth.user.info=writer:secret", registry.url)
        .unwrap();
    let validated = "--config confluent.value.schema.validation=true";
    let strategy = "--config confluent.value.subject.name.strategy";
    registry.subject.file("empty.avsc", br#"{"type": "record", "name": "Order", "fields": []}"#);
    registry.run(&format!("topic create shop-a {validated}"));
    registry.run(&format!("topic create shop-b {validated} {strategy}=TopicRecordNameStrategy"));
    registry.run("user create writer --password secret");
    registry.run("acl create --principal writer --operation write --topic shop --prefixed");
    let admin = std::mem::replace(&mut registry.subject.properties, writer.clone());
    let guarded = ["shop-a-value", "shop-b-Order", "shop.Order"];
    for subject in guarded.into_iter().chain(["shop-a-key", "shop-c-value", "shop.Free"]) {
        registry.run(&format!("schema create {subject} order.avsc"));
    }
    for subject in ["shop-a-key", "shop-c-value", "shop.Free"] {
        registry.run(&format!("schema create {subject} empty.avsc"));
    }
    registry.subject.properties = admin.clone();
    registry.run(&format!("topic create shop-d {validated} {strategy}=RecordNameStrategy"));
    registry.subject.properties = writer.clone();
    for subject in guarded {
        registry.run(&format!("schema create {subject} order.avsc"));
        let line = format!("schema create {subject} empty.avsc");
        registry.fails(&line, "", 1, &["validates its records", "AlterConfigs"]);
    }
    registry.subject.properties = admin;
    registry.run("acl create --principal writer --operation alter_configs --topic shop-a");
    registry.subject.properties = writer;
    assert_eq!(registry.json("schema create shop-a-value empty.avsc")["version"], 2);
}
