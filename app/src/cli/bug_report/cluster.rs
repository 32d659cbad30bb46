//! `bug-report cluster`: the reports of all nodes that respond.
//!
//! One node collects the reports of the others. A node that waits for its quorum gives only its own,
//! so the further bootstrap addresses are asked while any report is missing.

use std::time::Duration;

use super::Report;
use crate::cli::client::connect::{bootstrap, on_shard};
use crate::cli::client::http;
use crate::failure::{Exit, Failure};

/// For all addresses together.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn collect() -> Result<Report, Failure> {
    let addresses = bootstrap();
    on_shard(async move |shard| {
        let (mut reports, mut failures) = (Vec::<Report>::new(), Vec::new());
        let asking = async {
            for address in addresses.split(',').filter(|it| http::may_serve_http(it.trim())) {
                let asked = http::of_any(&shard, address, "POST", "/admin/report").await;
                match asked.and_then(|it| it.document()) {
                    Ok(report) => reports.push(report),
                    Err(failure) => failures.push((address, failure)),
                }
                if reports.last().is_some_and(|it| it.missing.is_empty()) {
                    break;
                }
            }
        };
        let is_late = shard.timeout(TIMEOUT, asking).await.is_err();
        if reports.is_empty() {
            let failure = failures.pop().map(|it| it.1);
            let failure =
                failure.unwrap_or_else(|| Failure::new(Exit::Failed, "no node has responded"));
            return Err(failure.detail("a node that waits for its quorum accepts only the admin token; `bug-report local` needs no running node"));
        }
        let failed = failures.iter().map(|(address, it)| format!("{address}: {}", it.message));
        let late = is_late.then(|| "Some addresses were not asked in time.".to_owned());
        Ok(merged(reports, failed.chain(late).collect()))
    })
}

fn merged(reports: Vec<Report>, missing: Vec<String>) -> Report {
    let mut all = Report { missing, ..Report::default() };
    for report in reports {
        for node in report.nodes {
            if all.nodes.iter().all(|it| it.node_id != node.node_id) {
                all.nodes.push(node);
            }
        }
        all.missing.extend(report.missing);
        all.status = all.status.or(report.status);
    }
    all.missing.sort();
    all.missing.dedup();
    all
}
