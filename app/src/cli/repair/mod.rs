//! `chronik-server repair`: brings partitions back that a stopped broker has taken offline.
//!
//! Lists what is corrupt and lost, and changes nothing before that is confirmed. Holds the lock of the
//! data directory from the first look to the end. What it does is in `shards/src/repair`.

mod findings;

use std::convert::Infallible;
use std::future::Future;
use std::path::PathBuf;
use std::time::Duration;

use bootstrap::Identity;
use clap::{ArgMatches, Command};
use rt::{Either, Shard};
use shards::metadata::NodeId;
use shards::repair::{Progress, RepairError, Site};
use wal::directories::Directories;
use wal::WalOptions;

use super::client::connect::on_shard;
use super::cluster::progress::{bytes, Meter};
use super::output::format_flag;
use super::{confirm, options, progress};
use crate::cli::report::Format;
use crate::directory::DataDirectory;
use crate::failure::{Exit, Failure};
use findings::{count, Findings, Repairable};

/// What is left to do when not even the metadata can be repaired.
pub(crate) const WITHOUT_METADATA: &str =
    "nobody knows the partitions without it: restore the data directory from a backup. If there is none, start \
     a broker with another --data-dir, create the topics, and copy the records from the old directory: the files \
     topics/TOPIC-ID/PARTITION/*/*.log are segments as Kafka has them, which `kafka-dump-log.sh \
     --print-data-log --files FILE` prints";
const PROGRESS_EVERY: Duration = Duration::from_millis(200);

pub(crate) fn command() -> Command {
    let command = Command::new("repair")
        .about("Repair corrupt partitions of a stopped broker by dropping unreadable records")
        .long_about(
            "Repair corrupt partitions of a stopped broker by dropping unreadable records. The \
             command scans all partitions, lists the corruption and the lost offsets, and prompts \
             for confirmation before it changes anything. Readable records keep their offsets, \
             and consumers skip the gaps. Corrupt segments are preserved in the `damaged` \
             subdirectory of the data directory.\n\nOn a single node, restore the data directory \
             from a backup instead if that has the lost records. Never do so on a cluster member: \
             the other replicas rely on the writes that it has acknowledged.",
        );
    options::with_directory(command)
        .arg(confirm::flag("Repair without confirmation"))
        .arg(format_flag())
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let config = options::of_directory(matches)?;
    let (directory, more) = (config.broker.data_dir, config.broker.more_data_dirs);
    let _claims = DataDirectory::claim_all(&directory, &more)?;
    let job = Job {
        directory,
        more,
        budget_bytes: config.broker.wal_budget_bytes,
        yes: confirm::is_given(matches),
        format: Format::of(matches),
    };
    on_shard(move |shard| async move { job.run(&shard).await })
}

struct Job {
    directory: PathBuf,
    more: Vec<PathBuf>,
    /// Of the write-ahead log.
    budget_bytes: u64,
    yes: bool,
    format: Format,
}

impl Job {
    async fn run(&self, shard: &Shard) -> Result<(), Failure> {
        let unusable = |error: &dyn std::fmt::Display| {
            Failure::new(Exit::DataDirectory, format!("the data directory cannot be read: {error}"))
        };
        let data = shard.open_dir(&self.directory).await.map_err(|error| unusable(&error))?;
        super::old_directory::refuse(&data).await?;
        let identity = Identity::load(&data).await.map_err(|error| unusable(&error))?;
        let node = identity.map(|identity| NodeId(identity.node_id));
        let directories =
            Directories::find(shard, &data, &self.more).await.map_err(|error| unusable(&error))?;
        progress::waiting("reading the write-ahead log");
        let site = match node {
            Some(node) => Site::open(shard, directories, node).await,
            None => Ok(None),
        };
        let (Some(node), Some(site)) = (node, site.map_err(failed)?) else {
            self.format
                .show("the data directory has no partitions yet\n", &Findings::default().json());
            return Ok(());
        };
        let corrupt = watched(shard, &site, Step::Inspect, site.inspect()).await.map_err(failed)?;
        let metadata = site.corrupt_metadata();
        let mut findings = Findings { metadata, partitions: &corrupt, ..Findings::default() };
        self.format.preview(&findings.corruption());
        let repairable = findings.repairable();
        let repaired = match repairable == Repairable::default() {
            true => Ok(()),
            false => self.repair(shard, &site, &mut findings).await,
        };
        self.format.show(&findings.outcome(), &findings.json());
        repaired?;
        let hopeless = corrupt.len() - repairable.partitions;
        match hopeless {
            0 => Ok(()),
            _ => Err(Failure::new(Exit::Failed, format!("{} cannot be repaired", count(hopeless)))
                .hint(format!(
                    "start node {node}: it serves its other partitions, and re-replicates these if they have intact \
                     replicas elsewhere. Otherwise restore them from a backup, and keep the damaged files until then"
                ))),
        }
    }

    /// Repairs if that is confirmed. Adds what it has done to the findings.
    async fn repair(
        &self,
        shard: &Shard,
        site: &Site,
        findings: &mut Findings<'_>,
    ) -> Result<(), Failure> {
        self.confirm(findings.repairable())?;
        let options = WalOptions::for_shards(self.budget_bytes, site.shards());
        let repairing = site.repair(findings.partitions, options);
        let repaired = watched(shard, site, Step::Repair, repairing).await.map_err(failed)?;
        let directories = [&self.directory].into_iter().chain(&self.more);
        let places =
            directories.filter_map(|directory| Some(directory.join(repaired.aside.as_ref()?)));
        findings.repaired = Some(places.filter(|place| place.is_dir()).collect());
        findings.aborted = repaired.aborted;
        Ok(())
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

#[derive(Clone, Copy)]
enum Step {
    Inspect,
    Repair,
}

/// Shows how far the work is, until it is done.
async fn watched<T>(shard: &Shard, site: &Site, step: Step, work: impl Future<Output = T>) -> T {
    match rt::either(work, show_progress(shard, site, step)).await {
        Either::Left(done) => done,
        Either::Right(never) => match never {},
    }
}

async fn show_progress(shard: &Shard, site: &Site, step: Step) -> Infallible {
    let mut meter = Meter::default();
    loop {
        let Progress { inspected, partitions, read_bytes } = site.progress();
        let read = bytes(read_bytes);
        let line = match step {
            Step::Inspect => {
                let things = format!("partitions checked, {read} read");
                progress::count(&things, inspected as u64, partitions as u64);
                format!("{inspected} of {partitions} {things}")
            }
            Step::Repair => {
                let line = format!("repairing, {read} read");
                progress::waiting(&line);
                line
            }
        };
        meter.log(&line, shard.now());
        shard.sleep(PROGRESS_EVERY).await;
    }
}

fn failed(error: RepairError) -> Failure {
    let hint = match &error {
        RepairError::Metadata(_) => WITHOUT_METADATA,
        _ => "nothing that can be read is lost; when the cause is gone, run the repair again",
    };
    Failure::new(Exit::DataDirectory, error.to_string()).hint(hint)
}
