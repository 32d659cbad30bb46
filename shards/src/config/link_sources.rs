//! How a node learns where the source of a link is. So no request names an address, and no secret enters `__meta`.

use client::Credentials;

/// The bootstrap servers of a source, as hosts and ports, and how to connect to them.
pub type LinkSource = (Vec<(String, u16)>, Credentials);

pub trait LinkSources: std::fmt::Debug + Send + Sync {
    /// May block. It is called for each new session, so a changed password needs no restart. The name consists of
    /// letters, digits, `-` and `_`.
    fn load(&self, link: &str) -> Result<LinkSource, String>;

    /// May block. Names the settings that have no effect.
    fn warnings(&self, _link: &str) -> Vec<String> {
        Vec::new()
    }
}
