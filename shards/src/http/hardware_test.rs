//! `POST /admin/hardware-test?seconds=N`: the nodes measure their disks, and then their network.
//!
//! Each of the two takes that long. Like every change, it needs the admin token if there is one.

use std::time::Duration;

use net::{HttpRequest, HttpResponse};

use super::{document, parameters};
use crate::metrics::hardware::{self, SECONDS_MAX};
use crate::shard::Broker;

const DEFAULT_SECONDS: u64 = 5;

pub(super) async fn run(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let seconds = match parameters::of(request).as_deref() {
        Ok([]) => Some(DEFAULT_SECONDS),
        Ok([(name, value)]) if name == "seconds" => value.parse().ok(),
        _ => None,
    };
    match seconds.filter(|seconds| (1..=SECONDS_MAX).contains(seconds)) {
        Some(seconds) => document(hardware::of_cluster(broker, Duration::from_secs(seconds)).await),
        None => HttpResponse::text(
            400,
            format!("the only parameter is seconds, from 1 to {SECONDS_MAX}\n"),
        ),
    }
}
