//! Metrics of a shard's disk, network and processor usage.

use log::Account;
use net::ErrorCode;
use rt::disk::{Class, Disk};
use wal::Pressure;

use crate::metrics::{Kind, Labels, Samples};
use crate::shard::broker::absolute;
use crate::shard::disks::slow::directory_of;
use crate::shard::Broker;

pub(crate) fn io(broker: &Broker, samples: &mut Samples) {
    let labels = &shard_labels(broker);
    wal(broker, samples, labels);
    segments(broker, samples, labels);
    if broker.shard().id().0 == 0 {
        disks(broker, samples);
        backlogs(broker, samples);
    }
    connections(broker, samples, labels);
    requests(broker, samples);
    executor(broker, samples, labels);
}

fn wal(broker: &Broker, samples: &mut Samples, labels: &Labels) {
    let (stats, histograms) = (broker.wal().stats(), broker.wal().histograms());
    let help = "Latency of a write-ahead log (WAL) group commit, including fsync.";
    samples.latency("chronik_wal_write_seconds", help, labels, &histograms.write_us);
    let help = "Size of WAL frames (group commits), including padding.";
    samples.sizes("chronik_wal_frame_bytes", help, labels, &histograms.frame_bytes);
    let mut counter = |name, help, value| samples.counter(name, help, labels, value);
    counter("chronik_wal_frames_total", "WAL frames (group commits) written.", stats.frames);
    counter(
        "chronik_wal_empty_frames_total",
        "Empty WAL frames written to confirm earlier frames.",
        stats.empty_frames,
    );
    counter("chronik_wal_records_total", "Records written to the WAL.", stats.records);
    counter(
        "chronik_wal_bytes_total",
        "Bytes written to the WAL, including padding.",
        stats.frame_bytes,
    );
    counter(
        "chronik_wal_body_bytes_total",
        "Record payload bytes written to the WAL.",
        stats.body_bytes,
    );
    counter("chronik_wal_recycled_files_total", "WAL files recycled.", stats.recycled_files);
    let help = "Bytes copied within the WAL so that a file could be recycled.";
    counter("chronik_wal_relocated_bytes_total", help, stats.relocated_bytes);
    let mut gauge = |name, help, value: f64| samples.gauge(name, help, labels, value);
    gauge("chronik_wal_used_bytes", "WAL bytes not yet recyclable.", stats.used_bytes as f64);
    gauge("chronik_wal_file_bytes", "Total size of the WAL files.", stats.file_bytes as f64);
    let in_flight = stats.in_flight.unwrap_or_default().as_secs_f64();
    gauge(
        "chronik_wal_in_flight_seconds",
        "Age of the in-flight WAL write; 0 if there is none.",
        in_flight,
    );
    let refusing = broker.wal().pressure() == Pressure::Refusing;
    let help = "1 while the WAL is full and rejects appends, otherwise 0.";
    gauge("chronik_wal_refusing", help, f64::from(u8::from(refusing)));
}

fn segments(broker: &Broker, samples: &mut Samples, labels: &Labels) {
    let context = broker.partition_table().storage().context();
    let stats = context.stats();
    let mut counter = |name, help, value| samples.counter(name, help, labels, value);
    counter("chronik_flush_rounds_total", "Segment flush rounds.", stats.rounds);
    let help = "Bytes flushed to segment files.";
    counter("chronik_flush_bytes_total", help, stats.flushed_bytes);
    let help = "Bytes of large record batches written directly to segments, bypassing the WAL.";
    counter("chronik_staged_bytes_total", help, stats.staged_bytes);
    let help = "Segment flush rounds that encountered a full disk.";
    counter("chronik_flush_full_disk_rounds_total", help, stats.full_disk_rounds);
    let help = "Record batch bytes read from the in-memory cache.";
    counter("chronik_read_cache_bytes_total", help, stats.read_cache_bytes);
    let help = "Record batch bytes read from segment files.";
    counter("chronik_read_disk_bytes_total", help, stats.read_disk_bytes);
    let help = "Bytes that the cache has read from disk, including read-ahead.";
    counter("chronik_cache_loaded_bytes_total", help, context.cache_loaded_bytes());
    let help = "Partition reads that failed because of corrupt data on disk.";
    counter("chronik_damaged_reads_total", help, stats.corrupt_reads);
    let help = "Times that a record batch was found changed in this node's memory.";
    counter("chronik_memory_corruptions_total", help, context.corrupt_in_memory());
    let help = "Segment indexes rebuilt from segment data.";
    counter("chronik_index_rebuilds_total", help, stats.index_rebuilds);
    counter(
        "chronik_compaction_passes_total",
        "Completed log compaction passes.",
        stats.compaction_passes,
    );
    counter(
        "chronik_compaction_read_bytes_total",
        "Bytes read by log compaction.",
        stats.compaction_read_bytes,
    );
    counter(
        "chronik_compaction_written_bytes_total",
        "Bytes written by log compaction.",
        stats.compaction_written_bytes,
    );
    let mut gauge = |name, help, value: u64| samples.gauge(name, help, labels, value as f64);
    gauge("chronik_segment_files_open", "Open segment files.", stats.files_open);
    gauge(
        "chronik_cache_bytes",
        "Memory used to cache recent record batches and segment indexes.",
        stats.cache_bytes,
    );
    let help = "Current limit of the cache, divided evenly among the shards, which share it.";
    gauge("chronik_cache_limit_bytes", help, context.cache_limit_bytes());
    let help = "Record batch bytes in the WAL that are not yet flushed to segments.";
    gauge("chronik_dirty_bytes", help, stats.dirty_bytes);
    let help =
        "Size of the WAL files that are kept because segments have holes that point into them.";
    let set_aside_bytes = broker.partition_table().storage().keeper.set_aside_bytes.get();
    gauge("chronik_kept_wal_bytes", help, context.kept().file_bytes + set_aside_bytes);
    let help = "Bytes in kept WAL files that no segment needs.";
    gauge("chronik_kept_wal_dead_bytes", help, context.kept().dead_bytes() + set_aside_bytes);
    let (failed, waiting) = broker.stats().blocked_compactions();
    let help = "Partitions whose latest log compaction pass failed.";
    gauge("chronik_compaction_failed_partitions", help, failed as u64);
    let help = "Partitions whose log compaction is blocked by a lagging or unreachable replica.";
    gauge("chronik_compaction_waiting_partitions", help, waiting as u64);
}

/// A disk with several data directories has the name of one of them.
fn disks(broker: &Broker, samples: &mut Samples) {
    for disk in Disk::all(broker.shard()) {
        let directory = directory_of(broker, disk.path());
        let help = "1 while commits saturate the disk, so that WAL files are kept; otherwise 0.";
        let is_saturated = f64::from(u8::from(disk.is_saturated()));
        samples.gauge(
            "chronik_io_saturated",
            help,
            &Labels::of(&[("directory", &directory)]),
            is_saturated,
        );
        for class in Class::ALL {
            let stats = disk.stats(class);
            let name = format!("{class:?}").to_lowercase();
            let labels = &Labels::of(&[("directory", &directory), ("class", &name)]);
            let help = "Bytes read or written through the disk's scheduler, by class of work.";
            samples.counter("chronik_io_bytes_total", help, labels, stats.bytes);
            let help = "Time that operations have waited for the disk's scheduler.";
            samples.add(
                "chronik_io_wait_seconds_total",
                help,
                Kind::Counter,
                labels,
                stats.waited.as_secs_f64(),
            );
            let help =
                "How far a class of work is behind, from 0 to 1. Above 0.5, it delays producers.";
            samples.gauge("chronik_io_debt", help, labels, stats.debt);
        }
    }
}

fn backlogs(broker: &Broker, samples: &mut Samples) {
    let ledgers = broker.partition_table().storage().context().ledgers();
    for (data, ledger) in broker.directories().iter().zip(ledgers) {
        let directory = absolute(data.path());
        for (work, account) in [("compaction", Account::Compaction), ("freeing", Account::Freeing)]
        {
            let labels = &Labels::of(&[("directory", &directory), ("work", work)]);
            let help = "Bytes that compaction has yet to process, or that deleted files have yet to free, by kind of work.";
            samples.gauge("chronik_io_backlog_bytes", help, labels, ledger.balance(account) as f64);
        }
        let labels = &Labels::of(&[("directory", &directory)]);
        let help = "Bytes that are due for compaction, but wait for a transaction, a replica, the backup or a repair.";
        let bytes = ledger.balance(Account::Blocked) as f64;
        samples.gauge("chronik_compaction_blocked_bytes", help, labels, bytes);
    }
}

fn connections(broker: &Broker, samples: &mut Samples, labels: &Labels) {
    let network = broker.network();
    let counts = network.stats.snapshot();
    let mut counter = |name, help, value| samples.counter(name, help, labels, value);
    let help = "Bytes received on the Kafka port.";
    counter("chronik_network_received_bytes_total", help, counts.bytes_in);
    let help = "Bytes sent on the Kafka port.";
    counter("chronik_network_sent_bytes_total", help, counts.bytes_out);
    let help = "Client connections accepted.";
    counter("chronik_connections_accepted_total", help, counts.connections_accepted);
    let help = "Client connections migrated to this shard because it owns their partitions.";
    counter("chronik_connections_moved_total", help, counts.connections_moved);
    let help = "Client connections closed because of an invalid request.";
    counter("chronik_connections_refused_total", help, counts.connections_refused);
    let help = "Idle client connections closed after connections_max_idle_ms.";
    counter("chronik_connections_idle_closed_total", help, counts.connections_idle_closed);
    let help = "Connections closed because the client sent or received too slowly.";
    counter("chronik_connections_stalled_closed_total", help, counts.connections_stalled_closed);
    let help = "TLS handshakes attempted on a plaintext listener.";
    counter("chronik_tls_hellos_total", help, counts.tls_hellos);
    counter("chronik_tls_failures_total", "Failed client TLS handshakes.", counts.tls_failures);
    counter("chronik_login_failures_total", "Failed SASL authentications.", counts.login_failures);
    counter("chronik_denials_total", "Operations denied by ACLs.", counts.denials);
    counter("chronik_throttles_total", "Times a client exceeded a quota.", counts.throttles);
    let help = "HTTP requests on the Kafka port.";
    counter("chronik_http_requests_total", help, counts.http_requests);
    let help = "Requests that had to wait for memory (request_memory_bytes).";
    counter("chronik_request_memory_waits_total", help, counts.memory_waits);
    let mut gauge = |name, help, value: f64| samples.gauge(name, help, labels, value);
    gauge("chronik_connections", "Open client connections.", counts.connections_open as f64);
    let help = "Memory used by in-flight requests.";
    gauge("chronik_request_memory_bytes", help, network.memory.used_bytes() as f64);
    let help = "Memory limit for in-flight requests: the shard's share of request_memory_bytes.";
    gauge("chronik_request_memory_limit_bytes", help, network.memory.max_bytes() as f64);
    for (limit, count) in broker.stats().connections_over_limit() {
        let labels = Labels::of(&[("limit", limit)]);
        let help = "Client connections rejected, by the connection limit that they exceeded.";
        samples.counter("chronik_connections_over_limit_total", help, &labels, count);
    }
}

fn requests(broker: &Broker, samples: &mut Samples) {
    for api in &broker.network().stats.snapshot().apis {
        let labels = Labels::of(&[("api", &format!("{:?}", api.key))]);
        samples.counter("chronik_requests_total", "Kafka requests, by API.", &labels, api.requests);
        let help = "Kafka request latency, from arrival to response. Fetch latency includes the \
                    time spent waiting for data.";
        samples.latency("chronik_request_seconds", help, &labels, &api.latency_us);
    }
    for ((api, phase), times_us) in broker.network().phases.times_us() {
        let labels = Labels::of(&[("api", &format!("{api:?}")), ("phase", phase.name())]);
        let help =
            "Time that a sample of Produce and Fetch requests has waited for the shard, the \
                    disk, the replicas, the socket, or new records.";
        samples.latency("chronik_request_phase_seconds", help, &labels, &times_us);
    }
    for (key, code, count) in broker.stats().errors() {
        let api = net::registry::find(key).map_or_else(|| key.to_string(), |api| api.name());
        let error = ErrorCode::from_code(code)
            .map_or_else(|| code.to_string(), |code| code.name().to_owned());
        let labels = Labels::of(&[("api", &api), ("error", &error)]);
        let help = "Errors returned to clients, by API and Kafka error name. Each failed \
                    partition or other item in a response counts once.";
        samples.counter("chronik_request_errors_total", help, &labels, count);
    }
    for (cause, count) in broker.stats().refusals.by_cause() {
        let help = "Batches rejected with NOT_ENOUGH_REPLICAS, by cause.";
        let labels = Labels::of(&[("cause", cause)]);
        samples.counter("chronik_produce_refusals_total", help, &labels, count);
    }
}

fn executor(broker: &Broker, samples: &mut Samples, labels: &Labels) {
    let stats = broker.shard().stats();
    let help = "CPU time consumed by the shard's thread.";
    let seconds = stats.cpu.as_secs_f64();
    samples.add("chronik_shard_cpu_seconds_total", help, Kind::Counter, labels, seconds);
    let mut counter = |name, help, value| samples.counter(name, help, labels, value);
    counter("chronik_shard_turns_total", "Time slices run by the shard's executor.", stats.turns);
    let help = "Live tasks on the shard's executor.";
    samples.gauge("chronik_shard_tasks", help, labels, stats.live_tasks as f64);
    let help =
        "Longest time for which one task has blocked the shard in the last one to two minutes.";
    samples.gauge(
        "chronik_shard_longest_poll_seconds",
        help,
        labels,
        broker.shard().longest_poll().as_secs_f64(),
    );
}

/// The label of metrics that are counted per shard.
pub(crate) fn shard_labels(broker: &Broker) -> Labels {
    Labels::of(&[("shard", &broker.shard().id().to_string())])
}
