//! What a repair has found and done, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;

use serde_json::{json, Value};
use shards::repair::{AbortedRecords, CorruptPartition, Loss, MendedMetadata, Remedy};
use wal::Owner;

#[derive(Default)]
pub(crate) struct Findings<'a> {
    pub metadata: Option<&'a MendedMetadata>,
    pub partitions: &'a [CorruptPartition],
    /// Once the repair is done: the directories that have the corrupt files.
    pub repaired: Option<Vec<PathBuf>>,
    /// By replica: the records that the repair has aborted.
    pub aborted: BTreeMap<Owner, Vec<AbortedRecords>>,
}

impl Findings<'_> {
    pub(crate) fn repairable(&self) -> Repairable {
        let partitions = self.partitions.iter().filter(|it| matches!(it.remedy, Remedy::Repair(_)));
        Repairable { metadata: self.metadata.is_some(), partitions: partitions.count() }
    }

    /// The text about what is corrupt and lost.
    pub(crate) fn corruption(&self) -> String {
        let metadata = self.metadata.map(describe_metadata);
        metadata.into_iter().chain(self.partitions.iter().map(describe)).collect()
    }

    /// The text that follows [`Findings::corruption`].
    pub(crate) fn outcome(&self) -> String {
        match &self.repaired {
            Some(places) => {
                let aborted = self.aborted().map(|(it, records)| describe_aborted(it, records));
                aborted.chain([done(self.repairable(), places)]).collect()
            }
            None if self.metadata.is_some() || !self.partitions.is_empty() => String::new(),
            None => "no partition needs a repair\n".to_owned(),
        }
    }

    pub(crate) fn json(&self) -> Value {
        let metadata = self.metadata.map(|corrupt| {
            json!({ "damage": corrupt.fault, "changes_may_be_lost": corrupt.are_changes_in_doubt })
        });
        let directories = self.repaired.iter().flatten().map(|path| path.to_string_lossy());
        let aborted = self.aborted().map(|(corrupt, records)| {
            json!({
                "topic": &*corrupt.topic,
                "partition": corrupt.partition,
                "producer_id": records.producer_id,
                "first_offset": records.offsets.start,
                "last_offset": records.offsets.end - 1,
            })
        });
        json!({
            "metadata": metadata,
            "partitions": self.partitions.iter().map(partition_json).collect::<Value>(),
            "repaired": self.repaired.is_some(),
            "damaged_files_in": directories.collect::<Value>(),
            "aborted_transactions": aborted.collect::<Value>(),
        })
    }

    fn aborted(&self) -> impl Iterator<Item = (&CorruptPartition, &AbortedRecords)> {
        self.partitions.iter().flat_map(|corrupt| {
            let all = self.aborted.get(&corrupt.owner).into_iter().flatten();
            all.map(move |records| (corrupt, records))
        })
    }
}

fn describe_aborted(corrupt: &CorruptPartition, records: &AbortedRecords) -> String {
    format!(
        "\ntopic {} partition {}: the records of producer {} at {} are aborted, because their \
         transaction's marker may be lost; it may have committed in other partitions\n",
        corrupt.topic,
        corrupt.partition,
        records.producer_id,
        offsets(&records.offsets)
    )
}

fn partition_json(corrupt: &CorruptPartition) -> Value {
    let (loss, obstacle) = match &corrupt.remedy {
        Remedy::Repair(_) => (Some(&corrupt.loss), None),
        Remedy::None(why) => (None, Some(why)),
    };
    let range = |it: &Range<i64>| json!({ "first_offset": it.start, "last_offset": it.end - 1 });
    let ranges = |wanted: Fate| {
        let of = |loss| fates(loss).into_iter().filter(move |(fate, _)| *fate == wanted);
        loss.map(|loss| of(loss).map(|(_, it)| range(&it)).collect::<Value>())
    };
    json!({
        "topic": &*corrupt.topic,
        "partition": corrupt.partition,
        "damage": corrupt.faults,
        "repairable": loss.is_some(),
        "obstacle": obstacle,
        "kept": ranges(Fate::Kept),
        "lost": ranges(Fate::Lost),
        "may_be_lost": loss.and_then(|loss| loss.reserved.as_ref()).map(range),
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Kept,
    Lost,
}

/// The offsets below the reserved ones, in order.
fn fates(loss: &Loss) -> Vec<(Fate, Range<i64>)> {
    let end = loss.reserved.as_ref().map_or(loss.offsets.end, |reserved| reserved.start);
    let (mut fates, mut next) = (Vec::new(), loss.offsets.start);
    for lost in &loss.lost {
        fates.extend([(Fate::Kept, next..lost.start), (Fate::Lost, lost.clone())]);
        next = lost.end;
    }
    fates.push((Fate::Kept, next..end));
    fates.retain(|(_, range)| !range.is_empty());
    fates
}

pub(crate) fn count(partitions: usize) -> String {
    match partitions {
        1 => "1 partition".to_owned(),
        many => format!("{many} partitions"),
    }
}

fn done(repaired: Repairable, places: &[PathBuf]) -> String {
    let mut text = format!("\nrepaired {repaired}; start the broker\n");
    for aside in places {
        text += &format!(
            "the damaged files are in {}; delete them when you no longer need them\n",
            aside.display()
        );
    }
    text
}

/// What a repair would bring back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Repairable {
    metadata: bool,
    pub partitions: usize,
}

impl fmt::Display for Repairable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.metadata, self.partitions) {
            (true, 0) => f.write_str("the metadata"),
            (true, partitions) => write!(f, "the metadata and {}", count(partitions)),
            (false, partitions) => f.write_str(&count(partitions)),
        }
    }
}

fn describe_metadata(corrupt: &MendedMetadata) -> String {
    let loss = match corrupt.are_changes_in_doubt {
        true => {
            "the last changes may be lost: topics that were created or deleted, configurations, and \
             users, ACLs and tokens; check that none has returned which was removed"
        }
        false => "no change is lost",
    };
    format!("metadata\n  damage: {}\n  {loss}\n", corrupt.fault)
}

fn describe(corrupt: &CorruptPartition) -> String {
    let mut text = format!("topic {} partition {}\n", corrupt.topic, corrupt.partition);
    for fault in &corrupt.faults {
        text += &format!("  damage: {fault}\n");
    }
    match &corrupt.remedy {
        Remedy::None(why) => text += &format!("  cannot be repaired: {why}\n"),
        Remedy::Repair(_) => text += &describe_loss(&corrupt.loss),
    }
    text
}

fn describe_loss(loss: &Loss) -> String {
    let mut text = String::new();
    for (fate, range) in fates(loss) {
        let fate = if fate == Fate::Kept { "kept" } else { "lost" };
        text += &format!("  {fate}:   {}\n", offsets(&range));
    }
    if let Some(reserved) = &loss.reserved {
        text += &format!(
            "  records from offset {} on may be lost, too; new records begin at offset {}\n",
            reserved.start, reserved.end
        );
    }
    if text.is_empty() || loss.lost.is_empty() && loss.reserved.is_none() {
        text += "  no record is lost\n";
    }
    text
}

fn offsets(range: &Range<i64>) -> String {
    match range.end - range.start {
        1 => format!("offset {}", range.start),
        records => format!("offsets {} to {} ({records})", range.start, range.end - 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_and_lost_offsets_are_listed_in_order() {
        let loss = Loss { offsets: 10..40, lost: vec![12..13, 20..30], reserved: None };
        assert_eq!(
            describe_loss(&loss),
            "  kept:   offsets 10 to 11 (2)\n  lost:   offset 12\n  kept:   offsets 13 to 19 (7)\n  \
             lost:   offsets 20 to 29 (10)\n  kept:   offsets 30 to 39 (10)\n"
        );
        let loss = Loss { offsets: 0..1005, lost: vec![], reserved: Some(5..1005) };
        assert_eq!(
            describe_loss(&loss),
            "  kept:   offsets 0 to 4 (5)\n  records from offset 5 on may be lost, too; new records \
             begin at offset 1005\n"
        );
        let loss = Loss { offsets: 0..5, ..Loss::default() };
        assert_eq!(describe_loss(&loss), "  kept:   offsets 0 to 4 (5)\n  no record is lost\n");
    }
}
