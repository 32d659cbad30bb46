//! Requests of the simulated clients, as short as they can be, and the partitions they are about.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{FetchRequest, FetchResponse, ProduceRequest};
use requests::text;
use rt::Shard;

use crate::connection::{self, Connection, Settings};

/// How long a client waits for a response before it gives up the connection.
const TIMEOUT: Duration = Duration::from_secs(8);
const SETTINGS: Settings =
    Settings { client_id: "simulated", response_timeout: TIMEOUT, timeout_ms: 3000 };
pub const NO_ERROR: i16 = 0;
const TOPIC_ALREADY_EXISTS: i16 = 36;
const EARLIEST: i64 = -2;

/// A partition of the simulation, by its number: of the topic `t`, which keeps everything, but for the
/// last one, which is the only partition of `d`, where records are deleted.
pub type Place = usize;
/// Partitions of `t`.
pub const KEPT: usize = 3;
pub const PLACES: usize = KEPT + 1;
/// The partition of `d`.
pub const DELETED: Place = KEPT;
/// `retention.bytes` of `d`.
pub const RETENTION_BYTES: u64 = 60_000;
/// What stands first in the topics' configurations: data is younger than this, whatever the
/// broker's clock says.
const RETENTION_MS: &str = "7200000";

/// Nothing usable came back: the connection is given up and everything tried again.
#[derive(Debug)]
pub struct Broken;

impl From<connection::Broken> for Broken {
    fn from(_: connection::Broken) -> Broken {
        Broken
    }
}

fn topic_of(place: Place) -> (&'static str, i32) {
    match place < KEPT {
        true => ("t", place as i32),
        false => ("d", 0),
    }
}

/// The place of a partition in a response.
pub fn place_of(topic: &str, partition: i32) -> Option<Place> {
    match (topic, usize::try_from(partition).ok()?) {
        ("t", partition) if partition < KEPT => Some(partition),
        ("d", 0) => Some(DELETED),
        _ => None,
    }
}

pub fn name_of(place: Place) -> String {
    let (topic, partition) = topic_of(place);
    format!("{topic}-{partition}")
}

/// Groups what is asked of places by topic, as requests want it.
fn by_topic<T>(items: impl IntoIterator<Item = (Place, T)>) -> Vec<(&'static str, Vec<(i32, T)>)> {
    let mut topics: Vec<(&str, Vec<(i32, T)>)> = Vec::new();
    for (place, item) in items {
        let (topic, partition) = topic_of(place);
        match topics.iter_mut().find(|(name, _)| *name == topic) {
            Some((_, partitions)) => partitions.push((partition, item)),
            None => topics.push((topic, vec![(partition, item)])),
        }
    }
    topics
}

/// A connection to a broker that has the topics.
pub async fn connect(shard: &Shard, address: SocketAddr) -> Connection {
    loop {
        let mut client = Connection::open(shard, address, SETTINGS).await;
        if has_topics(&mut client).await.unwrap_or(false) {
            return client;
        }
        drop(client);
        shard.sleep(Duration::from_millis(20)).await;
    }
}

async fn has_topics(client: &mut Connection) -> Result<bool, Broken> {
    if topics(client, &["t", "d"]).await?.len() == 2 {
        return Ok(true);
    }
    let kept = create_topic(client, "t", KEPT as i32, &[("segment.ms", "1500")]).await?;
    let small = [("segment.ms", "300"), ("retention.bytes", &RETENTION_BYTES.to_string())];
    let deleted = create_topic(client, "d", 1, &small).await?;
    Ok([kept, deleted].iter().all(|code| matches!(*code, NO_ERROR | TOPIC_ALREADY_EXISTS)))
}

/// Those of the named topics that exist.
pub async fn topics(client: &mut Connection, names: &[&str]) -> Result<Vec<String>, Broken> {
    let request = requests::metadata(names).with_allow_auto_topic_creation(false);
    let response = client.call(&request, 9).await?;
    let known = response.topics.iter().filter(|topic| topic.error_code == NO_ERROR);
    Ok(known.filter_map(|topic| Some(topic.name.as_ref()?.0.to_string())).collect())
}

pub async fn create_topic(
    client: &mut Connection,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<i16, Broken> {
    let configs = [&[("retention.ms", RETENTION_MS)], configs].concat();
    Ok(client.create_topic(name, partitions, &configs).await?)
}

/// One batch for each of some partitions.
pub fn produce(batches: Vec<(Place, Bytes)>) -> ProduceRequest {
    let topics = by_topic(batches).into_iter();
    let data =
        topics.flat_map(|(topic, batches)| requests::produce_each(topic, batches, 0).topic_data);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(5000).with_topic_data(data.collect())
}

/// The next response to a pipelined Produce: partition, code and base offset.
pub async fn produced(client: &mut Connection) -> Result<Vec<(Place, i16, i64)>, Broken> {
    let response = client.receive().await?;
    let mut told = Vec::new();
    for topic in &response.responses {
        for one in &topic.partition_responses {
            let place = place_of(&topic.name.0, one.index).ok_or(Broken)?;
            told.push((place, one.error_code, one.base_offset));
        }
    }
    Ok(told)
}

/// Fetches every partition from its position.
pub async fn fetch(
    client: &mut Connection,
    positions: &[(Place, i64)],
    session: (i32, i32),
    max_bytes: i32,
) -> Result<FetchResponse, Broken> {
    let topics = by_topic(positions.iter().copied()).into_iter();
    let topics =
        topics.map(|(topic, positions)| requests::fetch_topic(topic, positions, max_bytes));
    let request = FetchRequest::default()
        .with_max_wait_ms(50)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_id(session.0)
        .with_session_epoch(session.1)
        .with_topics(topics.collect());
    Ok(client.call(&request, 12).await?)
}

/// The first offset of a partition, or the error.
pub async fn log_start(client: &mut Connection, place: Place) -> Result<Result<i64, i16>, Broken> {
    let (topic, partition) = topic_of(place);
    Ok(offset_or_code(client.list_offset(topic, partition, EARLIEST).await?))
}

/// Deletes what lies before the offset; the first offset that is left, or the error.
pub async fn delete_records(
    client: &mut Connection,
    place: Place,
    offset: i64,
) -> Result<Result<i64, i16>, Broken> {
    Ok(offset_or_code(client.delete_records(topic_of(place), offset, 2).await?))
}

fn offset_or_code((code, offset): (i16, i64)) -> Result<i64, i16> {
    (code == NO_ERROR).then_some(offset).ok_or(code)
}

/// Who commits: (generation, member id), or none for a client without membership.
pub type Membership<'a> = Option<(i32, &'a str)>;

pub async fn commit(
    client: &mut Connection,
    group: &str,
    membership: Membership<'_>,
    (place, offset): (Place, i64),
) -> Result<i16, Broken> {
    let (topic, partition) = topic_of(place);
    let (generation, member) = membership.unwrap_or((-1, ""));
    let request = requests::commit(group, topic, [(partition, offset)], "")
        .with_generation_id_or_member_epoch(generation)
        .with_member_id(text(member));
    Ok(client.commit(&request).await?)
}

/// A group's offset of a partition, -1 for none, or the coordinator's error code.
pub async fn committed(
    client: &mut Connection,
    group: &str,
    place: Place,
) -> Result<Result<i64, i16>, Broken> {
    let (topic, partition) = topic_of(place);
    Ok(offset_or_code(client.committed(group, topic, partition).await?))
}
