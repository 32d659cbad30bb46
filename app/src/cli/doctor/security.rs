//! The checks of `doctor` for what is still open on this node, and for its TLS files. They only warn.

use shards::config::Profile;

use super::check::{Check, Verdict};
use crate::config::Config;
use crate::secrets;

const WHAT: &str = "security";

pub(super) fn checks(config: &Config) -> Vec<Check> {
    let open = |found: &str, change: &str| Check::bad(WHAT, Verdict::Warn, found, change);
    let mut checks = Vec::from_iter(config.openings().iter().map(|it| open(&it.found, it.change)));
    checks.extend(config.lack_of_http_users().map(|it| open(&it.found, it.change)));
    if secrets::has_shared_name(config) {
        checks.push(open(secrets::SHARED_NAME, secrets::SHARED_NAME_ADVICE));
    }
    checks.extend(certificates(config));
    let initial = config.security.initial_password_file.as_deref().filter(|it| it.is_file());
    let password = initial.and_then(|path| secrets::secret(path).ok());
    if password.is_some_and(|it| !Profile::STRICT.accepts_password(it.reveal())) {
        checks.push(open(
            "initial_password_file has a short password",
            "give the user a longer one, and remove the setting once the user exists",
        ));
    }
    checks.push(match config.security.profile.http_needs_user {
        true => Check::ok(WHAT, "the profile is strict"),
        false => open(
            "the profile is not strict, so metrics can show strangers the names of topics, groups and users",
            "set security_profile = \"strict\" when nothing else is open",
        ),
    });
    checks
}

/// This reads the files, which a running node may not have reloaded yet.
fn certificates(config: &Config) -> Vec<Check> {
    const WHAT: &str = "certificates";
    let (warnings, next) = secrets::check_tls(config);
    if warnings.is_empty() {
        return Vec::from_iter(
            next.map(|it| Check::ok(WHAT, format!("{it}, and nothing earlier"))),
        );
    }
    let check = |warning: String| {
        let (found, change) = warning.rsplit_once("; ").unwrap_or((&warning, ""));
        Check::bad(WHAT, Verdict::Warn, found, change)
    };
    warnings.into_iter().map(check).collect()
}
