//! See `directory` in `tests/decoders/simulated.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| chronik_fuzz::entries::simulated::directory(bytes));
