//! The findings of `inspect` as one JSON document, printed when the whole directory has been read.
//!
//! A part that was not asked for is null, and so are a node and metadata that do not exist yet.

use serde_json::{json, Value};
use shards::log::{BatchReport, SegmentReport, StateReport};
use shards::metadata::{ConfigResource, Topic};
use shards::offline::Metadata;
use wal::layout::hyphens;

use super::{Finding, Node, Replica, View};
use crate::cli::output::{note, print_json};

/// Batches, and lines about frames and records. Each takes up to a kilobyte of memory.
const DETAILS_MAX: usize = 200_000;

#[derive(Default)]
pub(crate) struct Json {
    node: Value,
    metadata: Value,
    kept: Value,
    wal: Option<Vec<Wal>>,
    segments: Option<Vec<Value>>,
    state_files: Option<Vec<Value>>,
    /// Of the segment that is being read.
    batches: Vec<Value>,
    details: usize,
}

/// The write-ahead log of a shard.
struct Wal {
    shard: u16,
    is_corrupt: bool,
    lines: Vec<String>,
}

impl View for Json {
    fn add(&mut self, finding: Finding<'_>) {
        match finding {
            Finding::Part("wal") => self.wal = Some(Vec::new()),
            Finding::Part("segments") => {
                (self.segments, self.state_files) = (Some(Vec::new()), Some(Vec::new()));
            }
            Finding::Node(found) => self.node = node(found),
            Finding::Metadata(found) => self.metadata = metadata(found),
            Finding::Wal(shard) => {
                let log = Wal { shard, is_corrupt: false, lines: Vec::new() };
                self.wal.get_or_insert_default().push(log);
            }
            Finding::Kept(kept) => {
                self.kept = json!({ "bytes": kept.file_bytes, "dead_bytes": kept.dead_bytes() });
            }
            Finding::WalLine(line) => self.add_line(line),
            Finding::Batch(found) => {
                let has_space = self.count_detail();
                self.batches.extend(has_space.then(|| batch(found)));
            }
            Finding::Segment(replica, report) => {
                let mut found = segment(report);
                found["batch_list"] = std::mem::take(&mut self.batches).into();
                self.segments.get_or_insert_default().push(placed(replica, found));
            }
            Finding::StateFile(replica, file) => {
                self.state_files.get_or_insert_default().push(placed(replica, state_file(file)));
            }
            Finding::Part(_)
            | Finding::Nothing
            | Finding::Directory(_)
            | Finding::SegmentBegins(..) => {}
        }
    }

    fn end(&mut self, is_complete: bool) {
        if !is_complete {
            return;
        }
        let omitted = self.details.saturating_sub(DETAILS_MAX);
        if omitted > 0 {
            note(&format!(
                "warning: JSON has at most {DETAILS_MAX} frames, records and batches, so {omitted} are left out; \
                 the text has all"
            ));
        }
        let log =
            |it: Wal| json!({ "shard": it.shard, "damaged": it.is_corrupt, "lines": it.lines });
        let fields = [
            ("node", self.node.take()),
            ("metadata", self.metadata.take()),
            ("wal", self.wal.take().map(|all| all.into_iter().map(log).collect::<Value>()).into()),
            ("segments", self.segments.take().into()),
            ("state_files", self.state_files.take().into()),
            ("kept_wal", self.kept.take()),
            ("omitted_details", omitted.into()),
        ];
        print_json(&fields.into_iter().collect());
    }
}

impl Json {
    /// `wal::inspect` gives only lines of text. It indents records, and writes corruption in capitals.
    fn add_line(&mut self, line: &str) {
        let is_detail = line.starts_with("frame ") || line.starts_with(' ');
        let has_space = !is_detail || self.count_detail();
        if let Some(log) = self.wal.as_mut().and_then(|all| all.last_mut()) {
            log.is_corrupt |= line.contains("DAMAGE") || line.contains("FENCED");
            log.lines.extend(has_space.then(|| line.to_owned()));
        }
    }

    /// Returns whether the document has space for it.
    fn count_detail(&mut self) -> bool {
        self.details += 1;
        self.details <= DETAILS_MAX
    }
}

fn node(Node { layout, file, identity }: &Node<'_>) -> Value {
    if layout.is_none() && file.is_none() {
        return Value::Null;
    }
    let corruption = identity.as_ref().err().map(ToString::to_string);
    let identity = identity.as_ref().ok().and_then(Option::as_ref);
    json!({
        "node_id": identity.map(|it| it.node_id),
        "node_uuid": layout.map(|it| hyphens(&it.node)),
        "cluster_uuid": identity.map(|it| it.cluster_id.to_string()),
        "founded": identity.map(|it| it.founded),
        "format_level": identity.map(|it| it.format_level),
        "generation": layout.map(|it| it.generation),
        "shards": layout.map(|it| it.shards),
        "damage": corruption,
    })
}

fn metadata(found: &Metadata) -> Value {
    let image = &found.image;
    let brokers = image.brokers().map(|broker| {
        let endpoints = broker.endpoints.iter();
        let endpoints = endpoints.map(|it| json!({ "name": it.name, "host": it.host, "port": it.port }));
        json!({ "id": broker.id.0, "uuid": broker.uuid.to_string(), "endpoints": endpoints.collect::<Value>() })
    });
    let configured = image.configured().map(|(resource, configs)| {
        let (kind, name) = match resource {
            ConfigResource::Topic(id) => ("topic", Some(hyphens(id.0.as_bytes()))),
            ConfigResource::Broker(node) => ("broker", Some(node.to_string())),
            ConfigResource::AllBrokers => ("broker", None),
            ConfigResource::Group(name) => ("group", Some(name.clone())),
            ConfigResource::ClientMetrics(name) => ("client_metrics", Some(name.clone())),
        };
        json!({ "type": kind, "name": name, "configs": **configs })
    });
    json!({
        "snapshot": found.snapshot,
        "index": found.index.0,
        "commands": found.commands,
        "damage": found.corruption.as_ref().map(ToString::to_string),
        "version": image.version(),
        "cluster_id": image.cluster_id(),
        "feature_level": image.feature_level(),
        "brokers": brokers.collect::<Value>(),
        "configured": configured.collect::<Value>(),
        "topics": image.topics().map(|it| topic(it)).collect::<Value>(),
    })
}

fn topic(topic: &Topic) -> Value {
    let partitions = topic.partitions.iter().enumerate().map(|(number, partition)| {
        let replicas: Value = partition.replicas.iter().map(|replica| replica.node.0).collect();
        json!({ "partition": number, "group": partition.group.0, "replicas": replicas })
    });
    json!({
        "name": &*topic.name,
        "id": hyphens(topic.id.0.as_bytes()),
        "configs": *topic.configs,
        "partitions": partitions.collect::<Value>(),
    })
}

/// Adds to the fields of a file where it is.
fn placed(replica: &Replica, mut file: Value) -> Value {
    file["folder"] = replica.dir.path().to_string_lossy().into();
    file["topic_id"] = replica.topic.as_str().into();
    file["partition"] = replica.partition.parse::<i32>().ok().into();
    file
}

fn segment(report: &SegmentReport) -> Value {
    let is_closed = report.map.as_ref().ok().map(|map| map.closed.is_some());
    // Anything may stand behind the batches of a segment that no checkpoint names.
    let is_judged = is_closed != Some(false) || report.sealed.is_some();
    let wrong_checksums = Some(report.corrupt).filter(|count| *count > 0);
    let corruption = [
        report.map.as_ref().err().map(|reason| format!("its map is not readable: {reason}")),
        report.foreign.as_ref().map(ToString::to_string),
        wrong_checksums.map(|count| format!("the checksum of {count} batches is wrong")),
        report.stop.as_ref().filter(|_| is_judged).map(|it| format!("the batches end early: {it}")),
        report.index_fault.as_ref().map(|fault| format!("index: {fault}")),
    ];
    json!({
        "base_offset": report.base_offset.0,
        "next_offset": report.next_offset.0,
        "batches": report.batches,
        "used_bytes": report.end.0,
        "file_bytes": report.file_bytes,
        "sealed_bytes": report.sealed.map(|position| position.0),
        "index_entries": report.index_entries,
        "closed": is_closed,
        "whole": (is_judged && is_closed.is_some()).then(|| report.is_intact()),
        "damage": corruption.into_iter().flatten().collect::<Value>(),
    })
}

fn batch(BatchReport { position, head, index, intact }: &BatchReport) -> Value {
    json!({
        "position": position.0,
        "first_offset": head.base_offset.0,
        "last_offset": head.next_offset().0 - 1,
        "epoch": head.epoch,
        "index": index.map(|index| index.0),
        "bytes": head.length,
        "crc": head.crc,
        "damaged": !intact,
    })
}

fn state_file(file: &StateReport) -> Value {
    json!({
        "name": file.name,
        "epochs": file.chunks.epochs.len(),
        "producers_bytes": file.chunks.producers.iter().map(|chunk| chunk.len()).sum::<usize>(),
        "used_bytes": file.end,
        "file_bytes": file.file_bytes,
        "ends_early": file.stop.as_ref().map(ToString::to_string),
    })
}
