//! What each value of `security_profile` demands. Pure.
//!
//! Other code asks for the one demand that it enforces, and never for the profile's name. So this
//! table is the whole difference between the profiles.

/// The demands of a node's security profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The value of `security_profile`.
    pub name: &'static str,
    /// The node does not start while a listener, a port or gossip is open to unauthenticated clients.
    pub refuses_openings: bool,
    /// Every HTTP route except the probes needs a user, and the probes show unauthenticated clients no names.
    pub http_needs_user: bool,
    /// Without a keystore of its own, the metrics port uses that of the admin port.
    pub metrics_share_admin_tls: bool,
    /// Without `audit_log_file`, the audit log goes to standard error.
    pub always_audits: bool,
    /// Our commands, the console and `initial_password_file` refuse a shorter password.
    pub password_min_chars: u8,
    /// The node may be a member of a strict cluster, and a cluster of only such nodes becomes one.
    pub fits_strict_cluster: bool,
}

impl Profile {
    pub const DEFAULT: Profile = Profile {
        name: "default",
        refuses_openings: false,
        http_needs_user: false,
        metrics_share_admin_tls: false,
        always_audits: false,
        password_min_chars: 0,
        fits_strict_cluster: false,
    };

    pub const STRICT: Profile = Profile {
        name: "strict",
        refuses_openings: true,
        http_needs_user: true,
        metrics_share_admin_tls: true,
        always_audits: true,
        password_min_chars: 12,
        fits_strict_cluster: true,
    };

    pub fn named(name: &str) -> Option<Profile> {
        [Profile::DEFAULT, Profile::STRICT].into_iter().find(|it| it.name == name)
    }

    pub fn accepts_password(&self, password: &str) -> bool {
        password.chars().count() >= self.password_min_chars.into()
    }
}

impl Default for Profile {
    fn default() -> Profile {
        Profile::DEFAULT
    }
}
