//! The integration tests of `server`. They are one program, because Cargo compiles and links each program separately.

mod broker;
mod broker_directories;
mod broker_power_loss;
mod clock;
mod connections;
mod group_apis;
mod groups;
mod groups_support;
mod http;
mod layers;
mod members;
mod membership;
mod old_records;
mod simulated_network;
mod support;
mod topic_apis;
