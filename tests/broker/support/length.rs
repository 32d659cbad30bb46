//! Chooses between the short variant of a test, for `cargo test`, and the long one, for the full
//! CI run. The simulations share this file.
//!
//! `CHRONIK_LONG=1` selects the long variants.

pub fn short_or_long<T>(short: T, long: T) -> T {
    match std::env::var("CHRONIK_LONG").as_deref() {
        Err(_) | Ok("" | "0") => short,
        Ok(_) => long,
    }
}
