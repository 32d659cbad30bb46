//! See `schema` in `tests/decoders/formats.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| chronik_fuzz::entries::formats::schema(bytes));
