//! Users, ACLs and quotas.
//!
//! Kafka's requests do all the work, and any node responds to them.

pub(super) mod acls;
pub(super) mod quotas;
pub(super) mod users;

use crate::error::{Error, Result};

/// The command line drops a `User:` before a name. Here a later request must find the name as it was written.
fn check_no_principal(user: &str) -> Result<()> {
    match admin::names::user_name(user)? == user {
        true => Ok(()),
        false => Err(Error::invalid("Write the name of the user without `User:`.")),
    }
}
