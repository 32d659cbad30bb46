//! Groups of users, shares of the limits on state, and rules for topics.

use kafka_protocol::messages::{
    FindCoordinatorRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use serde_json::{json, Value};

use super::{basic, words, Strict};
use crate::commands::Subject;
use crate::console::access::{secret_file, PASSWORD};
use crate::console::Api;
use crate::hostile::produce_request;
use crate::kept::{batch_of, commit, create_topic};
use crate::support::http::request_with;
use crate::support::wire::Wire;
use crate::support::{eventually, output, ports, Broker};

#[test]
fn acls_for_groups_apply_only_after_the_switch() {
    let mut node = Strict::start();
    let (subject, admin) = (&node.subject, format!("127.0.0.1:{}", node.admin));
    let over_http = |line: &str| subject.json(&words(&format!("{line} -b {admin}")));
    let counsel = subject.properties_of("counsel", PASSWORD);
    let sees = |subject: &Subject| {
        let listed =
            output(subject.command(&words("topic list")).env("CHRONIK_COMMAND_CONFIG", &counsel));
        crate::commands::printed(listed).contains("takeover")
    };
    let explain = || over_http("acl explain --user counsel --operation describe --topic takeover");
    subject
        .run(&words("acl create --principal Group:law --operation read --topic take --prefixed"));
    over_http("security groups --user counsel --add law --add temps");
    let plan = over_http("security group-acls on --dry-run");
    assert_eq!(
        (&plan["groups"], plan["acls"].as_array().unwrap().len()),
        (&json!({ "law": ["counsel"] }), 1)
    );
    let acls = json!([plan["acls"][0].as_str().unwrap().strip_prefix("Topic: ").unwrap()]);
    assert!(!sees(subject) && explain()["allowed"] == false && explain()["inactive_acls"] == acls);
    let deny = words("acl create --principal Group:temps --deny --operation all --topic takeover");
    assert!(subject.refused(&deny).1.contains("would deny nothing"));
    over_http("security group-acls on --yes");
    assert!(sees(subject) && explain()["allowed"] == true && explain()["acls"] == acls);
    subject.run(&deny);
    let health = || request_with(node.admin, "GET", "/health", &basic("reader", PASSWORD)).body;
    over_http("security group-acls off --yes");
    eventually("health names the Deny", || {
        ["inactive_deny", "Group:temps"].iter().all(|it| health().contains(it))
    });
    over_http("security group-acls on --yes");
    eventually("the problem ends", || !health().contains("inactive_deny"));
    assert!(!sees(subject) && explain()["reason"].to_string().contains("denies"));
    let asked =
        "/acls/explain?user=counsel&operation=Describe&resource_type=Topic&resource_name=takeover";
    assert_eq!(Api(node.admin, basic("reader", PASSWORD)).get(asked), explain());
    for (operation, grant, verb) in
        [("create", "create", "create other"), ("delete", "all", "delete other --yes")]
    {
        let asked = format!("acl explain --user counsel --operation {operation} --topic other");
        for is_granted in [false, true] {
            if is_granted {
                subject.run(&words(&format!(
                    "acl create --principal counsel --operation {grant} --cluster"
                )));
            }
            let mut command = subject.command(&words(&format!("topic {verb}")));
            let done = output(command.env("CHRONIK_COMMAND_CONFIG", &counsel)).status.success();
            assert_eq!((done, &over_http(&asked)["allowed"]), (is_granted, &json!(is_granted)));
        }
    }
    over_http("security groups --user counsel --remove temps");
    node.subject.broker.kill();
    node.subject.broker.restart();
    assert!(sees(&node.subject));
}

#[test]
fn one_user_takes_neither_all_groups_nor_all_producers() {
    let (password, [port, admin]) = (secret_file(), [(); 2].map(|()| ports::reserve()));
    let broker = Broker::start_with(&words(&format!(
        "--listeners SASL_PLAINTEXT://127.0.0.1:{port} --admin-port {admin} --sasl-enabled-mechanisms PLAIN --shards 2 \
         --initial-password-file {} --acls-enabled false --groups-max-bytes 1MiB --producers-max 1000 --offsets-topic-num-partitions 4",
        password.path().display()
    )));
    Api(admin, basic("admin", PASSWORD)).expect(
        204,
        "PUT /users/shop",
        json!({ "password": PASSWORD }),
    );
    let [mut big, mut small] = ["admin", "shop"].map(|user| {
        let (mut wire, token) =
            (Wire::connect(broker.port()), format!("\0{user}\0{PASSWORD}").into());
        wire.request(1, &SaslHandshakeRequest::default().with_mechanism("PLAIN".into()));
        assert_eq!(
            wire.request(1, &SaslAuthenticateRequest::default().with_auth_bytes(token)).error_code,
            0
        );
        wire
    });
    assert_eq!(create_topic(&mut big, "orders", 1), 0);
    big.request(2, &FindCoordinatorRequest::default().with_key("any".into()));
    let groups = (0..1000)
        .take_while(|number| commit(&mut big, &format!("g{number}"), "orders", 1) == 0)
        .count();
    let write = |wire: &mut Wire, producer| {
        let request = produce_request("orders", Some(batch_of(producer, 0)), -1);
        wire.request(9, &request).responses[0].partition_responses[0].error_code == 0
    };
    let producers = (0..2000).take_while(|producer| write(&mut big, *producer)).count();
    assert!((100..1000).contains(&groups) && producers == 1000, "{groups} {producers}");
    assert!(commit(&mut small, "checkout", "orders", 1) == 0 && write(&mut small, 5000));
    assert!(commit(&mut big, "another", "orders", 1) != 0 && !write(&mut big, 5001));
    let held = request_with(admin, "GET", "/security/holdings", &basic("shop", PASSWORD)).body;
    let limits = &serde_json::from_str::<Value>(&held).unwrap()["limits"];
    assert_eq!(
        limits[1]["users"],
        json!([{ "user": "admin", "amount": 1000 }, { "user": "shop", "amount": 1 }])
    );
    assert_eq!([0, 1].map(|at| &limits[0]["users"][at]["user"]), ["admin", "shop"]);
}

#[test]
fn every_request_obeys_the_rules_for_topics() {
    let subject = Subject::open(&[]);
    let run = |line| subject.run(&words(line));
    let refuses = |line, rule| {
        let (_, said) = subject.refused(&words(line));
        assert!(said.contains(rule), "{line}: {said}");
    };
    run("topic create old --partitions 3 --config delete.protection.enable=true");
    refuses("topic delete old --yes", "delete.protection.enable");
    run("broker config set topic.max.partitions=4");
    refuses("topic create new --partitions 5", "topic.max.partitions");
    refuses("topic alter old --partitions 5", "topic.max.partitions");
    run("broker config set topic.min.replication.factor=3");
    refuses("topic create new", "topic.min.replication.factor");
    let mut wire = Wire::connect(subject.broker.port());
    let automatic =
        wire.request(12, &requests::metadata(&["new"]).with_allow_auto_topic_creation(true));
    assert_eq!(automatic.topics[0].error_code, 44);
    // Existing and internal topics are exempt.
    run("topic alter old --partitions 4");
    wire.request(2, &FindCoordinatorRequest::default().with_key("any".into()));
    assert_eq!(commit(&mut wire, "any", "old", 4), 0);
    run("topic alter old --set delete.protection.enable=false");
    run("topic delete old --yes");
}
