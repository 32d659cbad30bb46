//! Decoders of bytes from outside, with seeded mutations of what the encoders write.
//!
//! The seeds are the corpus of `fuzz/`, in `fuzz/corpus/<decoder>/`; `UPDATE_GOLDEN=1` writes those
//! that encoders of this tree make. `CHRONIK_SEED` shifts the mutations, `CHRONIK_MUTATIONS` says
//! how many there are of each seed.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

mod corpus;
mod entries;

use std::panic::{catch_unwind, AssertUnwindSafe};
use std::path::{Path, PathBuf};

use entries::DECODERS;
use fastrand::Rng;

/// Mutations of each seed in an ordinary run: some seconds in all.
const MUTATIONS: u64 = 1500;

pub fn directory(decoder: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(decoder)
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// The seeds of a decoder, by name.
fn seeds(decoder: &str) -> Vec<(String, Vec<u8>)> {
    let entries = std::fs::read_dir(directory(decoder)).expect("a corpus for every decoder");
    let mut seeds: Vec<_> = entries
        .map(|entry| {
            let path = entry.unwrap().path();
            (path.display().to_string(), std::fs::read(&path).unwrap())
        })
        .collect();
    seeds.sort();
    seeds
}

/// One to four changes: a bit, a byte, a number that lies, a cut, an insertion, a chunk of another.
fn mutate(seed: &[u8], other: &[u8], random: &mut Rng) -> Vec<u8> {
    let mut bytes = seed.to_vec();
    for _ in 0..1 + random.usize(..4) {
        if bytes.is_empty() {
            return bytes;
        }
        let at = random.usize(..bytes.len());
        match random.usize(..6) {
            0 => bytes[at] ^= 1 << random.usize(..8),
            1 => bytes[at] = random.u8(..),
            2 => {
                let lies = [0, 1, u64::MAX, i64::MAX as u64, i32::MAX as u64, 1 << 40];
                let lie = lies[random.usize(..lies.len())];
                let width = [1, 2, 4, 8][random.usize(..4)].min(bytes.len() - at);
                let lie = match random.usize(..2) {
                    0 => lie.to_le_bytes()[..width].to_vec(),
                    _ => lie.to_be_bytes()[8 - width..].to_vec(),
                };
                bytes[at..at + width].copy_from_slice(&lie);
            }
            3 => bytes.truncate(at),
            4 => {
                let inserted: Vec<u8> = (0..random.usize(..12)).map(|_| random.u8(..)).collect();
                bytes.splice(at..at, inserted);
            }
            _ => {
                let from = random.usize(..other.len().max(1));
                let to = random.usize(from..other.len().max(1));
                bytes.splice(at..at, other[from..to].iter().copied());
            }
        }
    }
    bytes
}

/// Gives a decoder all mutations of its seeds; says where it panicked.
fn panics_of(name: &str, decoder: entries::Decoder) -> Vec<String> {
    let shift = number("CHRONIK_SEED").unwrap_or(0);
    // Parsing a schema takes milliseconds, and not microseconds.
    let usual = if name == "schema" { MUTATIONS / 15 } else { MUTATIONS };
    let mutations = number("CHRONIK_MUTATIONS").unwrap_or(usual);
    let (seeds, mut panics) = (seeds(name), Vec::new());
    assert!(!seeds.is_empty(), "no seeds for {name}");
    for (place, (path, seed)) in seeds.iter().enumerate() {
        let other = &seeds[(place + 1) % seeds.len()].1;
        decoder(seed);
        for number in 0..mutations {
            let mut random = Rng::with_seed(shift.wrapping_add(number << 16) ^ place as u64);
            let bytes = mutate(seed, other, &mut random);
            if catch_unwind(AssertUnwindSafe(|| decoder(&bytes))).is_err() {
                panics.push(format!("{name}: mutation {number} of {path}: {bytes:02x?}"));
            }
        }
    }
    panics
}

#[test]
fn mutations_are_read_or_refused() {
    let panics: Vec<String> = std::thread::scope(|scope| {
        let threads =
            DECODERS.iter().map(|(name, decoder)| scope.spawn(|| panics_of(name, *decoder)));
        let threads: Vec<_> = threads.collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("it has seeds")).collect()
    });
    assert!(panics.is_empty(), "{} panics\n{}", panics.len(), panics.join("\n"));
}

/// The stored seeds are what the encoders write: a format that has moved on would leave the fuzzers
/// outside.
#[test]
fn seeds_are_up_to_date() {
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        for (decoder, name, bytes) in [corpus::seeds(), corpus::compressed()].concat() {
            std::fs::create_dir_all(directory(decoder)).unwrap();
            std::fs::write(directory(decoder).join(name), bytes).unwrap();
        }
    }
    for (decoder, name, bytes) in corpus::seeds() {
        let path = directory(decoder).join(name);
        let stored = std::fs::read(&path).unwrap_or_default();
        assert!(stored == bytes, "{} is out of date: run with UPDATE_GOLDEN=1", path.display());
    }
}
