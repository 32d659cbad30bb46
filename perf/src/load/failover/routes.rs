//! Where the leaders are, according to the brokers that still respond. All producers share it, so that a
//! cluster in trouble is not asked by each of them.

use std::sync::Mutex;
use std::time::Duration;

use crate::connection::Connection;
use crate::load::clock::Clock;
use crate::load::leaders::Leaders;

/// A broker that accepts a connection and says nothing must not hold everybody up.
const RESPONSE_LIMIT: Duration = Duration::from_secs(1);

pub(crate) struct Routes {
    brokers: Vec<String>,
    topics: [String; 1],
    partitions: usize,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    leaders: Option<Leaders>,
    asked_ns: u64,
    /// How many requests there were: each goes to another broker.
    requests: usize,
}

impl Routes {
    pub(crate) fn new(brokers: Vec<String>, topic: &str, partitions: usize) -> Routes {
        Routes { brokers, topics: [topic.to_owned()], partitions, known: Mutex::default() }
    }

    /// The address of a partition's leader, as a broker told it after that time.
    pub(crate) fn leader(&self, partition: usize, since_ns: u64, clock: &Clock) -> Option<String> {
        let mut known = self.known.lock().expect("no holder panics");
        if known.leaders.is_none() || known.asked_ns < since_ns {
            let broker = &self.brokers[known.requests % self.brokers.len()];
            known.requests += 1;
            known.asked_ns = clock.now_ns();
            let response = Connection::open_for(broker, RESPONSE_LIMIT)
                .and_then(|mut open| Leaders::ask(&mut open, &self.topics, self.partitions));
            known.leaders = response.ok();
        }
        known.leaders.as_ref()?.address(partition).map(str::to_owned)
    }
}
