//! See `revocations` in `tests/decoders/logins.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| chronik_fuzz::entries::logins::revocations(bytes));
