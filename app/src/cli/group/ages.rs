//! The lag in seconds for `group describe`: the age of the first record that a group has not committed.
//!
//! No Kafka API returns the timestamp at an offset, so it fetches one batch of each partition that
//! lags. That also works with Apache Kafka, and needs the permission Read. What cannot be read in
//! time stays unknown, and never fails the command.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use client::{fetch, Cluster};
use net::batch::BatchHeader;
use net::ErrorCode;
use uuid::Uuid;

use crate::cli::client::connect::Session;

/// For all partitions together.
const TIME_MAX: Duration = Duration::from_secs(5);
/// The last version that names topics.
const FETCH_VERSION: i16 = 12;

/// The offsets that a group has not committed, by topic and partition.
pub(super) type Unread = BTreeMap<String, BTreeMap<i32, Range<i64>>>;

pub(super) async fn seconds(session: &Session, unread: Unread) -> BTreeMap<(String, i32), f64> {
    let mut ages = BTreeMap::new();
    let reading = async {
        for (topic, partitions) in unread {
            let leaders = session.leaders(&topic).await.unwrap_or_default();
            for (number, offsets) in partitions {
                let Some(leader) = leaders.get(&number).copied().flatten() else { continue };
                match age_ms(session, leader, &topic, number, offsets).await {
                    Ok(ms) => _ = ages.insert((topic.clone(), number), ms as f64 / 1e3),
                    // Each denial is a line in the broker's audit log.
                    Err(Some(ErrorCode::TopicAuthorizationFailed)) => break,
                    Err(_) => {}
                }
            }
        }
    };
    let _ = session.shard().timeout(TIME_MAX, reading).await;
    ages
}

async fn age_ms(
    session: &Session,
    leader: i32,
    topic: &str,
    number: i32,
    mut offsets: Range<i64>,
) -> Result<i64, Option<ErrorCode>> {
    while !offsets.is_empty() {
        let request = fetch::request(
            [((topic, Uuid::nil()), fetch::partition(number, offsets.start, 1))],
            1,
            false,
        );
        let response = session
            .send(Some(leader), &request, FETCH_VERSION..=FETCH_VERSION, TIME_MAX)
            .await
            .map_err(|_| None)?;
        let data =
            response.responses.into_iter().flat_map(|topic| topic.partitions).next().ok_or(None)?;
        let batch = BatchHeader::parse(&data.records.unwrap_or_default())
            .map_err(|_| ErrorCode::from_code(data.error_code))?;
        match batch.effective_max_timestamp() {
            // The marker of a transaction is no record that a consumer would have to process.
            _ if batch.is_control() => offsets.start = batch.next_offset(),
            ..0 => return Err(None),
            timestamp_ms => return Ok((session.shard().wall_ms() - timestamp_ms).max(0)),
        }
    }
    Ok(0)
}
