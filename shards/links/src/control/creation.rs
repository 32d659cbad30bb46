//! Creates a link or replaces its filters, after a look at the source that a dry run shows too.

use std::collections::BTreeMap;

use net::text::counted;
use shards::metadata::{Image, Link, LinkStep, Mirror, Stage, LINKED_PRODUCER_IDS};
use shards::Broker;

use super::preflight::Preflight;
use super::{acls, submit, topics, Selection};
use crate::documents::{Plan, Skipped};
use crate::http::{LinkRequest, Refusal};
use crate::notes;
use crate::source::Source;

const LINKS_MAX: usize = 16;
const EXPRESSION_MAX_BYTES: usize = 4096;
const RATE_MIN: u64 = 1024;
/// With this many blocks, producer ids stay exact in JavaScript.
const PRODUCER_ID_BLOCKS: u64 = 1 << 12;

pub(super) async fn create(broker: &Broker, request: &LinkRequest) -> Result<Plan, Refusal> {
    let (name, adopts, is_dry) =
        (request.name()?, request.flag("adopt")?, request.flag("dry_run")?);
    let (mut link, image, never) =
        (wanted(request).map_err(|why| (400, why))?, broker.image(), |why| (409, why));
    if adopts && request.text("topics").is_none() {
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
    let topics = new.iter().map(|it| it.0.to_owned()).filter(|it| !skipped.contains_key(it));
    let syncs_acls = request.flag("sync_acls")?;
    let mut plan = Plan {
        topics: topics.collect(),
        skipped: skipped.into_iter().map(|(topic, reason)| Skipped { topic, reason }).collect(),
        source_cluster_id: described.cluster_id.clone(),
        adopted: adopted.iter().map(|mirror| mirror.name.to_string()).collect(),
        syncs_acls,
        ..Plan::default()
    };
    let preflight = Preflight { broker, source: &source, name, link: &link, described: &described };
    plan.warnings.extend(check_acls(&preflight, syncs_acls).await.map_err(never)?);
    if syncs_acls && broker.options().security.allows_without_acl {
        let warning = "everyone may use a mirror without ACLs here: unless the source has \
                       allow.everyone.if.no.acl.found too, switch it off";
        plan.warnings.push(warning.to_owned());
    }
    preflight.complete(&mut plan, &configs).await;
    if !is_dry {
        store(broker, (name, link), &adopted, syncs_acls).await.map_err(|why| (503, why))?;
    }
    Ok(plan)
}

async fn store(
    broker: &Broker,
    (name, link): (&str, Link),
    adopted: &[Mirror],
    syncs_acls: bool,
) -> Result<(), String> {
    notes::prune(broker).await?;
    let note = notes::syncs_acls(name);
    notes::store(broker, vec![if syncs_acls { note.set(true) } else { note.removal() }]).await?;
    let first_producer_id =
        (1 + broker.shard().random() % PRODUCER_ID_BLOCKS) as i64 * LINKED_PRODUCER_IDS;
    submit(broker, LinkStep::Put { name: name.to_owned(), link, first_producer_id }).await?;
    // The deletion of another link may have pruned it.
    notes::store(broker, Vec::from_iter(syncs_acls.then(|| note.set(true)))).await?;
    for some in adopted.chunks(100) {
        submit(broker, LinkStep::Adopt(some.to_vec())).await?;
    }
    Ok(())
}

/// Returns warnings.
async fn check_acls(preflight: &Preflight<'_>, syncs: bool) -> Result<Vec<String>, String> {
    let Preflight { broker, source, name, described, .. } = *preflight;
    let image = broker.image();
    let syncing = image.links().by_name.keys().find(|it| acls::are_synced(&image, it));
    match (syncing, syncs) {
        (Some(other), true) if **other != *name => {
            Err(format!("link {other} syncs the ACLs, and only one link can"))
        }
        (_, true) if acls::has_promoted(&image, name) => {
            Err("--sync-acls ends with the first promotion: leave it out".to_owned())
        }
        (Some(own), false) if **own == *name => {
            Ok(vec!["without --sync-acls, the ACLs are no longer synced".to_owned()])
        }
        (_, false) => Ok(acls::warnings(broker, source, name).await),
        (_, true) => {
            let planned = acls::plan(broker, source, described).await;
            let planned = planned.map_err(|why| format!("--sync-acls is not possible: {why}"))?;
            let deletions = Some(planned.deletions()).filter(|count| *count > 0).map(|count| {
                format!("--sync-acls deletes {} that the source lacks", counted(count, "ACL"))
            });
            Ok(deletions.into_iter().chain(planned.wider).collect())
        }
    }
}

fn wanted(request: &LinkRequest) -> Result<Link, String> {
    let expression = |name, default| match request.text(name).unwrap_or(default) {
        long if long.len() > EXPRESSION_MAX_BYTES => {
            Err(format!("`{name}` has more than {EXPRESSION_MAX_BYTES} bytes"))
        }
        expression => Ok(expression.to_owned()),
    };
    let rate = request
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
        _ if cluster.is_empty() => "the source has no cluster id: a link needs Kafka 2.8 or later".to_owned(),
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
