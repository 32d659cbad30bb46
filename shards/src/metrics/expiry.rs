//! The expiry of every certificate and revocation list that this node has loaded, by port or link.
//!
//! Collected on the shard that serves the scrape.

use std::collections::BTreeMap;

use security::tls::Expiring;

use crate::config::Options;
use crate::metrics::{Labels, Samples};
use crate::shard::expiries;

/// More than a system's bundle of public authorities has. Those that expire last are left out.
const SERIES_PER_PORT_MAX: usize = 256;

pub(super) fn gather(shard: &rt::Shard, options: &Options) -> Samples {
    let (ports, mut samples) = (options.security.tls_ports(), Samples::default());
    if let Some(seconds) = ports.iter().map(|(_, it)| it.keystore.expires_s).min() {
        let help = "Earliest expiry of this node's TLS certificates, in Unix seconds.";
        let name = "chronik_certificate_expiry_time_seconds";
        samples.gauge(name, help, &Labels::none(), seconds as f64);
    }
    for (port, expiries) in &expiries::of_node(shard, options) {
        let mut namesakes = BTreeMap::<_, usize>::new();
        for expiry in expiries.iter().take(SERIES_PER_PORT_MAX) {
            let kind = match expiry.what {
                Expiring::Certificate => "certificate",
                Expiring::Authority => "authority",
                Expiring::RevocationList => "revocation_list",
            };
            // A serial number would make a new series with each renewal.
            let count = namesakes.entry((kind, &expiry.subject)).or_default();
            let index = std::mem::replace(count, *count + 1).to_string();
            let labels = Labels::of(&[
                ("port", port),
                ("kind", kind),
                ("subject", &expiry.subject),
                ("index", &index),
            ]);
            let help = "Expiry of a loaded certificate, or the next update of a revocation list, \
                        in Unix seconds.";
            samples.gauge(
                "chronik_tls_expiry_time_seconds",
                help,
                &labels,
                expiry.expires_s as f64,
            );
        }
    }
    samples
}
