//! Describes and changes settings and client quotas.

mod alter_configs;
mod client_quotas;
mod dead_letters;
mod describe_configs;
mod incremental_alter_configs;
mod list_config_resources;
