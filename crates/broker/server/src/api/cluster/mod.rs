//! The nodes of the cluster, their versions and features, and the metadata quorum.

pub(super) mod api_versions;
pub(super) mod metadata_quorum;

mod describe_cluster;
mod describe_quorum;
mod nodes;
mod raft_voters;
mod unregister_broker;
mod unregister_controller;
mod update_features;
