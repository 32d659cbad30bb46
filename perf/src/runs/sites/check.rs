//! The test of a cluster over three sites, with real processes: `measure check-sites`.
//!
//! Under a stream of numbered records, the site of the leaders is killed and returns. Then it is
//! isolated, misses a gap, and returns again. The test judges what happens and what operators are shown,
//! and never how fast: its limits only guard against a hang.

use std::process::Command;
use std::time::Instant;

use rustix::process::Signal;
use serde_json::Value;

use super::{others, Sites, AMS, FARTHEST_MS, FRA, LON, PARTITIONS, ROUND_TRIPS_MS};
use crate::connection::Connection;
use crate::error::PerfError;
use crate::load::failover::Stream;
use crate::load::topics::{self, End};
use crate::runs::lab::{Tools, Turn};
use crate::runs::metrics;
use crate::runs::seat::SITES;
use crate::runs::stage::Stage;
use crate::runs::subject::{Brokers, Subject};
use crate::single;

/// Gets the stream.
const NUMBERS: &str = "numbers";
/// Gets the gap.
const STORED: &str = "stored";
/// Has `leader.racks` of its own.
const IN_LON: &str = "in-lon";
/// The gap does not fit into the write-ahead log, so some of it must come from segments.
const FLAGS: &[&str] = &["--wal-budget-bytes", "64MiB"];
const GAP_RECORDS: u64 = 150 << 10;
const ADVICE: &str = "set network.round_trip_ms to";
const SOCKET_SETTINGS: [&str; 3] = ["tcp_wmem", "tcp_rmem", "tcp_slow_start_after_idle"];

/// Runs the whole test, and prints a line for each thing that holds.
pub fn run_all(tools: &Tools) -> Result<(), PerfError> {
    let (stage, since) = (&mut Stage::default(), Instant::now());
    let turn = Turn { tools, stage, subject: Subject::Chronik, scale: 1.0, commands: Vec::new() };
    let mut check = Check { sites: Sites::settled(&turn, FLAGS)?, turn, since };
    check.passed("gossip founds a cluster over three sites");
    check.leaders_are_placed()?;
    check.round_trips_are_measured()?;
    check.doctor_judges_sockets()?;
    let stream = check.sites.stream(NUMBERS, 200.0, FRA)?;
    check.a_site_is_killed(&stream)?;
    check.a_site_is_isolated(&stream)?;
    let records = stream.finish()?.records();
    check.passed(&format!("fra has all {records} acknowledged records, once and in order"));
    check.a_node_says_what_to_set()
}

struct Check<'a> {
    turn: Turn<'a>,
    sites: Sites,
    /// When the last line was printed.
    since: Instant,
}

impl Check<'_> {
    fn leaders_are_placed(&mut self) -> Result<(), PerfError> {
        let (broker, own) = (self.sites.address(AMS), ("leader.racks".into(), "lon".into()));
        topics::create(&broker, &[NUMBERS.into(), STORED.into()], PARTITIONS, 3, &[])?;
        topics::create(&broker, &[IN_LON.into()], PARTITIONS, 3, &[own])?;
        self.all_is_in_its_place()
    }

    fn round_trips_are_measured(&mut self) -> Result<(), PerfError> {
        for (a, b, round_trip_ms) in ROUND_TRIPS_MS {
            for (node, peer) in [(a, b), (b, a)] {
                let gauge = format!("chronik_peer_round_trip_seconds{{peer=\"{peer}\"}}");
                // A busy machine makes it longer. The upper bound only tells seconds from other units.
                let expected = f64::from(round_trip_ms) / 1e3..10.0;
                self.sites
                    .wait_until(&format!("node {node} has {gauge} in {expected:?}"), || {
                        Ok(expected.contains(&metrics::sum(&self.sites.address(node), &gauge)?))
                    })?;
            }
        }
        self.passed("each node exports its round trips to the others");
        Ok(())
    }

    /// The sites have large socket buffers, and the clients' namespace has Linux's defaults.
    fn doctor_judges_sockets(&mut self) -> Result<(), PerfError> {
        let in_fra = self.sites.links.namespaces()[0].as_str();
        for (namespace, expected) in [(in_fra, &[][..]), ("/proc/self/ns/net", &SOCKET_SETTINGS)] {
            let mut doctor = Command::new("nsenter");
            doctor.arg(format!("--net={namespace}")).arg(&self.turn.tools.server);
            doctor.args(["doctor", "--output", "json", "--data-dir"]).arg(&self.turn.tools.work);
            doctor.args(["--network-round-trip-ms", &FARTHEST_MS.to_string()]);
            // Other checks may fail, and with them the command.
            let output = doctor.output().map_err(PerfError::io("doctor"))?;
            let report = json(&String::from_utf8_lossy(&output.stdout))?;
            let checks = report["checks"].as_array().ok_or(PerfError::Malformed("doctor"))?;
            let warnings = checks.iter().filter(|check| check["verdict"] == "warn");
            let warnings: String = warnings.map(Value::to_string).collect();
            let named = SOCKET_SETTINGS.iter().filter(|name| warnings.contains(*name));
            if !named.eq(expected) {
                let text = format!("of the sockets, doctor must name just {expected:?}: {report}");
                return Err(PerfError::Unfit(text));
            }
        }
        self.passed("doctor warns about the default socket buffers, and not about large ones");
        Ok(())
    }

    fn a_site_is_killed(&mut self, stream: &Stream) -> Result<(), PerfError> {
        self.sites.cluster.end(FRA, Signal::KILL)?;
        stream.wait_for_all()?;
        self.passed("fra is killed, and writes go on");
        self.fra_is_missed()?;
        for node in others(FRA) {
            self.wait_for_log(node, "does not respond to gossip any more")?;
        }
        self.passed("gossip notices the loss");
        self.sites.cluster.begin_again(FRA)?;
        self.all_is_in_its_place()?;
        stream.wait_for_all()
    }

    fn a_site_is_isolated(&mut self, stream: &Stream) -> Result<(), PerfError> {
        self.sites.isolate(FRA)?;
        if single::produce(&mut Connection::open(&self.sites.address(FRA))?, STORED).is_ok() {
            return Err(self.sites.cluster.fault("a leader that is cut off acknowledged a record"));
        }
        stream.wait_for_all()?;
        self.passed("fra is cut off and acknowledges nothing, and writes go on");
        self.fra_is_missed()?;
        self.sites.fill(&mut self.turn, AMS, STORED, GAP_RECORDS)?;
        let ends = self.ends_of_stored(AMS)?;
        self.passed(&format!("fra misses {} MB", GAP_RECORDS >> 10));
        self.sites.heal(FRA)?;
        self.all_is_in_its_place()?;
        let found = self.ends_of_stored(FRA)?;
        if found != ends {
            let text = format!("{STORED} ended at {ends:?} in ams, and ends at {found:?} in fra");
            return Err(self.sites.cluster.fault(&text));
        }
        stream.wait_for_all()
    }

    fn a_node_says_what_to_set(&mut self) -> Result<(), PerfError> {
        let node = self.sites.cluster.node(LON);
        node.end(Signal::TERM)?;
        node.forget_log()?;
        node.set_flags(FLAGS);
        node.begin_again()?;
        self.wait_for_log(LON, ADVICE)?;
        self.passed("a node without network.round_trip_ms says what to set");
        Ok(())
    }

    fn all_is_in_its_place(&mut self) -> Result<(), PerfError> {
        for topic in [NUMBERS, STORED, IN_LON] {
            self.sites.cluster.wait_until_healthy(topic, PARTITIONS)?;
        }
        self.wait_for_racks([true; 3])?;
        self.passed("all replicas are in sync, and the status says that any site may be lost");
        self.wait_for_leaders(FRA)?;
        self.passed("fra leads the metadata and the topics, but for the one that prefers lon");
        Ok(())
    }

    fn fra_is_missed(&mut self) -> Result<(), PerfError> {
        self.wait_for_racks([true, false, false])?;
        self.passed("the status says that no other site may be lost");
        self.wait_for_leaders(AMS)?;
        self.passed("ams leads in the place of fra");
        Ok(())
    }

    fn wait_for_leaders(&self, preferred: i32) -> Result<(), PerfError> {
        for (topic, node) in [(NUMBERS, preferred), (STORED, preferred), (IN_LON, LON)] {
            let leads = || Ok(self.sites.shown_by(node, topic)?.are_led_by(node));
            self.sites.wait_until(&format!("node {node} leads {topic}"), leads)?;
        }
        let leads = || Ok(self.status()?["controller_id"] == preferred);
        self.sites.wait_until(&format!("node {preferred} leads the metadata"), leads)
    }

    /// Waits until the status says of each site whether the cluster would survive its loss.
    fn wait_for_racks(&self, survives: [bool; 3]) -> Result<(), PerfError> {
        self.sites.wait_until(&format!("survives_loss is {survives:?} in fra, ams, lon"), || {
            let status = self.status()?;
            let racks = status["racks"].as_array().ok_or(PerfError::Malformed("cluster status"))?;
            let is_shown = |node: usize| {
                let (name, survives) = (SITES[node - 1].rack, survives[node - 1]);
                racks.iter().any(|rack| {
                    rack["name"] == name
                        && rack["nodes"] == Value::from([node])
                        && rack["survives_loss"] == survives
                        && rack["metadata_survives"] == survives
                        && rack["partitions_at_risk"].as_u64().map(|it| it == 0) == Some(survives)
                })
            };
            match racks.len() == SITES.len() && (1..=SITES.len()).all(is_shown) {
                true => Ok(true),
                false => Err(PerfError::Unfit(format!("the status has {}", status["racks"]))),
            }
        })
    }

    fn wait_for_log(&mut self, node: i32, text: &str) -> Result<(), PerfError> {
        let log = self.sites.cluster.node(node).log_path();
        self.sites.wait_until(&format!("node {node} logs `{text}`"), || {
            Ok(std::fs::read_to_string(&log).map_err(PerfError::io("the log"))?.contains(text))
        })
    }

    /// The status as ams gives it. The command's exit code says whether the cluster is healthy.
    fn status(&self) -> Result<Value, PerfError> {
        let mut command = Command::new(&self.turn.tools.server);
        command.args(["cluster", "status", "--output", "json", "-b", &self.sites.address(AMS)]);
        let output = command.output().map_err(PerfError::io("cluster status"))?;
        json(&String::from_utf8_lossy(&output.stdout))
    }

    fn ends_of_stored(&self, leader: i32) -> Result<Vec<i64>, PerfError> {
        let mut connection = Connection::open(&self.sites.address(leader))?;
        topics::offsets(&mut connection, STORED, PARTITIONS, End::Latest)
    }

    fn passed(&mut self, what: &str) {
        println!("ok    {what}: after {:.1} s", self.since.elapsed().as_secs_f64());
        self.since = Instant::now();
    }
}

fn json(text: &str) -> Result<Value, PerfError> {
    serde_json::from_str(text).map_err(|error| PerfError::Codec(format!("{error} in `{text}`")))
}
