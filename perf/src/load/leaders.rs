//! Who leads the partitions of a load, as one broker tells it.
//!
//! Partitions are numbered in a row over all topics: number `topic * partitions + partition`.

use std::collections::BTreeMap;

use crate::connection::Connection;
use crate::error::PerfError;

const METADATA_VERSION: i16 = 9;

/// What a broker says of some topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Leaders {
    /// The addresses of all brokers that it knows, by node id.
    pub brokers: BTreeMap<i32, String>,
    /// By the number of the partition.
    partitions: Vec<Partition>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Partition {
    /// None while there is no leader.
    leader: Option<i32>,
    in_sync: Vec<i32>,
    all_in_sync: bool,
}

impl Leaders {
    /// Asks for topics with so many partitions each.
    pub(crate) fn ask(
        connection: &mut Connection,
        topics: &[String],
        partitions: usize,
    ) -> Result<Leaders, PerfError> {
        let request = requests::metadata(topics).with_allow_auto_topic_creation(false);
        let response = connection.call(&request, METADATA_VERSION)?;
        let address = |host: &str, port: i32| format!("{host}:{port}");
        let brokers =
            response.brokers.iter().map(|it| (it.node_id.0, address(&it.host, it.port))).collect();
        let unknown = Partition { leader: None, in_sync: Vec::new(), all_in_sync: false };
        let mut found = vec![unknown; topics.len() * partitions];
        for topic in &response.topics {
            let name = topic.name.as_ref().map(|name| name.0.as_str());
            let nth = topics.iter().position(|asked| Some(asked.as_str()) == name);
            let nth = nth.ok_or(PerfError::Malformed("Metadata"))?;
            for partition in &topic.partitions {
                let index = partition.partition_index as usize;
                if index >= partitions {
                    let topic = &topics[nth];
                    return Err(PerfError::Unfit(format!(
                        "topic {topic} has more than {partitions} partitions: use another one"
                    )));
                }
                let leader = partition.leader_id.0;
                found[nth * partitions + index] = Partition {
                    leader: (partition.error_code == 0 && leader >= 0).then_some(leader),
                    in_sync: partition.isr_nodes.iter().map(|node| node.0).collect(),
                    all_in_sync: partition.isr_nodes.len() == partition.replica_nodes.len(),
                };
            }
        }
        Ok(Leaders { brokers, partitions: found })
    }

    /// Whether every partition has a leader whose address is known.
    pub(crate) fn are_complete(&self) -> bool {
        (0..self.partitions.len()).all(|number| self.address(number).is_some())
    }

    /// Whether besides all replicas are in sync.
    pub(crate) fn are_healthy(&self) -> bool {
        self.are_complete() && self.partitions.iter().all(|partition| partition.all_in_sync)
    }

    /// Whether this node leads every partition.
    pub(crate) fn are_led_by(&self, node: i32) -> bool {
        self.partitions.iter().all(|partition| partition.leader == Some(node))
    }

    /// Whether every partition has a leader, and this node is in sync in none.
    pub(crate) fn all_lack(&self, node: i32) -> bool {
        self.are_complete() && self.partitions.iter().all(|it| !it.in_sync.contains(&node))
    }

    /// Where the leader of a partition is.
    pub(crate) fn address(&self, number: usize) -> Option<&str> {
        let leader = self.partitions.get(number)?.leader?;
        self.brokers.get(&leader).map(String::as_str)
    }

    /// Every leader with the partitions that it leads.
    pub(crate) fn by_address(&self) -> Vec<(&str, Vec<usize>)> {
        let mut found: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        for (number, partition) in self.partitions.iter().enumerate() {
            if let Some(leader) = partition.leader {
                found.entry(leader).or_default().push(number);
            }
        }
        let address = |(leader, led)| Some((self.brokers.get(&leader)?.as_str(), led));
        found.into_iter().filter_map(address).collect()
    }

    /// The node that leads most partitions.
    pub(crate) fn busiest(&self) -> Option<i32> {
        let leads =
            |node: &i32| self.partitions.iter().filter(|it| it.leader == Some(*node)).count();
        self.brokers.keys().copied().max_by_key(leads)
    }
}
