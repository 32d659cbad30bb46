//! Models of devices, on which operations compete for latency, bandwidth and parallelism.
//!
//! A disk without a model gives each operation its own random time, however many are in flight.
//! The presets are round figures for tests, not measurements of products. Pure.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use crate::Instant;

const MICROSECOND: Duration = Duration::from_micros(1);

/// How fast a device is.
#[derive(Debug, Clone, Copy)]
pub struct DeviceModel {
    /// The time of an operation without its transfer.
    pub latency: Duration,
    /// What a sync or a durable write adds. If it is not zero, the device has a volatile cache, and
    /// the flush waits for all earlier writes.
    pub flush: Duration,
    /// What the first write to a block adds, for the file system's journal. On a volume in memory, fio
    /// measures about 90 µs with XFS, and 160 µs with ext4.
    pub unwritten: Duration,
    /// Transfers share this bandwidth, one after the other.
    pub bytes_per_second: u64,
    /// Operations begin at most at this rate.
    pub iops: u64,
    /// The operations that the device works on at once.
    pub parallelism: usize,
}

impl DeviceModel {
    pub const DATACENTRE_NVME: DeviceModel = DeviceModel {
        latency: MICROSECOND.saturating_mul(25),
        flush: Duration::ZERO,
        unwritten: MICROSECOND.saturating_mul(90),
        bytes_per_second: 3_000_000_000,
        iops: 1_000_000,
        parallelism: 64,
    };
    pub const CONSUMER_NVME: DeviceModel = DeviceModel {
        latency: MICROSECOND.saturating_mul(40),
        flush: MICROSECOND.saturating_mul(950),
        unwritten: MICROSECOND.saturating_mul(100),
        bytes_per_second: 1_500_000_000,
        iops: 200_000,
        parallelism: 32,
    };
    pub const CLOUD_VOLUME: DeviceModel = DeviceModel {
        latency: MICROSECOND.saturating_mul(870),
        flush: Duration::ZERO,
        unwritten: MICROSECOND.saturating_mul(500),
        bytes_per_second: 125_000_000,
        iops: 3_000,
        parallelism: 32,
    };
    pub const VIRTUAL_DISK: DeviceModel = DeviceModel {
        latency: MICROSECOND.saturating_mul(145),
        flush: Duration::ZERO,
        unwritten: MICROSECOND.saturating_mul(130),
        bytes_per_second: 300_000_000,
        iops: 1_000_000,
        parallelism: 1,
    };
}

/// An operation, as far as its time depends on it. A sync is durable and has no bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Operation {
    pub bytes: u64,
    pub is_durable: bool,
    pub is_unwritten: bool,
}

/// A device at work. It serves operations in the order of their arrival.
#[derive(Debug)]
pub struct ModelledDevice {
    model: DeviceModel,
    /// When each of its parallel units is free.
    units: BinaryHeap<Reverse<Instant>>,
    next_start: Instant,
    transfers_end: Instant,
    /// The start and the end of the last flush.
    flush: (Instant, Instant),
}

impl ModelledDevice {
    pub fn new(model: DeviceModel) -> ModelledDevice {
        let zero = Instant::ZERO;
        let units = vec![Reverse(zero); model.parallelism].into();
        ModelledDevice { model, units, next_start: zero, transfers_end: zero, flush: (zero, zero) }
    }

    /// Begins an operation, and returns when it ends.
    pub fn submit(&mut self, now: Instant, operation: Operation) -> Instant {
        let model = &self.model;
        let Reverse(free) = self.units.pop().expect("a device has a unit");
        let start = now.max(free).max(self.next_start);
        self.next_start = start + Duration::from_nanos(1_000_000_000 / model.iops);
        let transfer =
            Duration::from_nanos(operation.bytes * 1_000_000_000 / model.bytes_per_second);
        self.transfers_end = self.transfers_end.max(start) + transfer;
        let mut end =
            self.transfers_end + model.latency + model.unwritten * operation.is_unwritten.into();
        self.units.push(Reverse(end));
        if operation.is_durable && !model.flush.is_zero() {
            // Writes share a flush that has not begun yet.
            if self.flush.0 < end {
                let start = end.max(self.flush.1);
                self.flush = (start, start + model.flush);
            }
            end = self.flush.1;
        }
        end
    }
}
