//! Payloads outside of the log: pointer records lead to them.
//!
//! Each payload gets a new place in one file. Its bytes follow from its position and length, so that
//! it can be distinguished from every other one. Writes are torn and lost like those of the log.

use std::cell::Cell;
use std::rc::Rc;

use chronik_wal::{PayloadDurable, Pointer, Recovered, WalError};
use rt::{Dir, File, FileOptions, Semaphore, Shard};

use super::node::{End, Job};

/// The segment number in every pointer of this test.
const STAGING: u64 = 0x676e_6967_6174_5373;
const PAYLOAD_BLOCKS_MAX: u64 = 8;

pub struct Staging {
    pub shard: Shard,
    pub file: File,
    /// Allows one sync at a time. After a failed sync there must be none, because it would report
    /// lost bytes as durable.
    pub turn: Semaphore,
    pub failed: Cell<bool>,
}

pub async fn open_staging(shard: &Shard) -> std::io::Result<File> {
    let dir: Dir = shard.create_dir("/data").await?;
    let made = dir.create_file("staging", FileOptions::READ_WRITE_DIRECT).await;
    dir.sync().await?;
    match made {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            dir.open_file("staging", FileOptions::READ_WRITE_DIRECT).await
        }
        made => made,
    }
}

/// The payload for a position, which differs from all others.
fn payload(position: u64, length: usize) -> Vec<u8> {
    (0..length as u64).map(|at| (at * 13 + position / 512 * 7 + at / 256) as u8).collect()
}

/// Checks that every recovered pointer leads to its complete payload.
pub async fn follow_pointers(file: &File, job: &Job, recovered: &Recovered) -> Result<(), End> {
    for (owner, replica) in &recovered.replicas {
        for entry in &replica.entries {
            let pointer = Pointer::decode(&entry.prefix).filter(|p| p.segment == STAGING);
            if pointer.is_some() != entry.pointer {
                return Err(format!("{owner} entry {} changed its kind", entry.index).into());
            }
            let Some(Pointer { position, length, crc, .. }) = pointer else { continue };
            let found = file.read_at(position, length as usize).await.map_err(WalError::from)?;
            if crc32c::crc32c(&found) != crc || found[..] != payload(position, length as usize) {
                return Err(format!("{owner} entry {} points to nothing", entry.index).into());
            }
            job.model.borrow_mut().followed += 1;
        }
    }
    Ok(())
}

/// Reserves a position for a payload, without writing it.
pub fn place_payload(shard: &Shard, job: &Job) -> Pointer {
    let length = (1 + shard.random() % PAYLOAD_BLOCKS_MAX) * 4096;
    let mut model = job.model.borrow_mut();
    let position = model.staged_to;
    model.staged_to += length;
    let crc = crc32c::crc32c(&payload(position, length as usize));
    Pointer { segment: STAGING, position, length: length as u32, crc }
}

/// Writes a payload in the background. The receiver gets the result when it is durable.
pub fn write_payload(job: &Job, pointer: &Pointer) -> PayloadDurable {
    let staging = job.staging.borrow().clone();
    let staging = staging.expect("the file is open while records are appended");
    let (sender, receiver) = rt::oneshot();
    let (position, length) = (pointer.position, pointer.length as usize);
    let inside = Rc::clone(&staging);
    let write = async move {
        let mut buf = inside.shard.buffer(length);
        buf.extend_from_slice(&payload(position, length));
        let mut done = inside.file.write_at(buf, position).await.map(drop);
        let _turn = inside.turn.acquire(1).await;
        if done.is_ok() {
            done = match inside.failed.replace(true) {
                true => Err(std::io::Error::other("an earlier sync failed")),
                false => inside.file.sync().await,
            };
            inside.failed.set(done.is_err());
        }
        let _ = sender.send(done.map_err(Into::into));
    };
    staging.shard.spawn(write).detach();
    receiver
}
