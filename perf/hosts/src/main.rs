//! Predicts what hosts with many cores and several NVMe disks carry. `perf/README.md` has the method.

mod load;
mod real;
mod simulated;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{arg, value_parser, ArgMatches, Command};
use load::Load;
use rt::sim::DeviceModel;
use simulated::Host;

#[global_allocator]
static ALLOCATOR: rt::Allocator = rt::Allocator;

const MIB: f64 = (1 << 20) as f64;
/// Of `simulate`. It is at least the size of all WALs.
const PERIOD_BYTES: u64 = 2 << 30;
/// The requests of the production workload, with batches of 1 KB and of 16 KB.
const SMALL: Load =
    Load { producers: 4, partitions: 320, batches: 32, records: 4, requests_per_second: 0 };
const LARGE: Load = Load { batches: 4, records: 60, ..SMALL };
const SINGLE: Load = Load { producers: 16, partitions: 16, batches: 1, records: 1, ..SMALL };
/// The loads of `check`, and the number of batches in a period.
const CHECKS: [(&str, Load, u64); 6] = [
    ("1 KB batches", SMALL, 400_000),
    ("1 KB batches at 60 MiB/s", Load { requests_per_second: 1920, ..SMALL }, 150_000),
    ("16 KB batches", Load { partitions: 48, ..LARGE }, 60_000),
    (
        "16 KB batches at 60 MiB/s",
        Load { partitions: 48, requests_per_second: 1000, ..LARGE },
        10_000,
    ),
    ("single records", SINGLE, 400_000),
    ("single records, 4,000 a second", Load { requests_per_second: 4000, ..SINGLE }, 10_000),
];

fn command() -> Command {
    let list = |flag: clap::Arg, default: &'static str| {
        flag.value_delimiter(',')
            .default_value(default)
            .value_parser(value_parser!(u16).range(1..=1024))
    };
    let scale = arg!(--scale <FACTOR> "Multiplies the amount of work").default_value("1");
    let scale = scale.value_parser(value_parser!(f64));
    let simulate =
        Command::new("simulate").about("Prints the throughput of each combination").args([
            list(arg!(--shards <LIST>), "8,32,64"),
            list(arg!(--disks <LIST>), "1,4"),
            list(arg!(--kilobytes <LIST> "Of a batch: 1 or 16"), "1,16"),
            list(arg!(--partitions <LIST>), "320"),
            list(arg!(--"partitions-per-shard" <LIST>), "1"),
            list(arg!(--producers <LIST> "Default: four for each shard"), "1").default_value(None),
            scale.clone(),
        ]);
    let check = Command::new("check").about("Compares the model with the real binary").args([
        arg!(<BINARY>).value_parser(value_parser!(PathBuf)),
        arg!(<DIRECTORY> "For its data; should be on a fast volume")
            .value_parser(value_parser!(PathBuf)),
        scale,
    ]);
    Command::new("hosts").subcommand_required(true).subcommands([simulate, check])
}

fn main() -> ExitCode {
    match command().get_matches().subcommand() {
        Some(("check", flags)) => {
            if let Err(error) = check(flags) {
                eprintln!("error: {error}");
                return ExitCode::FAILURE;
            }
        }
        Some((_, flags)) => simulate(flags),
        None => unreachable!("clap demands one"),
    }
    ExitCode::SUCCESS
}

fn scaled(flags: &ArgMatches, amount: u64) -> u64 {
    ((amount as f64 * flags.get_one::<f64>("scale").expect("it has a default")) as u64).max(1)
}

fn simulate(flags: &ArgMatches) {
    // 0 stands for a flag without a value.
    let values = |name| flags.get_many::<u16>(name).map_or(vec![0], |it| it.copied().collect());
    let names = ["kilobytes", "partitions", "producers", "shards", "disks", "partitions-per-shard"];
    let combinations = names.iter().fold(vec![Vec::new()], |all, name| {
        let extend =
            |start: Vec<u16>| values(name).into_iter().map(move |it| [&start[..], &[it]].concat());
        all.into_iter().flat_map(extend).collect()
    });
    println!(
        "| {} | MiB/s | cores | disks | written/byte | µs/batch | frames/request |",
        names.join(" | ")
    );
    for combination in combinations {
        let [kilobytes, partitions, producers, shards, disks, packed] = combination[..] else {
            unreachable!("there is a value for each name")
        };
        let shape = if kilobytes == 1 { SMALL } else { LARGE };
        let load = Load {
            producers: if producers == 0 { 4 * shards } else { producers }.into(),
            partitions: partitions.into(),
            batches: shape.batches.min(partitions.into()),
            ..shape
        };
        let batch_bytes = load.batch().len() as u64;
        let bytes = scaled(flags, PERIOD_BYTES);
        let host = Host { shards, disks, partitions_per_shard: packed.into() };
        let outcome = simulated::run(host, load, bytes.div_ceil(batch_bytes));
        let (seconds, batches) = (outcome.time.as_secs_f64(), outcome.batches as f64);
        let (cpu, written) = (outcome.cpu.time.as_secs_f64(), outcome.written_bytes as f64);
        let bandwidth = DeviceModel::DATACENTRE_NVME.bytes_per_second as f64 * f64::from(disks);
        println!(
            "| {kilobytes} | {partitions} | {} | {shards} | {disks} | {packed} | {:.0} | {:.2} | {:.2} | {:.2} | {:.1} | {:.1} |",
            load.producers,
            batches * batch_bytes as f64 / MIB / seconds,
            cpu / seconds / f64::from(shards),
            written / seconds / bandwidth,
            written / batches / batch_bytes as f64,
            cpu * 1e6 / batches,
            outcome.frames as f64 * f64::from(load.batches) / batches,
        );
    }
}

fn check(flags: &ArgMatches) -> std::io::Result<()> {
    let path = |name| flags.get_one::<PathBuf>(name).expect("it is required");
    println!("| load | shards | real µs/batch | simulated | ratio | real batches/s | simulated | polls, wake-ups and KiB for each batch |");
    for (shards, (name, load, batches)) in
        [1, 2].into_iter().flat_map(|it| CHECKS.map(|check| (it, check)))
    {
        let batches = scaled(flags, batches);
        let real = real::run(path("BINARY"), path("DIRECTORY"), shards, load, batches)?;
        let model =
            simulated::run(Host { shards, disks: 1, partitions_per_shard: 8 }, load, batches);
        let real_us = real.cpu.as_secs_f64() * 1e6 / real.batches as f64;
        let model_us = model.cpu.time.as_secs_f64() * 1e6 / model.batches as f64;
        let counts = [model.cpu.polls, model.cpu.wake_ups, model.cpu.bytes >> 10];
        println!(
            "| {name} | {shards} | {real_us:.1} | {model_us:.1} | {:.2} | {:.0} | {:.0} | {:.3?} |",
            model_us / real_us,
            real.batches as f64 / real.time.as_secs_f64(),
            model.batches as f64 / model.time.as_secs_f64(),
            counts.map(|count| count as f64 / model.batches as f64),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_simulated_host_pays_for_its_batches_with_its_core_and_its_disk() {
        let load = Load { partitions: 32, ..SMALL };
        let host = Host { shards: 1, disks: 1, partitions_per_shard: 1 };
        let outcome = simulated::run(host, load, 20_000);
        let use_of_core = outcome.cpu.time.as_secs_f64() / outcome.time.as_secs_f64();
        assert!((0.3..1.01).contains(&use_of_core), "{use_of_core}");
        assert!(outcome.written_bytes >= outcome.batches * load.batch().len() as u64);
    }
}
