//! `chronik-server repair`: brings partitions back that a stopped broker has taken offline.
//!
//! Lists what is damaged and lost, and changes nothing before that is confirmed. Holds the lock of the
//! data folder from the first look to the end. What it does is in `shards/src/repair`.

use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use bootstrap::Identity;
use clap::{ArgMatches, Command};
use rt::{Either, Shard};
use shards::metadata::NodeId;
use shards::nodes::replacement;
use shards::repair::{DamagedPartition, Loss, MendedMetadata, Progress, Remedy, RepairError, Site};
use wal::folders::Folders;
use wal::WalOptions;

use super::client::connect::on_shard;
use super::confirm;
use super::options;
use super::output::print;
use crate::failure::{Exit, Failure};
use crate::folder::DataFolder;

/// What is left to do when not even the metadata can be repaired.
pub const WITHOUT_METADATA: &str =
    "nobody knows the partitions without it: restore the data folder from a backup. If there is none, start \
     a broker with another --data-dir, create the topics, and copy the records from the old folder: the files \
     topics/TOPIC-ID/PARTITION/*/*.log are segments as Kafka has them, which `kafka-dump-log.sh \
     --print-data-log --files FILE` prints";
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

pub fn command() -> Command {
    let command = Command::new("repair")
        .about("Repair damaged partitions of a stopped broker, without the records that are lost")
        .long_about(
            "Repair damaged partitions of a stopped broker, without the records that are lost. Reads \
             all partitions, lists what is damaged and which offsets are lost, and asks before it \
             changes anything. Records that can be read keep their offsets, and consumers skip the \
             lost ones. Damaged segments are kept in the folder `damaged` of the data folder.\n\n\
             If a backup has the lost records, restore the data folder from it instead, but never that of a \
             cluster's node, whose other replicas count on what it has written.",
        );
    options::with_folder(command).arg(confirm::flag("Repair without asking"))
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let config = options::of_folder(matches)?;
    let (folder, more) = (config.data_dir, config.more_data_dirs);
    let _claims = DataFolder::claim_all(&folder, &more)?;
    let job = Job {
        folder,
        more,
        budget_bytes: config.wal_budget_bytes,
        yes: confirm::is_given(matches),
    };
    on_shard(move |shard| async move { job.run(&shard).await })
}

struct Job {
    folder: PathBuf,
    more: Vec<PathBuf>,
    /// Of the write-ahead log.
    budget_bytes: u64,
    yes: bool,
}

impl Job {
    async fn run(&self, shard: &Shard) -> Result<(), Failure> {
        let unusable = |error: &dyn std::fmt::Display| {
            Failure::new(Exit::DataFolder, format!("the data folder cannot be read: {error}"))
        };
        let data = shard.open_dir(&self.folder).await.map_err(|error| unusable(&error))?;
        super::old_folder::refuse(&data).await?;
        let identity = Identity::load(&data).await.map_err(|error| unusable(&error))?;
        let node = identity.map(|identity| NodeId(identity.node_id));
        let folders =
            Folders::find(shard, &data, &self.more).await.map_err(|error| unusable(&error))?;
        let site = match node {
            Some(node) => Site::open_in(shard, folders, node).await,
            None => Ok(None),
        };
        let (Some(node), Some(site)) = (node, site.map_err(failed)?) else {
            print("the data folder has no partitions yet\n");
            return Ok(());
        };
        let damaged = watched(shard, &site, site.survey()).await.map_err(failed)?;
        let metadata = site.damaged_metadata();
        metadata.iter().for_each(|metadata| print(&describe_metadata(metadata)));
        damaged.iter().for_each(|partition| print(&describe(partition)));
        let is_repairable =
            |partition: &&DamagedPartition| matches!(partition.remedy, Remedy::Repair(_));
        let repairable = damaged.iter().filter(is_repairable).count();
        let hopeless = damaged.len() - repairable;
        if damaged.is_empty() && metadata.is_none() {
            print("no partition needs a repair\n");
            return Ok(());
        }
        let repairable = Repairable { metadata: metadata.is_some(), partitions: repairable };
        if repairable != Repairable::default() {
            self.confirm(repairable)?;
            let options = WalOptions::for_shards(self.budget_bytes, site.shards());
            let repairing = site.repair(&damaged, options);
            let aside = watched(shard, &site, repairing).await.map_err(failed)?;
            let folders = [&self.folder].into_iter().chain(&self.more);
            let places = folders.filter_map(|folder| Some(folder.join(aside.as_ref()?)));
            print(&done(repairable, &places.filter(|place| place.is_dir()).collect::<Vec<_>>()));
        }
        match hopeless {
            0 => Ok(()),
            _ => Err(Failure::new(Exit::Failed, format!("{} cannot be repaired", count(hopeless)))
                .hint(format!(
                    "if the topics have other replicas, {}. Otherwise restore the data folder from a \
                     backup, or delete the topics",
                    replacement(node)
                ))),
        }
    }

    /// Goes on if that is asked for.
    fn confirm(&self, repairable: Repairable) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        let waiting = format!("{repairable} can be repaired, and nothing has been changed");
        let waiting = Failure::new(Exit::Failed, waiting).hint("`--yes` repairs without asking");
        confirm::ask(&format!("\nRepair {repairable} now?"), waiting)
    }
}

/// Says every few seconds how far the work is, until it is done.
async fn watched<T>(shard: &Shard, site: &Site, work: impl Future<Output = T>) -> T {
    match rt::either(work, tell_progress(shard, site)).await {
        Either::Left(done) => done,
        Either::Right(never) => match never {},
    }
}

async fn tell_progress(shard: &Shard, site: &Site) -> Infallible {
    loop {
        shard.sleep(PROGRESS_EVERY).await;
        eprintln!("{}", describe_progress(&site.progress()));
    }
}

fn describe_progress(progress: &Progress) -> String {
    let Progress { surveyed, partitions, read_bytes } = *progress;
    let read = read_bytes as f64 / (1u64 << 30) as f64;
    format!("{surveyed} of {partitions} partitions checked, {read:.1} GiB read")
}

fn failed(error: RepairError) -> Failure {
    let hint = match &error {
        RepairError::Metadata(_) => WITHOUT_METADATA,
        _ => "nothing that can be read is lost; when the cause is gone, run the repair again",
    };
    Failure::new(Exit::DataFolder, error.to_string()).hint(hint)
}

fn count(partitions: usize) -> String {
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
struct Repairable {
    metadata: bool,
    partitions: usize,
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

fn describe_metadata(damaged: &MendedMetadata) -> String {
    let loss = match damaged.are_changes_in_doubt {
        true => {
            "the last changes may be lost: topics that were created or deleted, configurations, and \
             users, ACLs and tokens; check that none has returned which was removed"
        }
        false => "no change is lost",
    };
    format!("metadata\n  damage: {}\n  {loss}\n", damaged.fault)
}

fn describe(damaged: &DamagedPartition) -> String {
    let mut text = format!("topic {} partition {}\n", damaged.topic, damaged.partition);
    for fault in &damaged.faults {
        text += &format!("  damage: {fault}\n");
    }
    match &damaged.remedy {
        Remedy::None(why) => text += &format!("  cannot be repaired: {why}\n"),
        Remedy::Repair(_) => text += &describe_loss(&damaged.loss),
    }
    text
}

fn describe_loss(loss: &Loss) -> String {
    let mut text = String::new();
    let end = loss.reserved.as_ref().map_or(loss.offsets.end, |reserved| reserved.start);
    let mut next = loss.offsets.start;
    let behind = end..end;
    for lost in loss.lost.iter().chain([&behind]) {
        if lost.start > next {
            text += &format!("  kept:   {}\n", offsets(&(next..lost.start)));
        }
        if lost.end > lost.start {
            text += &format!("  lost:   {}\n", offsets(lost));
        }
        next = lost.end;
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
