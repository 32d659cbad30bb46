//! `export`, `diff` and `apply`.

use std::process::Output;

use serde_json::json;

use super::reports::terminal::Terminal;
use super::schema::Registry;
use super::{printed, refusal, Subject, PASSWORD};
use crate::support::{ports, run, Broker};

/// One definition of each kind, with a reference to a later subject whose versions have a gap.
const ALL: &str = r#"
[[topics]]
name = "pay-orders"
partitions = 2
config = { "retention.ms" = "7 days", cleanup.policy = ["compact", "delete"], "min.cleanable.dirty.ratio" = ".50" }

[[groups]]
name = "pay-workers"
config."share.record.lock.duration.ms" = "45s"

[[acls]]
principal = "alice"
operations = ["read", "write"]
resource = "topic"
name = "pay-"
pattern = "prefixed"

[[acls]]
principal = "User:bob"
permission = "deny"
operations = "all"
resource = "group"
name = "pay-\"\u202e"
host = "10.0.0.0/8"

[[quotas]]
user = "pay-app"
default_client_id = true
producer_byte_rate = "10MB"
request_percentage = 12.345

[[user_groups]]
name = "pay-team"
members = ["alice", "User:carol"]

[[subjects]]
name = "pay-orders-value"
compatibility = "full"
[[subjects.versions]]
type = "avro"
schema = '{"type": "record", "name": "Payment", "fields": [{"name": "order", "type": "Order"}]}'
references = [{ name = "Order", subject = "pay-types", version = 7 }]

[[subjects]]
name = "pay-types"
[[subjects.versions]]
file = "order.avsc"
[[subjects.versions]]
version = 7
type = "avro"
schema = '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}'

[[subjects]]
name = ":.test:pay-events"
[[subjects.versions]]
type = "protobuf"
schema = "syntax = \"proto3\";\nmessage Event {\n\tint32 id = 1;\n}\n"
"#;

const SCOPE: &str = r#"[scope]
topics = ["pay-*"]
groups = ["pay-*"]
acls = ["pay-*"]
quotas = ["pay-*"]
user_groups = ["pay-*"]
subjects = ["pay-*"]
"#;

/// A secured broker with a registry, and with the admin port that stored groups need.
struct Secured {
    registry: Registry,
    servers: String,
}

fn secured() -> Secured {
    let port = ports::reserve().to_string();
    let mut registry = Registry::start(Subject::secured, &["--admin-port", &port]);
    registry.url =
        registry.url.replace("//", &format!("//admin:{}@", PASSWORD.replace(' ', "%20")));
    let servers = format!("localhost:{},http://localhost:{port}", registry.subject.broker.port());
    Secured { registry, servers }
}

impl Secured {
    fn feed(&self, line: &str, input: impl AsRef<[u8]>) -> Output {
        self.registry.feed(&format!("{line} -b {}", self.servers), input)
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        printed(self.feed(line, ""))
    }

    fn act_as(&mut self, user: &str) {
        let subject = &mut self.registry.subject;
        subject.properties = Some(subject.properties_of(user, PASSWORD));
    }
}

#[track_caller]
fn assert_fails(ended: Output, code: i32, parts: &[&str]) {
    let (ended, said) = refusal(ended);
    assert!(ended == code && parts.iter().all(|it| said.contains(it)), "{ended}: {said}");
}

fn topic(name: &str, rest: &str) -> String {
    format!("[[topics]]\nname = \"{name}\"\n{rest}\n")
}

fn acl(principal: &str, operations: &str, resource: &str) -> String {
    format!("[[acls]]\nprincipal = \"{principal}\"\noperations = {operations}\n{resource}\n")
}

#[test]
fn an_export_recreates_every_kind_in_another_cluster() {
    let (first, second) = (secured(), secured());
    assert_fails(first.feed("diff -", ALL), 6, &[]);
    assert!(printed(first.feed("apply - --dry-run", ALL)).contains("nothing was changed"));
    assert!(!first.run("export").contains("[["));
    assert!(printed(first.feed("apply -", ALL)).ends_with("13 changes applied\n"));
    assert_eq!(printed(first.feed("apply -", ALL)), "nothing to change\n");

    let export = first.run("export");
    for part in
        [r#""retention.ms" = "7d""#, r#""pay-types", version = 2"#, r"\U0000202E", ":.test:"]
    {
        assert!(export.contains(part), "{part}: {export}");
    }
    assert!(!export.contains("_schemas") && !export.contains(PASSWORD));
    let everything = SCOPE.replace("pay-", "") + &export;
    assert_eq!(printed(first.feed("apply - --prune", &everything)), "nothing to change\n");
    let windows = format!("\u{feff}{}", export.replace('\n', "\r\n"));
    let utf_16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
    printed(second.feed("apply -", utf_16));
    assert_eq!(second.run("export"), export);
    assert_eq!(printed(second.feed("diff -", ALL)), "the cluster matches the files\n");
}

#[test]
fn a_mistake_names_its_line_and_changes_nothing() {
    let cluster = secured();
    let version =
        |schema: &str| format!("[[subjects.versions]]\ntype = \"avro\"\nschema = '{schema}'\n");
    let subject =
        |name: &str, versions: &str| format!("[[subjects]]\nname = \"{name}\"\n{versions}");
    printed(
        cluster.feed(
            "apply -",
            topic("old", "partitions = 2") + &subject("known", &version("\"int\"")),
        ),
    );
    let before = cluster.run("export");
    let good =
        topic("good", "") + &acl("eve", "\"all\"", "permission = \"deny\"\nresource = \"cluster\"");
    std::fs::create_dir_all(cluster.registry.subject.directory.path().join("all/team")).unwrap();
    cluster.registry.subject.file("all/good.toml", good.as_bytes());
    let on_topics = "resource = \"topic\"\nname = \"a*\"";
    for (text, line, said) in [
        (topic("a", "partitons = 2"), 3, "`partitons` is unknown"),
        (topic("a", "config.retention.ms = 7d"), 3, "quotes"),
        (topic("a", "config.retention.ms = \"6M\""), 3, "ambiguous"),
        (topic("a", "config.segment.ms = 9000\nconfig.retension.ms = 1"), 4, "`retention.ms`"),
        (topic("a", "partitions = 1\nreplication_factor = 3"), 4, "REPLICATION_FACTOR"),
        (topic("a b", ""), 1, "INVALID_TOPIC"),
        (topic("good", ""), 1, "already defined at all/good.toml:1"),
        (topic("__consumer_offsets", ""), 2, "internal"),
        (topic("old", "partitions = 1"), 3, "none can be removed"),
        (topic("old", "replication_factor = 2"), 3, "cannot change"),
        (topic("old", "config.cleanup.policy = \"shred\""), 3, "INVALID_CONFIG"),
        ("[[groups]]\nname = \"g\"\nconfig.nonsense = 1".into(), 3, "INVALID_CONFIG"),
        (acl("a", "\"read\"", on_topics), 5, "only a star"),
        (acl("a", "\"read\"", "resource = \"cluster\""), 3, "only the operations"),
        ("[[quotas]]\nip = \"10.0.0.1\"\nproducer_byte_rate = 1".into(), 3, "limit of a user"),
        (subject("s", &version("{")), 3, "invalid"),
        (subject("s", &(version("\"int\"") + &version("\"string\""))), 6, "incompatible"),
        (subject("known", &version("\"string\"")), 3, "incompatible"),
        ("[scope]\ntopics = [\"a*b\"]".into(), 2, "end of a prefix"),
    ] {
        cluster.registry.subject.file("all/team/bad.toml", text.as_bytes());
        let place = format!("all/team/bad.toml:{line}: ");
        assert_fails(cluster.feed("apply all", ""), 2, &[&place, said, "nothing was changed"]);
    }
    assert_fails(cluster.feed("diff -", ""), 2, &["file is empty"]);
    assert_eq!(cluster.run("export"), before);
}

#[test]
fn only_prune_deletes_and_only_within_the_scope() {
    let cluster = secured();
    printed(cluster.feed("apply -", ALL));
    let wider =
        acl("bob", "\"read\"", "resource = \"topic\"\nname = \"pay\"\npattern = \"prefixed\"");
    let others = topic("shop", "config.retention.ms = \"1d\"") + &wider;
    printed(
        cluster
            .feed("apply -", others + "[[quotas]]\ndefault_user = true\nproducer_byte_rate = 1e9"),
    );
    let before = cluster.run("export");

    let files = format!("{SCOPE}{}", topic("shop", ""));
    assert_fails(cluster.feed("apply - --prune", topic("shop", "")), 2, &["needs a scope"]);
    assert_eq!(printed(cluster.feed("apply -", &files)), "nothing to change\n");
    assert_fails(cluster.feed("diff -", &files), 6, &["retention.ms of topic shop"]);
    assert_fails(cluster.feed("apply - --prune", &files), 1, &["pay-orders", "--yes"]);
    cluster.run("topic alter pay-orders --config delete.protection.enable=true");
    assert_fails(cluster.feed("apply - --prune --yes", &files), 1, &["protected"]);
    let kept = &ALL[..ALL.find("[[groups]]").unwrap()];
    let reset =
        printed(cluster.feed("apply - --prune --only topics --output json", files.clone() + kept));
    let field = json!([{ "name": "delete.protection.enable", "from": "true", "to": null }]);
    assert_eq!(reset.parse::<serde_json::Value>().unwrap()["changes"][0]["fields"], field);
    assert_eq!(cluster.run("export"), before);

    printed(cluster.feed("apply - --prune --yes", &files));
    let after = cluster.run("export");
    assert_eq!(
        after.matches("name = \"pay-").count() + after.matches("pay-app").count(),
        0,
        "{after}"
    );
    for part in ["\"1d\"", "name = \"pay\"", "default_user", ":.test:pay-events"] {
        assert!(after.contains(part), "{part}: {after}");
    }
    printed(cluster.feed("diff -", &files));
}

#[test]
fn a_configuration_that_deletes_records_needs_a_confirmation() {
    let cluster = Registry::start(Subject::open, &[]);
    printed(cluster.feed("apply -", topic("full", "") + &topic("empty", "")));
    printed(cluster.feed("produce full", "a\nb\n"));
    let shorter = "config.retention.ms = 1";
    printed(cluster.feed("apply -", topic("empty", shorter)));
    assert_fails(cluster.feed("apply -", topic("full", shorter)), 1, &["2 records", "--yes"]);
    assert_fails(cluster.feed("diff -", topic("full", shorter)), 6, &[]);
    printed(cluster.feed("apply - --yes", topic("full", shorter)));
    printed(cluster.feed("diff -", topic("full", shorter)));
    assert_fails(cluster.feed("apply -", ALL), 2, &["ACLs are disabled", "--skip acls"]);
}

#[test]
fn a_user_has_only_its_rights_and_keeps_them() {
    let mut cluster = secured();
    printed(cluster.feed("user create ci --password-file password", ""));
    let own = "resource = \"topic\"\nname = \"pay-\"\npattern = \"prefixed\"";
    let own = acl("ci", r#"["create", "delete", "alter", "alter_configs"]"#, own);
    printed(cluster.feed("apply -", own.clone() + &topic("secret", "")));
    cluster.act_as("ci");

    let scope = "[scope]\ntopics = [\"*\"]\n";
    printed(cluster.feed("apply -", topic("pay-a", "") + &topic("pay-b", "")));
    let grown = topic("pay-a", "partitions = 3\nconfig.segment.ms = \"1h\"");
    assert!(printed(cluster.feed("apply - --prune --yes", scope.to_owned() + &grown))
        .contains("3 changes"));
    assert_fails(cluster.feed("diff -", topic("secret", "")), 1, &["-:1: you may not describe"]);
    let export = cluster.feed("export", "");
    assert!(export.stdout.is_empty());
    assert_fails(export, 1, &["CLUSTER_AUTHORIZATION_FAILED", "--skip groups"]);
    assert!(cluster.run("export --only topics").contains("partitions = 3"));

    cluster.act_as("admin");
    assert!(cluster.run("topic list").contains("secret"));
    let alter = acl("ci", "\"alter\"", "resource = \"cluster\"");
    printed(cluster.feed("apply -", &alter));
    cluster.act_as("ci");
    let (scope, lost) =
        ("[scope]\nacls = [\"*\"]\n".to_owned() + &own, ["User:ci", "--allow-lockout"]);
    let deny = acl("*", "\"all\"", "permission = \"deny\"\nresource = \"cluster\"");
    assert_fails(cluster.feed("apply - --yes", deny), 1, &lost);
    assert_fails(cluster.feed("apply - --prune --yes", &scope), 1, &lost);
    printed(cluster.feed("apply - --prune", scope.clone() + &alter.replace("alter", "all")));
    let member = "[[user_groups]]\nname = \"ops\"\nmembers = [\"ci\"]\n";
    let by_group = scope.clone() + member + &alter.replace("\"ci", "\"Group:ops");
    assert_fails(cluster.feed("apply - --prune", &by_group), 1, &lost);
    cluster.run("security group-acls on --yes");
    printed(cluster.feed("apply - --prune", &by_group));
    assert_fails(cluster.feed("apply - --prune", "[scope]\nuser_groups = [\"*\"]"), 1, &lost);
    printed(cluster.feed("apply - --prune --allow-lockout", &scope));
    assert_fails(cluster.feed("diff -", &scope), 1, &["CLUSTER_AUTHORIZATION_FAILED"]);
}

#[test]
fn a_run_that_fails_has_created_the_denies_and_removed_none() {
    let mut cluster = secured();
    printed(cluster.feed("user create ci --password-file password", ""));
    let on_topics = "resource = \"topic\"\nname = \"*\"";
    let rights = acl("ci", "\"alter\"", "resource = \"cluster\"")
        + &acl("ci", r#"["describe", "describe_configs"]"#, on_topics);
    let deny = |user| acl(user, "\"read\"", &format!("permission = \"deny\"\n{on_topics}"));
    printed(cluster.feed("apply -", rights.clone() + &deny("old") + &topic("doomed", "")));
    let files = format!("[scope]\ntopics = [\"*\"]\nacls = [\"*\"]\n{rights}{}", deny("new"));
    cluster.act_as("ci");
    assert_fails(cluster.feed("apply - --prune --yes", &files), 1, &["`doomed`", "1 of 3 changes"]);
    let acls = cluster.run("acl list --deny");
    assert!(acls.contains("User:old") && acls.contains("User:new"), "{acls}");
    cluster.act_as("admin");
    assert!(printed(cluster.feed("apply - --prune --yes", &files)).ends_with("2 changes applied\n"));
}

#[test]
fn a_run_that_fails_gives_no_member_a_right_of_neither_state() {
    let mut cluster = secured();
    printed(cluster.feed("user create ci --password-file password", ""));
    let on = |name| format!("resource = \"topic\"\nname = \"{name}\"");
    let rights = acl("ci", "\"alter\"", "resource = \"cluster\"")
        + &acl("ci", r#"["describe", "describe_configs"]"#, &on("*"));
    let team = |member, readable| {
        format!("{rights}[[user_groups]]\nname = \"team\"\nmembers = [\"{member}\"]\n")
            + &acl("Group:team", "\"read\"", &on(readable))
    };
    printed(cluster.feed("apply -", team("leaver", "past") + &topic("doomed", "")));
    let files = SCOPE.replace("pay-", "") + &team("joiner", "future");
    cluster.act_as("ci");
    assert_fails(
        cluster.feed("apply - --prune --yes --skip groups,quotas", &files),
        1,
        &["`doomed`"],
    );
    cluster.act_as("admin");
    let state = cluster.run("export");
    for pair in [["leaver", "future"], ["joiner", "past"]] {
        assert!(!pair.iter().all(|it| state.contains(it)), "{pair:?}: {state}");
    }
    printed(cluster.feed("apply - --prune --yes", &files));
    printed(cluster.feed("diff -", &files));
}

#[test]
fn a_confirmation_covers_only_what_was_shown() {
    let cluster = Subject::open(&[]);
    cluster.run(&["topic", "create", "full", "idle", "doomed"]);
    printed(cluster.feed(&["produce", "full"], b"a\n"));
    let shorter = "config.retention.ms = 1";
    let files = "[scope]\ntopics = [\"*\"]\n".to_owned() + &topic("full", shorter);
    let file = cluster.file("all.toml", (files + &topic("idle", shorter)).as_bytes());
    let apply = ["apply", file.to_str().unwrap(), "--prune", "--output", "json"];
    let confirmed = |losers: &str, meanwhile: &dyn Fn()| {
        let mut terminal = Terminal::run(&cluster.command(&apply));
        terminal.wait_for("[y/N]");
        terminal.wait_for(&format!("configuration of {losers} deletes"));
        meanwhile();
        terminal.type_line("y");
        terminal
    };
    let changed = "the cluster has changed";
    confirmed("full", &|| drop(printed(cluster.feed(&["produce", "idle"], b"a\n"))))
        .wait_for(changed);
    for name in ["doomed", "idle"] {
        let replace = || {
            cluster.run(&["topic", "delete", name, "--yes"]);
            cluster.run(&["topic", "create", name]);
            printed(cluster.feed(&["produce", name], b"a\n"));
        };
        confirmed("full, idle", &replace).wait_for(changed);
    }
    assert!(!cluster.run(&["topic", "describe"]).contains("retention.ms"));
    let result =
        confirmed("full, idle", &|| drop(printed(cluster.feed(&["produce", "full"], b"b\n"))))
            .result();
    assert_eq!(result["changes"][2]["applied"], true, "{result}");
}

#[test]
fn topics_with_different_limits_share_the_requests_of_a_forecast() {
    let cluster = Subject::open(&["--log-filter", "info,chronik_net::requests=debug"]);
    let all = |config: &dyn Fn(u32) -> String| {
        String::from_iter((0..20).map(|it| topic(&format!("t{it}"), &config(it))))
    };
    printed(cluster.feed(&["apply", "-"], all(&|_| String::new()).as_bytes()));
    printed(cluster.feed(&["produce", "t7"], b"a\n"));
    let limited = all(&|it| format!("config.retention.bytes = {}", it + 1));
    assert_fails(cluster.feed(&["diff", "-"], limited.as_bytes()), 6, &["of t7 deletes about 1"]);
    cluster.broker.wait_for_line("requests: DescribeLogDirs");
    assert_eq!(cluster.broker.log().matches("requests: DescribeLogDirs").count(), 1);
}

#[test]
fn an_older_version_of_a_schema_never_becomes_the_latest() {
    let cluster = Registry::start(Subject::open, &[]);
    let subject = |types: &[&str]| {
        let version = |it| format!("[[subjects.versions]]\ntype = \"avro\"\nschema = '\"{it}\"'\n");
        "[[subjects]]\nname = \"s\"\ncompatibility = \"NONE\"\n".to_owned()
            + &String::from_iter(types.iter().map(version))
    };
    printed(cluster.feed("apply -", subject(&["long"])));
    assert_fails(cluster.feed("apply -", subject(&["int", "long"])), 2, &["-:4: ", "its latest"]);
    printed(cluster.feed("apply -", subject(&["long", "int"])));
}

#[test]
fn the_registry_of_another_cluster_on_the_same_host_is_left_alone() {
    // The default port is fixed, so the test needs an address of its own.
    let [high, low] = ports::reserve().to_be_bytes();
    let host = format!("127.81.{high}.{low}");
    let on_host = ["--bind-addr", &host, "--advertised-addr", &host];
    let registry = ["--schema-registry-addr", &host, "--schema-registry-port", "8081"];
    let brokers = [Broker::start_with(&[on_host, registry].concat()), Broker::start_with(&on_host)];
    let [owner, other] = brokers.each_ref().map(|it| format!("{host}:{}", it.port()));
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("all.toml");
    let apply = |text: &str, servers: &str| {
        std::fs::write(&file, SCOPE.to_owned() + text).unwrap();
        run(&["apply", file.to_str().unwrap(), "--prune", "--yes", "-b", servers])
    };
    let subject =
        "[[subjects]]\nname = \"pay-a\"\nversions = [{ type = \"avro\", schema = '\"int\"' }]";
    printed(apply(subject, &owner));
    assert_fails(apply("", &other), 1, &["another cluster", "--schema-registry"]);
    assert_fails(run(&["export", "-b", &other]), 1, &["another cluster", "--skip subjects"]);
    assert!(printed(run(&["export", "-b", &owner])).contains("pay-a"));
}

#[test]
fn many_users_join_one_group_side_by_side() {
    let cluster = secured();
    let members = Vec::from_iter((0..40).map(|number| format!("user-{number}")));
    let file = format!("[[user_groups]]\nname = \"team\"\nmembers = {members:?}\n");
    printed(cluster.feed("apply -", &file));
    assert_eq!(printed(cluster.feed("diff -", &file)), "the cluster matches the files\n");
}
