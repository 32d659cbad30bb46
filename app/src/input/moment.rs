//! Points in time, by this machine's clock.

pub(crate) use admin::moment::NoMoment;

/// Milliseconds since 1970. A length of time counts back from now.
pub(crate) fn parse(text: &str) -> Result<i64, NoMoment> {
    admin::moment::at(text, now_ms())
}

pub(crate) fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |it| it.as_millis() as i64)
}
