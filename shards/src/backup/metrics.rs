//! Metrics of the backup and of reads from the bucket. A node without a bucket has the same ones, at 0.

use backup::Operation;

use crate::metrics::io::shard_labels;
use crate::metrics::{Labels, Samples};
use crate::shard::{Broker, META_SHARD};

pub(super) fn add(broker: &Broker, samples: &mut Samples) {
    let (bucket, labels, shard) =
        (broker.bucket(), &shard_labels(broker), broker.shard().id().to_string());
    let (store, reader) =
        bucket.map(|it| (it.store().stats(), it.reader.stats())).unwrap_or_default();
    for (at, operation) in Operation::NAMES.into_iter().enumerate() {
        let labels = &Labels::of(&[("shard", &shard), ("operation", operation)]);
        samples.counter(
            "chronik_bucket_requests_total",
            "Requests to the object store.",
            labels,
            store.requests[at],
        );
        let help = "Object store requests that failed or returned corrupt data.";
        samples.counter("chronik_bucket_errors_total", help, labels, store.errors[at]);
    }
    let mut counter = |name, help, value| samples.counter(name, help, labels, value);
    counter(
        "chronik_bucket_uploaded_bytes_total",
        "Bytes uploaded to the object store.",
        store.uploaded_bytes,
    );
    counter(
        "chronik_bucket_downloaded_bytes_total",
        "Bytes downloaded from the object store.",
        store.downloaded_bytes,
    );
    let help = "Remote segment blocks served to consumers from the tiered storage cache.";
    counter("chronik_bucket_cache_hits_total", help, reader.served_blocks);
    let help = "Remote segment blocks loaded into the tiered storage cache.";
    counter("chronik_bucket_cache_loads_total", help, reader.loaded_blocks);
    samples.gauge(
        "chronik_bucket_cache_bytes",
        "Memory used by the tiered storage cache.",
        labels,
        reader.cache_bytes as f64,
    );
    let help = "Time for which the backup has paused transaction commits.";
    let paused = bucket.map_or(0.0, |it| it.paused.get().as_secs_f64());
    samples.add(
        "chronik_backup_pause_seconds_total",
        help,
        crate::metrics::Kind::Counter,
        labels,
        paused,
    );
    if broker.shard().id() == META_SHARD {
        add_restore_points(broker, samples);
    }
}

fn add_restore_points(broker: &Broker, samples: &mut Samples) {
    let bucket = broker.bucket();
    let summary =
        bucket.and_then(|it| it.reader.catalog()).map(|it| it.summary.clone()).unwrap_or_default();
    let mut gauge = |name, help, value: f64| samples.gauge(name, help, &Labels::none(), value);
    gauge(
        "chronik_backup_enabled",
        "1 if an object store is configured for backup, otherwise 0.",
        f64::from(u8::from(bucket.is_some())),
    );
    let help = "Age of the latest consistent restore point (the current RPO), or the node's \
                uptime if there is none; 0 without an object store.";
    gauge(
        "chronik_backup_age_seconds",
        help,
        bucket.map_or(0.0, |it| it.age(broker).as_secs_f64()),
    );
    gauge(
        "chronik_backup_point",
        "Sequence number of the cluster's latest restore point.",
        summary.number as f64,
    );
    let help = "Partitions that are not fully backed up as of the latest restore point.";
    gauge("chronik_backup_behind_partitions", help, summary.behind_partitions.into());
    gauge(
        "chronik_backup_behind_bytes",
        "Approximate bytes not yet backed up as of the latest restore point.",
        summary.behind_bytes as f64,
    );
}
