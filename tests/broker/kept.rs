//! Each kind of thing that clients can make a node keep has a limit, a metric and a clear refusal. At the limit, those
//! who were there before go on, and removing things makes space.

use kafka_protocol::messages::*;
use net::builder::BatchBuilder;
use requests::text;

use crate::hostile::{produce, produce_request};
use crate::metrics::{commit_to, scrape, value};
use crate::support::memory::Memory;
use crate::support::wire::{Wire, TIMEOUT_MS};
use crate::support::{eventually, run, Broker};

const POLICY_VIOLATION: i16 = 44;
const NOT_ENOUGH_REPLICAS: i16 = 19;
/// A coordinator is not there yet, or the last transaction has not ended.
const AGAIN: [i16; 4] = [14, 15, 16, 51];

fn with_retries(mut ask: impl FnMut() -> i16) -> i16 {
    let mut code = 0;
    eventually("the coordinator answers", || {
        code = ask();
        !AGAIN.contains(&code)
    });
    code
}

pub fn create_topic(wire: &mut Wire, topic: &str, partitions: i32) -> i16 {
    let topic = requests::new_topic(topic, partitions, 1, &[]);
    wire.request(7, &requests::create_topics([topic], TIMEOUT_MS)).topics[0].error_code
}

/// Commits the longest metadata for the first partitions of a topic.
pub fn commit(wire: &mut Wire, group: &str, topic: &str, partitions: i32) -> i16 {
    let request =
        requests::commit(group, topic, (0..partitions).map(|it| (it, 0)), &"m".repeat(4096));
    with_retries(|| wire.request(7, &request).topics[0].partitions[0].error_code)
}

pub fn join(wire: &mut Wire, group: &str, metadata_bytes: usize) -> i16 {
    let request = requests::join_group(group, &vec![0; metadata_bytes], 1_800_000, 1_800_000);
    let request = request.with_protocol_type(text("other"));
    with_retries(|| wire.request(3, &request).error_code)
}

pub fn subscribe(wire: &mut Wire, group: &str, topic: &str) -> i16 {
    subscribe_with(wire, group, topic, None)
}

fn subscribe_with(wire: &mut Wire, group: &str, topic: &str, regex: Option<&str>) -> i16 {
    let request = requests::subscribe(group, "member", topic);
    let request = request.with_subscribed_topic_regex(regex.map(text));
    with_retries(|| wire.request(1, &request).error_code)
}

pub fn init(wire: &mut Wire, id: &str) -> InitProducerIdResponse {
    let find = FindCoordinatorRequest::default().with_key(text(id)).with_key_type(1);
    with_retries(|| wire.request(2, &find).error_code);
    let (request, mut response) = (requests::init_producer(Some(id), 600_000), Default::default());
    with_retries(|| {
        response = wire.request(4, &request);
        response.error_code
    });
    response
}

pub fn batch_of(producer: i64, sequence: i32) -> Vec<u8> {
    BatchBuilder::new()
        .producer(producer, 0, sequence)
        .record(1, None, None)
        .build()
        .unwrap()
        .bytes
        .into()
}

/// Begins a transaction on partition 0 and aborts it. Returns the code of its one record.
fn abort(wire: &mut Wire, topic: &str) -> i16 {
    let InitProducerIdResponse { producer_id, producer_epoch, .. } = init(wire, "aborting");
    let add = requests::add_partitions(("aborting", producer_id, producer_epoch), topic, &[0]);
    wire.call(ApiKey::AddPartitionsToTxn, 3, &add).unwrap();
    let batch = BatchBuilder::new()
        .producer(producer_id.0, producer_epoch, 0)
        .transactional()
        .record(1, None, None);
    let request = produce_request(topic, Some(batch.build().unwrap().bytes.into()), -1);
    let response = wire.request(9, &request.with_transactional_id(Some(text("aborting"))));
    // The next producer of the id aborts what this one has begun.
    init(wire, "aborting");
    response.responses[0].partition_responses[0].error_code
}

/// Sets a configuration of a group with a long name, or deletes it.
fn configure(wire: &mut Wire, number: usize, operation: i8) -> i16 {
    let mut request =
        requests::set_config((32, &long(number)), "consumer.session.timeout.ms", "50000");
    request.resources[0].configs[0].config_operation = operation;
    wire.request(1, &request).responses[0].error_code
}

fn long(number: usize) -> String {
    format!("{number:030000}")
}

fn kept(broker: &Broker, limit: &str) -> f64 {
    value(&scrape(broker), "chronik_kept", &[limit]).unwrap()
}

/// Adds things until one is refused, and returns how many were not.
fn fill(broker: &Broker, limit: &str, refusal: i16, mut add: impl FnMut(usize) -> i16) -> usize {
    let (count, code) =
        (0..1000).map(|number| (number, add(number))).find(|it| it.1 != 0).expect("a refusal");
    assert_eq!(code, refusal, "{limit}");
    broker.wait_for_line(&format!("a client is refused because of {limit}"));
    let metric = |name| value(&scrape(broker), name, &[&format!("\"{limit}")]).unwrap();
    let share = metric("chronik_kept") / metric("chronik_kept_max");
    assert!(
        (0.85..1.02).contains(&share) && metric("chronik_kept_refusals_total") > 0.0,
        "{limit}: {share}"
    );
    count
}

fn start(flags: &[&str]) -> (Broker, Wire) {
    let broker = Broker::start_with(
        &[flags, &["--shards", "2", "--offsets-topic-num-partitions", "4"]].concat(),
    );
    let mut wire = Wire::connect(broker.port());
    assert_eq!(create_topic(&mut wire, "orders", 10), 0);
    (broker, wire)
}

#[test]
fn groups_have_a_limit_that_outlasts_a_restart() {
    let (mut broker, mut wire) = start(&["--groups-max-bytes", "1MiB"]);
    commit_to(&mut wire, "first", "orders", 0);
    let limit = "groups_max_bytes";
    let count = fill(&broker, limit, POLICY_VIOLATION, |it| {
        commit(&mut wire, &it.to_string(), "orders", 10)
    });
    let before = kept(&broker, limit);
    broker.kill();
    broker.restart();
    eventually("the groups are counted again", || kept(&broker, limit) == before);
    let mut wire = Wire::connect(broker.port());
    assert_eq!(join(&mut wire, "new", 100_000), POLICY_VIOLATION);
    assert_eq!(subscribe(&mut wire, &long(0), &"t".repeat(20_000)), POLICY_VIOLATION);
    assert_eq!(
        (commit(&mut wire, "0", "orders", 10), commit(&mut wire, "first", "orders", 10)),
        (0, 0)
    );
    let groups = (0..count).map(|it| it.to_string()).chain(["first".into()]).map(|it| text(&it));
    wire.call(
        ApiKey::DeleteGroups,
        2,
        &DeleteGroupsRequest::default().with_groups_names(groups.collect()),
    )
    .unwrap();
    assert_eq!(kept(&broker, limit), 0.0);
    assert_eq!((join(&mut wire, "new", 100_000), subscribe(&mut wire, "newer", "orders")), (0, 0));
    assert!(kept(&broker, limit) > 105_000.0);
}

#[test]
fn transactional_ids_and_aborted_transactions_have_limits() {
    let (broker, mut wire) =
        start(&["--transactions-max-bytes", "1MiB", "--aborted-transactions-max", "5"]);
    assert_eq!(
        fill(&broker, "aborted_transactions_max", NOT_ENOUGH_REPLICAS, |_| abort(
            &mut wire, "orders"
        )),
        5
    );
    fill(&broker, "transactions_max_bytes", POLICY_VIOLATION, |it| {
        init(&mut wire, &long(it)).error_code
    });
    assert_eq!(init(&mut wire, &long(0)).error_code, 0);
}

/// A checkpoint of Flink's sink: a new id whose only transaction leaves a marker in partition 0.
fn checkpoint(wire: &mut Wire, id: &str) -> InitProducerIdResponse {
    let producer = init(wire, id);
    assert_eq!(producer.error_code, 0, "{id}");
    let add = requests::add_partitions((id, producer.producer_id, 0), "orders", &[0]);
    let code = with_retries(|| {
        let response = wire.request(3, &add);
        response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    });
    assert_eq!((code, commit_again(wire, id, &producer)), (0, 0), "{id}");
    producer
}

fn commit_again(wire: &mut Wire, id: &str, producer: &InitProducerIdResponse) -> i16 {
    let end = requests::end_transaction((id, producer.producer_id, 0), true);
    with_retries(|| wire.request(3, &end).error_code)
}

#[test]
fn old_ids_of_a_job_give_way_and_stay_expired_after_a_restart() {
    const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
    let (mut broker, mut wire) =
        start(&["--transactions-max-bytes", "1MiB", "--transaction-state-log-num-partitions", "4"]);
    // About 160 of these fill the limit.
    let id = |number: usize| format!("{}-{number}", "s".repeat(3000));
    let other = checkpoint(&mut wire, "other-0");
    let all = Vec::from_iter((0..200).map(|it| checkpoint(&mut wire, &id(it))));
    let young = value(&scrape(&broker), "chronik_transactional_ids_expired_young_total", &[]);
    assert!(young > Some(30.0), "{young:?}");
    broker.kill();
    broker.restart();
    let mut wire = Wire::connect(broker.port());
    assert_eq!(commit_again(&mut wire, &id(0), &all[0]), INVALID_PRODUCER_ID_MAPPING);
    assert_eq!(commit_again(&mut wire, &id(100), &all[100]), 0);
    assert_eq!(commit_again(&mut wire, "other-0", &other), 0);
}

#[test]
fn producers_of_ended_transactions_give_way() {
    let (broker, mut wire) =
        start(&["--producers-max", "20", "--transaction-state-log-num-partitions", "4"]);
    for number in 0..25 {
        checkpoint(&mut wire, &format!("sink-{number}"));
    }
    assert!(kept(&broker, "producers_max") <= 20.0);
}

#[test]
fn groups_without_members_and_offsets_give_way() {
    let (_broker, mut wire) = start(&["--groups-max-bytes", "1MiB"]);
    commit_to(&mut wire, "first", "orders", 0);
    for group in (0..100).map(long) {
        assert_eq!(subscribe(&mut wire, &group, "orders"), 0);
        let leave = requests::subscribe(&group, "member", "orders").with_member_epoch(-1);
        assert_eq!(wire.request(1, &leave).error_code, 0);
    }
    let fetch = requests::offset_fetch("first", "orders", 0, 7);
    assert_eq!(requests::committed(&wire.request(7, &fetch), 7), (0, 0));
}

#[test]
fn producers_have_a_limit_over_all_partitions() {
    let (broker, mut wire) = start(&["--producers-max", "20"]);
    assert_eq!(create_topic(&mut wire, "other", 1), 0);
    let add = |it: usize| produce(&mut wire, ["orders", "other"][it % 2], batch_of(it as i64, 0)).0;
    assert_eq!(fill(&broker, "producers_max", NOT_ENOUGH_REPLICAS, add), 20);
    assert_eq!(produce(&mut wire, "orders", batch_of(0, 1)).0, 0);
    run(&["topic", "delete", "other", "--yes", "-b", &broker.address()]);
    eventually("there is room", || produce(&mut wire, "orders", batch_of(99, 0)).0 == 0);
}

#[test]
fn a_transactional_producer_goes_on_when_the_node_has_enough_producers() {
    let (broker, mut wire) = start(&["--producers-max", "2"]);
    assert_eq!(abort(&mut wire, "orders"), 0);
    while produce(&mut wire, "orders", batch_of(1000 + kept(&broker, "producers_max") as i64, 0)).0
        == 0
    {}
    assert_eq!(abort(&mut wire, "orders"), 0);
    let new = requests::init_producer(Some("new"), 600_000);
    eventually("a new id has to wait", || wire.request(4, &new).error_code == 15);
}

#[test]
fn partitions_and_other_metadata_have_limits() {
    let (broker, mut wire) = start(&["--partitions-max", "20", "--metadata-max-bytes", "1MiB"]);
    assert_eq!(
        fill(&broker, "partitions_max", POLICY_VIOLATION, |it| create_topic(
            &mut wire,
            &it.to_string(),
            2
        )),
        5
    );
    // The internal topic is created all the same.
    commit_to(&mut wire, "shop", "orders", 0);
    let count =
        fill(&broker, "metadata_max_bytes", POLICY_VIOLATION, |it| configure(&mut wire, it, 0));
    assert_eq!(
        [(0, 0), (0, 1), (count, 0)].map(|(it, operation)| configure(&mut wire, it, operation)),
        [0; 3]
    );
}

/// Adds the things with these numbers.
type Add = fn(&mut Wire, std::ops::Range<usize>);

fn add_offsets(wire: &mut Wire, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let request =
            requests::commit(&format!("group-{number}"), "orders", (0..10).map(|it| (it, 0)), "");
        assert_eq!(
            with_retries(|| wire.request(7, &request).topics[0].partitions[0].error_code),
            0
        );
    }
}

fn add_producers(wire: &mut Wire, numbers: std::ops::Range<usize>) {
    for some in Vec::from_iter(numbers).chunks(100) {
        let batches = some.iter().map(|id| (*id as i32 % 10, batch_of(*id as i64, 0).into()));
        let request = requests::produce_each("orders", batches, TIMEOUT_MS);
        wire.call(ApiKey::Produce, 9, &request).unwrap();
    }
}

fn add_acls(wire: &mut Wire, numbers: std::ops::Range<usize>) {
    let acl = create_acls_request::AclCreation::default()
        .with_resource_type(2)
        .with_operation(3)
        .with_permission_type(3);
    let acl = acl.with_principal(text("User:alice")).with_host(text("*"));
    for some in Vec::from_iter(numbers).chunks(5000) {
        let acls =
            some.iter().map(|it| acl.clone().with_resource_name(text(&format!("topic-{it}"))));
        wire.call(
            ApiKey::CreateAcls,
            2,
            &CreateAclsRequest::default().with_creations(acls.collect()),
        )
        .unwrap();
    }
}

/// Prints a table of docs/reference/feature-costs.md.
/// Buffers and caches grow too, so only the order of size is judged.
#[test]
#[ignore = "long: .ci/run broker-long runs it"]
fn what_is_counted_is_about_what_it_takes() {
    let kinds: [(&str, &str, usize, f64, Add); 7] = [
        ("groups with ten offsets", "groups_max_bytes", 1000, 1.0, add_offsets),
        ("classic groups", "groups_max_bytes", 1000, 1.0, |wire, all| {
            all.for_each(|it| assert_eq!(join(wire, &it.to_string(), 50), 0));
        }),
        ("consumer groups", "groups_max_bytes", 1000, 1.0, |wire, all| {
            all.for_each(|it| assert_eq!(subscribe(wire, &it.to_string(), "orders"), 0));
        }),
        ("transactional ids", "transactions_max_bytes", 1000, 1.0, |wire, all| {
            all.for_each(|it| assert_eq!(init(wire, &format!("application-{it}")).error_code, 0));
        }),
        ("producers", "producers_max", 10_000, 1024.0, add_producers),
        ("ACLs", "metadata_max_bytes", 5000, 1.0, add_acls),
        ("partitions", "partitions_max", 500, 16384.0, |wire, all| {
            assert_eq!(create_topic(wire, &all.start.to_string(), all.len() as i32), 0);
        }),
    ];
    for (kind, limit, usual, unit_bytes, add) in kinds {
        let (broker, mut wire) = start(&[
            "--cache-memory-bytes",
            "16MiB",
            "--group-initial-rebalance-delay-ms=0",
            "--acls-enabled=true",
            "--super-users",
            "User:ANONYMOUS",
        ]);
        commit_to(&mut wire, "first", "orders", 0);
        let measure = || {
            (Memory::of(broker.process()).resident_bytes as f64, kept(&broker, limit) * unit_bytes)
        };
        let before = measure();
        for numbers in [0..usual, usual..10 * usual] {
            add(&mut wire, numbers.clone());
            let now = measure();
            let (resident, counted) = ((now.0 - before.0) / 1e6, (now.1 - before.1) / 1e6);
            println!("{} {kind}: {resident:.1} MB resident, {counted:.1} MB counted", numbers.end);
            assert!(counted > 0.0 && resident < 2.0 * counted + 64.0, "{kind}");
        }
    }
}

/// Each of these expressions compiles to about 200 KB.
#[test]
fn groups_keep_no_compiled_expressions() {
    let broker = Broker::start();
    let mut wire = Wire::connect(broker.port());
    assert_eq!(create_topic(&mut wire, "t", 1), 0);
    let find = FindCoordinatorRequest::default().with_key(text("g"));
    with_retries(|| {
        wire.ask::<_, FindCoordinatorResponse>(ApiKey::FindCoordinator, 2, &find).error_code
    });
    let mut resident_after = |groups: std::ops::Range<usize>| {
        for group in groups.map(|number| number.to_string()) {
            let regex = format!(r"(\w{{1,50}}){{1,20}}|{group}");
            assert_eq!(subscribe_with(&mut wire, &group, "t", Some(&regex)), 0);
        }
        Memory::of(broker.process()).resident_bytes
    };
    let (before, after) = (resident_after(0..20), resident_after(20..170));
    assert!(after < before + (15 << 20), "from {before} to {after} bytes");
}
