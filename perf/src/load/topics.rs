//! What must be there before a load can start: topics, their leaders, offsets, producer ids.

use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{DeleteTopicsRequest, MetadataRequest};
use net::ErrorCode;
use uuid::Uuid;

use super::leaders::Leaders;
use super::options::Options;
use crate::connection::Connection;
use crate::error::{accepted, PerfError};

const CREATE_TOPICS_VERSION: i16 = 5;
const DELETE_TOPICS_VERSION: i16 = 5;
const METADATA_VERSION: i16 = 9;
const METADATA_WITH_IDS_VERSION: i16 = 12;
const LIST_OFFSETS_VERSION: i16 = 6;
const INIT_PRODUCER_ID_VERSION: i16 = 4;

/// Brokers refuse a request that creates more topics and partitions than this together.
const CREATED_MAX: usize = 10_000;

/// The longest that all partitions of a new topic may take to have leaders.
const LEADERS_LIMIT: Duration = Duration::from_secs(180);
/// How soon a broker is asked again that is not ready.
const ASK_AGAIN: Duration = Duration::from_millis(20);

/// A code that Kafka 4.1 does not know is as good as this one.
pub(crate) fn code_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Special timestamps of ListOffsets.
#[derive(Debug, Clone, Copy)]
pub(crate) enum End {
    Latest = -1,
    Earliest = -2,
}

/// Creates the topics of the load, where they are missing, and waits for their leaders.
pub(crate) fn prepare(options: &Options) -> Result<Leaders, PerfError> {
    let (names, configs) = (options.topic_names(), &options.configs);
    create(&options.broker, &names, options.partitions, options.replicas, configs)
}

/// Creates topics, where they are missing, and waits for their leaders.
pub(crate) fn create(
    broker: &str,
    names: &[String],
    partitions: usize,
    replicas: i16,
    configs: &[(String, String)],
) -> Result<Leaders, PerfError> {
    let mut connection = Connection::open(broker)?;
    let configs = Vec::from_iter(configs.iter().map(|(name, value)| (&**name, &**value)));
    let topic = |name: &String| requests::new_topic(name, partitions as i32, replicas, &configs);
    for names in names.chunks((CREATED_MAX / (partitions + 1)).max(1)) {
        let request = requests::create_topics(names.iter().map(topic), 60_000);
        for topic in connection.call(&request, CREATE_TOPICS_VERSION)?.topics {
            if code_of(topic.error_code) != ErrorCode::TopicAlreadyExists {
                accepted(format_args!("creating topic {}", topic.name.0), topic.error_code)?;
            }
        }
    }
    let leaders = wait_for_leaders(&mut connection, names, partitions)?;
    // A load that begins before the leaders have taken over would be refused, not measured.
    for (address, places) in leaders.by_address() {
        let mut connection = Connection::open(address)?;
        for led in places.chunk_by(|a, b| a / partitions == b / partitions) {
            let topic = &names[led[0] / partitions];
            let led: Vec<i32> = led.iter().map(|place| (place % partitions) as i32).collect();
            offsets_of(&mut connection, topic, &led, End::Latest)?;
        }
    }
    Ok(leaders)
}

/// Deletes all topics but the internal ones.
pub(crate) fn delete_all(broker: &str) -> Result<(), PerfError> {
    let mut connection = Connection::open(broker)?;
    let all = connection.call(&MetadataRequest::default().with_topics(None), METADATA_VERSION)?;
    let names = all.topics.into_iter().filter(|it| !it.is_internal).filter_map(|it| it.name);
    let request =
        DeleteTopicsRequest::default().with_topic_names(names.collect()).with_timeout_ms(60_000);
    for topic in connection.call(&request, DELETE_TOPICS_VERSION)?.responses {
        accepted("deleting the topics of a turn", topic.error_code)?;
    }
    Ok(())
}

fn wait_for_leaders(
    connection: &mut Connection,
    names: &[String],
    partitions: usize,
) -> Result<Leaders, PerfError> {
    let deadline = Instant::now() + LEADERS_LIMIT;
    loop {
        let leaders = Leaders::ask(connection, names, partitions)?;
        if leaders.are_complete() {
            return Ok(leaders);
        }
        if Instant::now() > deadline {
            let wanted = format!("{} topics with {partitions} led partitions", names.len());
            return Err(PerfError::Late(format!("no {wanted} within {LEADERS_LIMIT:?}")));
        }
        thread::sleep(ASK_AGAIN);
    }
}

/// The first or next offset of each partition of a topic that one broker leads.
pub(crate) fn offsets(
    connection: &mut Connection,
    topic: &str,
    partitions: usize,
    end: End,
) -> Result<Vec<i64>, PerfError> {
    let all: Vec<i32> = (0..partitions as i32).collect();
    offsets_of(connection, topic, &all, end)
}

/// The first or next offset of some partitions of a topic, in the order of the numbers. A leader that metadata names may not have
/// taken its partition over yet, as Kafka's right after a topic was created: it is asked again.
pub(crate) fn offsets_of(
    connection: &mut Connection,
    topic: &str,
    partitions: &[i32],
    end: End,
) -> Result<Vec<i64>, PerfError> {
    when_ready(|| offsets_now(connection, topic, partitions, end))
}

/// Asks again while a broker says that it will be ready in a moment.
fn when_ready<T>(mut ask: impl FnMut() -> Result<T, PerfError>) -> Result<T, PerfError> {
    let deadline = Instant::now() + LEADERS_LIMIT;
    loop {
        match ask() {
            Err(PerfError::Refused { code, .. })
                if is_on_its_way(code) && Instant::now() < deadline =>
            {
                thread::sleep(ASK_AGAIN);
            }
            result => return result,
        }
    }
}

/// Whether this is the response of a broker that will lead, or give producer ids, in a moment.
fn is_on_its_way(code: ErrorCode) -> bool {
    use ErrorCode::*;
    let leads_soon = matches!(code, LeaderNotAvailable | NotLeaderOrFollower);
    leads_soon || matches!(code, UnknownTopicOrPartition | CoordinatorLoadInProgress)
}

fn offsets_now(
    connection: &mut Connection,
    topic: &str,
    partitions: &[i32],
    end: End,
) -> Result<Vec<i64>, PerfError> {
    let request = requests::list_offsets(topic, partitions, end as i64);
    let response = connection.call(&request, LIST_OFFSETS_VERSION)?;
    let mut found = vec![0; partitions.len()];
    for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
        let what = format_args!("offsets of {topic}-{}", partition.partition_index);
        accepted(what, partition.error_code)?;
        let place = partitions.iter().position(|index| *index == partition.partition_index);
        found[place.ok_or(PerfError::Malformed("ListOffsets"))?] = partition.offset;
    }
    Ok(found)
}

/// A producer id of one's own, with its epoch.
pub(crate) fn producer_id(connection: &mut Connection) -> Result<(i64, i16), PerfError> {
    let request = requests::init_producer(None, 60_000);
    when_ready(|| {
        let response = connection.call(&request, INIT_PRODUCER_ID_VERSION)?;
        accepted("a producer id", response.error_code)?;
        Ok((response.producer_id.0, response.producer_epoch))
    })
}

pub(super) fn topic_id(connection: &mut Connection, topic: &str) -> Result<Uuid, PerfError> {
    let response = connection.call(&requests::metadata(&[topic]), METADATA_WITH_IDS_VERSION)?;
    Ok(response.topics.first().ok_or(PerfError::Malformed("Metadata"))?.topic_id)
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;

    use bytes::{BufMut, BytesMut};
    use kafka_protocol::messages::list_offsets_response::{
        ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
    };
    use kafka_protocol::messages::{ListOffsetsResponse, ResponseHeader};
    use kafka_protocol::protocol::{Encodable, HeaderVersion};

    use super::*;
    use crate::frames::Frames;

    /// Responds to one ListOffsets per code, then the end of the connection.
    fn respond(listener: TcpListener, codes: &[ErrorCode]) {
        let (mut stream, _) = listener.accept().expect("a client");
        let mut frames = Frames::new(stream.try_clone().expect("a second handle"));
        for code in codes {
            let frame = frames.read().expect("a request").expect("no end yet");
            // Key, version, then the correlation id.
            let id = i32::from_be_bytes(frame[4..8].try_into().expect("four bytes"));
            let partition = ListOffsetsPartitionResponse::default()
                .with_error_code(code.code())
                .with_offset(if *code == ErrorCode::None { 7 } else { -1 });
            let topic = ListOffsetsTopicResponse::default()
                .with_name(requests::text("t"))
                .with_partitions(vec![partition]);
            let version = ListOffsetsResponse::header_version(LIST_OFFSETS_VERSION);
            let mut body = BytesMut::new();
            let header = ResponseHeader::default().with_correlation_id(id);
            header.encode(&mut body, version).expect("a header");
            let response = ListOffsetsResponse::default().with_topics(vec![topic]);
            response.encode(&mut body, LIST_OFFSETS_VERSION).expect("an answer");
            let mut out = BytesMut::new();
            out.put_u32(body.len() as u32);
            out.extend_from_slice(&body);
            stream.write_all(&out).expect("a client that reads");
        }
    }

    fn offsets_after(codes: &'static [ErrorCode]) -> Result<Vec<i64>, PerfError> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        let broker = thread::spawn(move || respond(listener, codes));
        let mut connection = Connection::open(&address).expect("a connection");
        let found = offsets(&mut connection, "t", 1, End::Latest);
        broker.join().expect("the broker does not panic");
        found
    }

    #[test]
    fn a_leader_that_is_on_its_way_is_asked_again() {
        use ErrorCode::{NotLeaderOrFollower, UnknownTopicOrPartition};
        let found = offsets_after(&[NotLeaderOrFollower, UnknownTopicOrPartition, ErrorCode::None]);
        assert_eq!(found.expect("an answer"), [7]);
    }

    #[test]
    fn any_other_refusal_ends_it() {
        let code = ErrorCode::TopicAuthorizationFailed;
        let refused = offsets_after(&[ErrorCode::TopicAuthorizationFailed]);
        assert!(matches!(refused, Err(PerfError::Refused { code: is, .. }) if is == code));
    }
}
