//! The metadata of the cluster, and how Kafka's metadata records change it.
//!
//! An [`Image`] is the result of all records in the metadata log. It consists of persistent trees, so that a new image
//! only needs memory for its differences from the previous one. [`Loader`] applies records, handles metadata
//! transactions, and returns the changes as a [`Delta`]. This crate does no I/O and does not use the clock.

#![warn(clippy::missing_errors_doc)]

pub mod growth;

mod chunked_set;
mod cluster;
mod configs;
mod delta;
mod directory_id;
mod erasures;
mod error;
mod features;
mod image;
mod indexes;
mod loader;
mod security;
mod snapshot;
mod supported;
mod tiers;
mod topics;
mod visits;
mod zones;

pub use cluster::Cluster;
pub use configs::{ConfigResource, Configs, OwnSettings, ResourceType};
pub use delta::Delta;
pub use directory_id::DirectoryId;
pub use erasures::{Erasure, Erasures};
pub use error::ApplyError;
pub use features::{ELIGIBLE_LEADER_REPLICAS, Features, METADATA_VERSION, MetadataVersion};
pub use image::{Image, ProducerIds};
pub use indexes::Index;
pub use loader::Loader;
pub use security::{ClientQuotas, QuotaEntity, ScramId, Security, TokenUsage, token_bytes};
pub use supported::{
    CLEAN_SINCE, ERASURE_VERSION, IGNORES_CASE, KRAFT_VERSION, PUT_VERSION, RECORD_FEATURES, RESTORE_POINTS,
    TAKEOVER_VERSION, TIER_STORE, TIER_VERSION, VIEW_VERSION, WITNESS_VERSION, ZONES_LEVEL, bootstrap_features,
    check_readable, default_levels, marks_witness, needed_metadata_version, readable_features, registered_features,
};
pub use tiers::Tiers;
pub use topics::{LeaderRecovery, Partition, Topic, Topics};
pub use visits::partition_visits;
