//! The integration tests of `controller`. They are one program, because Cargo compiles and links each program
//! separately.

mod acls;
mod alter_configs;
mod apache_kafka;
mod brokers;
mod cluster;
mod create_partitions;
mod create_topics;
mod directories;
mod elect_leaders;
mod erasures;
mod puts;
mod replica_minimum;
mod support;
mod tiers;
mod tokens_and_quotas;
mod update_features;
mod views;
