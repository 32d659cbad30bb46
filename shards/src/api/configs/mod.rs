//! APIs that show and alter configurations, one file each. The rules are in [`crate::config`].

pub mod alter_configs;
pub mod describe_configs;
pub mod incremental_alter_configs;
pub mod list_config_resources;
mod loggers;
