//! A log that fills with records for the flush slows down before it has to refuse them.

use std::time::Duration;

use chronik_wal::{Wal, WalOptions};
use rt::Shard;

use super::simulation;
use crate::common::{checkpoint, entry, finish, open_with, OPTIONS};

const LONG_BYTES: usize = 24 << 10;

/// Writes frames of one entry each. Returns the part of the time in which none was being written.
async fn idle_share(
    shard: &Shard,
    wal: &Wal,
    index: &mut u64,
    (frames, bytes): (u64, usize),
) -> f64 {
    let (begin, mut idle) = (shard.now(), Duration::ZERO);
    for _ in 0..frames {
        *index += 1;
        let (frame, appended) = (entry(wal, 1, *index, &vec![1; bytes]).unwrap(), shard.now());
        while wal.stats().in_flight.is_none() && wal.durable() < frame {
            shard.sleep(Duration::from_micros(5)).await;
        }
        idle += shard.now() - appended;
        wal.wait_durable(frame).await.unwrap();
    }
    idle.as_secs_f64() / (shard.now() - begin).as_secs_f64()
}

#[test]
fn only_long_frames_pause_and_only_while_the_flush_is_behind() {
    let (sim, node) = simulation(1, |shard| async move {
        let options = WalOptions { budget_bytes: 32 * OPTIONS.file_bytes, ..OPTIONS };
        let (wal, _) = open_with(&shard, options).await.unwrap();
        wal.discard_frames();
        let index = &mut 0;
        let with_space = idle_share(&shard, &wal, index, (40, LONG_BYTES)).await;
        idle_share(&shard, &wal, index, (60, LONG_BYTES)).await;
        let nearly_full = idle_share(&shard, &wal, index, (8, LONG_BYTES)).await;
        let short = idle_share(&shard, &wal, index, (20, 100)).await;
        wal.wait_durable(checkpoint(&wal, 1, *index).unwrap()).await.unwrap();
        let flushed = idle_share(&shard, &wal, index, (8, LONG_BYTES)).await;
        let shares = [with_space, nearly_full, short, flushed];
        assert_eq!(shares.map(|share| share > 0.4), [false, true, false, false], "{shares:?}");
    });
    finish(&sim, node);
}
