//! Points in time, by this machine's clock.

pub use admin::moment::NoMoment;

/// Milliseconds since 1970. A length of time counts back from now.
pub fn parse(text: &str) -> Result<i64, NoMoment> {
    admin::moment::at(text, now_ms())
}

pub fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |it| it.as_millis() as i64)
}
