//! Creates a link or replaces its filters, after a look at the source that a dry run shows too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::text;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::MetadataRequest;
use net::text::counted;
use shards::metadata::{Image, Link, LinkStep, Mirror, Stage, LINKED_PRODUCER_IDS};
use shards::Broker;

use super::topics::{self, AllConfigs};
use super::{groups, submit, Selection};
use crate::calls;
use crate::documents::{Plan, Skipped};
use crate::http::{Order, Refusal};
use crate::source::{Described, Source};

const LINKS_MAX: usize = 16;
const EXPRESSION_MAX_BYTES: usize = 4096;
const RATE_MIN: u64 = 1024;
const PROBE_PATIENCE: Duration = Duration::from_secs(15);
/// The bit of Read among the authorized operations.
const READ: i32 = 1 << 3;
/// With this many blocks, producer ids stay exact in JavaScript.
const PRODUCER_ID_BLOCKS: u64 = 1 << 12;

pub(super) async fn order(broker: &Broker, order: &Order) -> Result<Plan, Refusal> {
    let (name, adopts, is_dry) = (order.name()?, order.flag("adopt")?, order.flag("dry_run")?);
    let (mut link, image, never) =
        (wanted(order).map_err(|why| (400, why))?, broker.image(), |why| (409, why));
    if adopts && order.text("topics").is_none() {
        let why =
            "an adopted topic takes no more writes, so name them with --topics; '.*' adopts all";
        return Err((400, why.to_owned()));
    }
    let source = Source::new(broker, name.into());
    let described = source.describe(&link.source_cluster, None).await.map_err(never)?;
    link.source_cluster = described.cluster_id.clone();
    check(broker, &image, (name, &link)).map_err(never)?;
    let mut new = topics::unmirrored(&image, (name, &link), &described).map_err(never)?;
    let names = Vec::from_iter(new.iter().map(|(name, _)| *name));
    let configs = topics::configs(&source, &names, true).await.map_err(never)?;
    let (mut adopted, mut skipped) = (Vec::new(), BTreeMap::new());
    new.retain(|(topic, found)| {
        match adoption(broker, &image, name, (topic, found)).filter(|_| adopts) {
            Some(Ok(mirror)) => adopted.push(mirror),
            Some(Err(why)) => drop(skipped.insert(topic.to_string(), why)),
            None => return true,
        }
        false
    });
    skipped.extend(topics::create(broker, name, (&new, &configs), true).await);
    let (groups, warnings) = survey(broker, &source, (name, &link), (&described, &configs)).await;
    let adopted_names = adopted.iter().map(|mirror| mirror.name.to_string()).collect();
    if !is_dry {
        let first_producer_id =
            (1 + broker.shard().random() % PRODUCER_ID_BLOCKS) as i64 * LINKED_PRODUCER_IDS;
        let put = LinkStep::Put { name: name.to_owned(), link, first_producer_id };
        let adoptions = adopted.chunks(100).map(|some| LinkStep::Adopt(some.to_vec()));
        for step in [put].into_iter().chain(adoptions) {
            submit(broker, step).await.map_err(|why| (503, why))?;
        }
    }
    Ok(Plan {
        topics: new
            .iter()
            .map(|(name, _)| name.to_string())
            .filter(|it| !skipped.contains_key(it))
            .collect(),
        skipped: skipped.into_iter().map(|(topic, reason)| Skipped { topic, reason }).collect(),
        source_cluster_id: described.cluster_id.clone(),
        adopted: adopted_names,
        groups,
        warnings,
    })
}

fn wanted(order: &Order) -> Result<Link, String> {
    let expression = |name, default| match order.text(name).unwrap_or(default) {
        long if long.len() > EXPRESSION_MAX_BYTES => {
            Err(format!("`{name}` has more than {EXPRESSION_MAX_BYTES} bytes"))
        }
        expression => Ok(expression.to_owned()),
    };
    let rate = order
        .text("bytes_per_second")
        .unwrap_or("0")
        .parse()
        .ok()
        .filter(|it| *it == 0 || *it >= RATE_MIN);
    let link = Link {
        topics: expression("topics", ".*")?,
        excluded_topics: expression("exclude_topics", "")?,
        groups: expression("groups", ".*")?,
        excluded_groups: expression("exclude_groups", "")?,
        bytes_per_second: rate.ok_or(format!(
            "the rate is 0 for no limit, or at least {RATE_MIN} bytes per second"
        ))?,
        ..Link::default()
    };
    Selection::new(&link.topics, &link.excluded_topics)?;
    Selection::new(&link.groups, &link.excluded_groups).map(|_| link)
}

fn check(broker: &Broker, image: &Image, (name, link): (&str, &Link)) -> Result<(), String> {
    let (links, cluster) = (&image.links().by_name, &link.source_cluster);
    Err(match links.get(name) {
        _ if cluster.is_empty() => "the source has no cluster id: a link needs Kafka 3.1 or later".to_owned(),
        _ if *cluster == image.cluster_id() => format!("{name}.properties leads to this cluster itself: correct its bootstrap.servers"),
        _ if image.restore().is_some() || broker.keeps_clients_out() => "wait until the restore has ended".to_owned(),
        Some(known) if known.source_cluster != *cluster => format!(
            "link {name} follows cluster {}, and {name}.properties leads to {cluster}: correct the file, or use another name",
            known.source_cluster
        ),
        None if links.len() >= LINKS_MAX => format!("a cluster has at most {LINKS_MAX} links: delete one first"),
        _ => return Ok(()),
    })
}

/// `None` if no ordinary topic has this name here.
fn adoption(
    broker: &Broker,
    image: &Image,
    link: &str,
    (name, source): topics::Named<'_>,
) -> Option<Result<Mirror, String>> {
    let (own, source) =
        (image.topic(name).filter(|it| image.mirror(it.id).is_none())?, source.as_ref().ok()?);
    let now_ms = broker.shard().wall_ms();
    let mirror = Mirror {
        stage: Stage::Adopting,
        adopted_ms: now_ms,
        ..Mirror::new(link, (own.id, name), source.id, now_ms)
    };
    let fits = own.partitions.len() <= source.leaders.len();
    Some(
        fits.then_some(mirror)
            .ok_or_else(|| "it has more partitions here than in the source".to_owned()),
    )
}

/// The groups that match, and what the operator should know before clients move.
async fn survey(
    broker: &Broker,
    source: &Source,
    (name, link): (&str, &Link),
    (described, configs): (&Described, &AllConfigs),
) -> (Vec<String>, Vec<String>) {
    let (mut warnings, mut groups) = (BTreeSet::new(), BTreeSet::new());
    for (node, failure) in
        calls::ask_all(broker, calls::PROBE, &(name, &link.source_cluster), PROBE_PATIENCE).await
    {
        let failure: Option<String> = failure.unwrap_or(Some("it does not respond".to_owned()));
        warnings.extend(failure.map(|why| format!("node {node} cannot copy: {why}")));
    }
    for listed in
        rt::join_all(described.brokers.iter().map(|id| groups::list(source, link, *id))).await
    {
        match listed {
            Ok(listed) => groups.extend(listed.into_iter().map(|group| group.name)),
            Err(why) => drop(warnings.insert(format!("some groups cannot be listed: {why}"))),
        }
    }
    if groups.is_empty() && !link.groups.is_empty() {
        warnings.insert(
            "no group matches; a filter is a regular expression, and the source hides groups that the link's user may not Describe"
                .to_owned(),
        );
    }
    if configs.is_empty() && broker.image().links().of(name).next().is_none() {
        warnings.insert(
            "no topic matches; a filter is a regular expression, and the source hides topics that the link's user may not Describe"
                .to_owned(),
        );
    }
    if broker.image().links().by_name.get(name).is_some_and(|it| it.is_paused) {
        warnings.insert(format!("the link stays paused until `link resume {name}`"));
    }
    let mut affected = BTreeMap::<String, Vec<&str>>::new();
    for (topic, configs) in configs {
        for key in configs.iter().flat_map(|it| &it.left_out) {
            affected.entry(format!("{key} is not copied")).or_default().push(topic);
        }
    }
    let unreadable = unreadable(source, configs).await;
    let denied = "the link's user may not Read the records".to_owned();
    affected.extend(
        (!unreadable.is_empty()).then(|| (denied, unreadable.iter().map(String::as_str).collect())),
    );
    warnings.extend(affected.iter().map(|(what, all)| {
        format!("{what} for {}, such as {}", counted(all.len(), "topic"), all[0])
    }));
    (groups.into_iter().collect(), warnings.into_iter().collect())
}

async fn unreadable(source: &Source, configs: &AllConfigs) -> Vec<String> {
    let topics =
        configs.keys().map(|name| MetadataRequestTopic::default().with_name(Some(text(name))));
    let request = MetadataRequest::default()
        .with_topics(Some(topics.collect()))
        .with_allow_auto_topic_creation(false);
    let response =
        source.request(None, request.with_include_topic_authorized_operations(true)).await;
    let topics = response.into_iter().flat_map(|response| response.topics);
    let denied = topics.filter(|it| {
        it.topic_authorized_operations >= 0 && it.topic_authorized_operations & READ == 0
    });
    denied.filter_map(|topic| Some(topic.name?.to_string())).collect()
}
