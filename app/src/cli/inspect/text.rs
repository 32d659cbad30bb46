//! The findings of `inspect` as text, printed while the directory is read.

use shards::log::{BatchReport, SegmentReport, StateReport};
use shards::metadata::Image;
use shards::offline::Metadata;
use wal::layout::hyphens;

use super::{Finding, Node, Replica, View};
use crate::cli::output::{list, print, Table};

/// Each write to a terminal draws the progress bar again, so the lines of details are collected up to this size.
const PENDING_MAX_BYTES: usize = 32 << 10;

#[derive(Default)]
pub(crate) struct Text {
    pending: String,
}

impl View for Text {
    fn add(&mut self, finding: Finding<'_>) {
        let is_detail = matches!(finding, Finding::WalLine(_) | Finding::Batch(_));
        self.pending += &describe(finding);
        if !is_detail || self.pending.len() >= PENDING_MAX_BYTES {
            print(&std::mem::take(&mut self.pending));
        }
    }

    fn end(&mut self, _is_complete: bool) {
        print(&self.pending);
    }
}

fn describe(finding: Finding<'_>) -> String {
    let place = |Replica { topic, partition, name, .. }: &Replica| {
        format!("topic {topic} partition {partition} replica {name}")
    };
    match finding {
        Finding::Part(part) => format!("== {part}\n"),
        Finding::Nothing => "nothing yet\n".to_owned(),
        Finding::Node(node) => describe_node(node),
        Finding::Metadata(found) => describe_metadata(found),
        Finding::Wal(shard) => format!("shard {shard}\n"),
        Finding::WalLine(line) => format!("  {line}\n"),
        Finding::Directory(path) => format!("data directory {}\n", path.display()),
        Finding::SegmentBegins(replica, base) => format!("{} segment {base}\n", place(replica)),
        Finding::Kept(kept) if kept.links == 0 => String::new(),
        Finding::Kept(kept) => {
            format!(
                "kept WAL files: {} bytes, of which {} are dead\n",
                kept.file_bytes,
                kept.dead_bytes()
            )
        }
        Finding::Batch(batch) => format!("  {}\n", describe_batch(batch)),
        Finding::Segment(_, report) => describe_segment(report),
        Finding::StateFile(replica, file) => {
            format!("{} file {}\n{}", place(replica), file.name, describe_state(file))
        }
    }
}

fn describe_node(Node { layout, file, .. }: &Node<'_>) -> String {
    let layout = layout.map_or("nothing yet".to_owned(), |layout| {
        let node = hyphens(&layout.node);
        format!("node {node}, generation {}, {} shards", layout.generation, layout.shards)
    });
    format!("layout: {layout}\n{}", file.as_deref().unwrap_or("nothing yet\n"))
}

fn describe_metadata(found: &Metadata) -> String {
    let snapshot = found.snapshot.as_deref().unwrap_or("no snapshot");
    let (index, commands) = (found.index, found.commands);
    let corruption = found.corruption.as_ref().map(|corruption| format!("DAMAGE: {corruption}\n"));
    format!(
        "{snapshot}, {commands} commands of the log after it, up to index {index}\n{}{}",
        corruption.unwrap_or_default(),
        describe_image(&found.image)
    )
}

fn describe_image(image: &Image) -> String {
    let mut out = format!(
        "  version {}, cluster {}, feature level {}\n",
        image.version(),
        image.cluster_id(),
        image.feature_level()
    );
    for broker in image.brokers() {
        let places = broker
            .endpoints
            .iter()
            .map(|endpoint| format!("{}://{}:{}", endpoint.name, endpoint.host, endpoint.port));
        out += &format!("  broker {} {} at {}\n", broker.id, broker.uuid, list(places));
    }
    for (resource, configs) in image.configured() {
        for (name, value) in configs.iter() {
            out += &format!("  {resource:?}: {name} = {value}\n");
        }
    }
    let mut table = Table::new(&["TOPIC", "ID", "PARTITION", "GROUP", "REPLICAS"]);
    for topic in image.topics() {
        for (name, value) in topic.configs.iter() {
            out += &format!("  topic {}: {name} = {value}\n", topic.name);
        }
        for (number, partition) in topic.partitions.iter().enumerate() {
            table.row([
                topic.name.to_string(),
                hyphens(topic.id.0.as_bytes()),
                number.to_string(),
                partition.group.to_string(),
                list(partition.replicas.iter().map(|replica| replica.node)),
            ]);
        }
    }
    out + &table.to_string()
}

fn describe_batch(batch: &BatchReport) -> String {
    let head = &batch.head;
    let index = batch.index.map_or(String::new(), |index| format!(" index {index}"));
    let corrupt = if batch.intact { "" } else { " DAMAGED" };
    format!(
        "batch at {} offsets {} to {} epoch {}{index}, {} bytes, crc {:08x}{corrupt}",
        batch.position,
        head.base_offset,
        head.next_offset().0 - 1,
        head.epoch,
        head.length,
        head.crc,
    )
}

fn describe_segment(report: &SegmentReport) -> String {
    let mut out = format!(
        "  {} batches up to offset {}, {} of {} bytes, index of {} entries\n",
        report.batches, report.next_offset, report.end, report.file_bytes, report.index_entries
    );
    let closed = match &report.map {
        Ok(map) if map.closed.is_some() => match report.is_intact() {
            true => "closed and whole".to_owned(),
            false => "closed, and NOT whole".to_owned(),
        },
        Ok(_) => match (report.sealed, report.is_intact()) {
            (None, _) => "being written; no checkpoint names it yet".to_owned(),
            (Some(sealed), true) => format!("being written, and whole up to {sealed}"),
            (Some(sealed), false) => format!("being written, and NOT whole up to {sealed}"),
        },
        Err(reason) => format!("its map is not readable: {reason}"),
    };
    out += &format!("  {closed}\n");
    if let Some(foreign) = &report.foreign {
        out += &format!("  DAMAGE: {foreign}\n");
    }
    if report.corrupt > 0 {
        out += &format!("  DAMAGE: the checksum of {} batches is wrong\n", report.corrupt);
    }
    let is_open = matches!(&report.map, Ok(map) if map.closed.is_none());
    match &report.stop {
        // Anything may stand behind the batches.
        Some(_) if is_open && report.sealed.is_none() => {}
        Some(stop) => out += &format!("  the batches end early: {stop}\n"),
        None => {}
    }
    if let Some(fault) = &report.index_fault {
        out += &format!("  DAMAGE: index: {fault}\n");
    }
    out
}

fn describe_state(file: &StateReport) -> String {
    let producers_bytes: usize = file.chunks.producers.iter().map(|chunk| chunk.len()).sum();
    let mut out = format!(
        "  {} epochs and {producers_bytes} bytes about producers, {} of {} bytes\n",
        file.chunks.epochs.len(),
        file.end,
        file.file_bytes
    );
    if let Some(stop) = &file.stop {
        out += &format!("  it ends early, as after a crash: {stop}\n");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_image_reads_as_such() {
        assert_eq!(
            describe_image(&Image::empty()),
            "  version 0, cluster AAAAAAAAAAAAAAAAAAAAAA, feature level 0\nTOPIC  ID  PARTITION  \
             GROUP  REPLICAS\n"
        );
    }
}
