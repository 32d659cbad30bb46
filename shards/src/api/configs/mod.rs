//! APIs that show and alter configurations, one file each. The rules are in [`crate::config`].

pub(crate) mod alter_configs;
pub mod describe_configs;
pub(crate) mod incremental_alter_configs;
pub(crate) mod list_config_resources;
mod loggers;
