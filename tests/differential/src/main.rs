//! Sends the same scripted requests to Apache Kafka and to this broker, and compares every field
//! of every response.
//!
//!     differential KAFKA_PORT PORT [SECTION…]
//!     differential KAFKA_PORT PORT cluster
//!
//! Both brokers must be fresh, on this host, with node id 1 (`run.sh` beside this crate starts
//! them). For `cluster`, each is the first of three nodes, and the ports of the others are 2 and 4 higher. Differences that `ACCEPTED.md` allows are counted, all others printed; a row of that table
//! which a whole run did not need is printed too. Exit status 0 when there is neither.

// Scripts are tables of cases; a case is a tuple that is read where it stands.
#![allow(clippy::type_complexity)]

mod accepted;
mod batch;
mod cases;
mod cluster;
mod message;
mod normal;
mod pair;
mod scripts;
mod tree;
mod wire;

use std::process::ExitCode;
use std::time::Instant;

use accepted::{Accepted, Difference};
use pair::Pair;

const ACCEPTED: &str = include_str!("../ACCEPTED.md");

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let ports: Vec<u16> = arguments.iter().take(2).filter_map(|port| port.parse().ok()).collect();
    let [kafka, here] = ports[..] else {
        eprintln!("usage: differential KAFKA_PORT PORT [SECTION…]");
        return ExitCode::FAILURE;
    };
    let mut accepted = match Accepted::read(ACCEPTED) {
        Ok(accepted) => accepted,
        Err(problem) => {
            eprintln!("ACCEPTED.md: {problem}");
            return ExitCode::FAILURE;
        }
    };
    let wanted = &arguments[2..];
    let is_cluster = wanted == [cluster::SECTION];
    let sections: Vec<&str> =
        scripts::ALL.iter().chain(scripts::SLOW).map(|(name, _)| *name).collect();
    let unknown = wanted.iter().find(|section| !sections.contains(&section.as_str()));
    if let Some(unknown) = unknown.filter(|_| !is_cluster) {
        eprintln!("there is no section {unknown}; the sections are: {}", sections.join(" "));
        return ExitCode::FAILURE;
    }
    let (mut found, mut bad) = (0, 0);
    let mut report = |name: &str, started: Instant, differences: Vec<Difference>| {
        found += differences.len();
        for difference in differences.iter().filter(|one| !accepted.excuses(one)) {
            bad += 1;
            println!("{}\n    {}", difference.step, difference.field);
            println!("        Kafka: {}\n        here:  {}", difference.kafka, difference.here);
        }
        println!("{name}: {} differences, {:.1?}", differences.len(), started.elapsed());
    };
    let steps = if is_cluster {
        let started = Instant::now();
        let mut nodes = cluster::compare([kafka, here]);
        report(
            cluster::SECTION,
            started,
            nodes.iter_mut().flat_map(Pair::take_differences).collect(),
        );
        nodes.iter().map(Pair::steps).sum()
    } else {
        let mut pair = Pair::new([kafka, here]);
        let slow = if wanted.is_empty() { &[] } else { scripts::SLOW };
        let all = scripts::ALL.iter().chain(slow);
        for (name, script) in all.filter(|it| wanted.is_empty() || wanted.contains(&it.0.into())) {
            pair.section(name);
            let started = Instant::now();
            script(&mut pair);
            report(name, started, pair.take_differences());
        }
        pair.steps()
    };
    if wanted.is_empty() || is_cluster {
        for row in accepted.unused().filter(|row| row.starts_with(cluster::SECTION) == is_cluster) {
            bad += 1;
            println!("this row of ACCEPTED.md excuses nothing: {row}");
        }
    }
    println!("{steps} steps, {found} differences, {bad} of them to be mended or explained");
    if bad == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
