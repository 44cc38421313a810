//! The rules of the active controller, as pure functions.
//!
//! A decision reads the [`Image`] and a request. It returns the records to append, and the response to send once they
//! are committed. Settings and randomness come from the [`Context`].
//!
//! # The shell of the active controller
//! The shell has the metadata log, the clock and the connections. It creates an [`ActiveController`] when this node
//! leads the quorum and has applied all earlier records.
//! It drops the controller when the leadership ends, and then answers NOT_CONTROLLER.
//!
//! | input | when the shell calls it |
//! |---|---|
//! | [`ActiveController::detect_restart`], then [`ActiveController::register_broker`] | BrokerRegistration |
//! | [`ActiveController::heartbeat`] | BrokerHeartbeat |
//! | [`ActiveController::move_leaders`] | AlterPartition, if it [moves leaders](moves_leaders) |
//! | [`ActiveController::connection_closed`] | a peer closed or reset a connection of the controller listener |
//! | [`ActiveController::broker_died`] | at the start, for a quorum leader that died and for this node's previous process; before a tick, for [`FailureDetector::silent_brokers`] |
//! | [`ActiveController::tick`] | at [`ActiveController::next_tick_ms`], which each input can change |
//! | [`settle_erasures`] | after each change and periodically, while the image has erasures |
//! | [`alter_partition()`], [`assign_replicas_to_dirs`], [`allocate_producer_ids`], [`commit_tier`] | these requests of brokers |
//! | [`controller_registration`], [`unregister_broker`], [`elect_leaders`], [`create_topics()`] and so on | the request of that name |
//!
//! The shell must guarantee:
//! - It makes one decision at a time, on an image with the records of all earlier decisions.
//! - It passes the records of each decision through [`keep_copies`], and those of a client through [`charge_copies`].
//! - The records of a decision are one batch or one transaction. If the log rejects them, the shell answers with an
//!   error and pauses before the next tick.
//! - It sends a reply only after all earlier records are committed, even if the decision has no records.
//! - It passes all received heartbeats before a tick. Otherwise a slow controller fences live brokers.
//! - It reports a closed connection after the last heartbeat on that connection.
//!
//! A change of a broker's state and a periodic election read all partitions once.
//! Other heartbeats and ticks read no partition.
//!
//! # The shell of a broker
//! The shell calls [`Lifecycle::next_request`] at [`Lifecycle::next_request_ms`], and acts on the [`BrokerState`] after
//! each input.
//! - It watches the idle heartbeat connection, and calls [`Lifecycle::disconnected`] at once.
//!   The controller waits only 500 ms.
//! - It stores [`Lifecycle::broker_epoch`] in all log directories before it calls [`Lifecycle::recovered`].
//! - The next process sends that epoch as `previous_broker_epoch` only if no log directory can have lost an
//!   acknowledged record. After a crash, this requires complete journals and no topic that acknowledges from memory.
//!   Otherwise it sends -1.
//! - It tells clients that a partition has no leader if the leader is fenced.
//!   A partition with one replica keeps its fenced leader.
//! - A leader in the state `Recovering` ends its recovery with AlterPartition.
//!
//! # A single node
//! A single node has no sessions and no followers. It calls the steps of a registration directly, so that they share
//! one flush: [`controller_registration`], [`fence_broker`], [`register_broker`], [`set_online_directories`],
//! [`cordon_directories`], [`unfence_broker`]. A cluster must not call them, because they do not end the leader epochs
//! of the previous process.
//!
//! # Tests
//! `tests/all/apache_kafka` replays a recording of Apache Kafka's controller, and lists the intended differences.
//! `tests/all/brokers` has scenarios and random schedules with the invariants of KIP-966.

#![warn(clippy::missing_errors_doc)]

mod acls;
mod active;
mod alter_configs;
mod alter_partition;
mod backups;
mod bootstrap;
mod brokers;
mod client_quotas;
mod controllers;
mod coordinator_topics;
mod copies;
mod create_partitions;
mod create_topics;
mod defaults;
mod delegation_tokens;
mod delete_topics;
mod departures;
mod directories;
mod disk_health;
mod draft;
mod elections;
mod erasures;
mod failure_detector;
mod kept;
mod leader_moves;
mod lifecycle;
mod mutation_quota;
mod partition_change;
mod placement;
mod producer_ids;
mod protection;
mod puts;
mod reassignments;
mod replica_minimum;
mod restore;
mod scram_credentials;
mod sessions;
mod takeover;
mod tiers;
mod topic_name;
mod update_features;
mod views;
mod witness;
mod zones;

pub use acls::{create_acls, delete_acls, describe_acls};
pub use active::{ActiveController, Arrival};
pub use alter_configs::{
    Precheck, SecurityChange, alter_configs, incremental_alter_configs, is_sasl_setting, precheck_alter_configs,
    precheck_incremental_alter_configs,
};
pub use alter_partition::{alter_partition, can_renew_epochs, epoch_renewal, loss_report, withdrawal};
pub use backups::{backup_features, backup_from_file, obstacle_to_backup};
pub use bootstrap::bootstrap;
pub use brokers::{Registration, fence_broker, register_broker, unfence_broker};
pub use client_quotas::{alter_client_quotas, describe_client_quotas, quota_address};
pub use controllers::{controller_features, controller_registration, unregister_controller};
pub use copies::{copy_sources, copy_topics, register_copy};
pub use create_partitions::{create_partitions, store_growths};
pub use create_topics::create_topics;
pub use defaults::{default_replication_factor, internal_replication_factor, replicas_min, setting_features};
pub use delegation_tokens::{NewToken, TokenChange, create_token, expire_token, remove_expired_tokens, renew_token};
pub use delete_topics::delete_topics;
pub use departures::unregister_broker;
pub use directories::{
    Assignment, assign_replicas_to_dirs, assignment_request, cordon_directories, set_online_directories,
};
pub use disk_health::DiskHealth;
pub use elections::{elect_leaders, empty_leader};
pub use erasures::{
    Requester, confirm_erasure, describe_erasure, drop_erasures, erase_records, find_location, offsets_to_check,
    partitions_to_rewrite, register_table, settle_erasures, tables_without_topic,
};
pub use failure_detector::{FailureDetector, PING_INTERVAL_MS, ping_feature, uses_pings};
pub use kept::{charge_copies, expired_copies, keep_copies, kept_retention_ms, may_have_missed_load};
pub use leader_moves::{PREFERRED_PAUSE_MS, leader_move, moves_leaders};
pub use lifecycle::{BrokerState, Lifecycle, LifecycleRequest};
pub use mutation_quota::{limit_created_partitions, limit_created_topics, limit_deleted_topics};
pub use producer_ids::{PRODUCER_ID_BLOCK_SIZE, allocate_producer_ids};
pub use protection::{is_protected, joins_partitions, refuses_deletion};
pub use reassignments::{alter_partition_reassignments, list_partition_reassignments};
pub use restore::{MetadataLog, RESTORED_PRODUCER_ID_STEP, restore_tier, restored_generation, without_shared_defaults};
pub use scram_credentials::{alter_scram_credentials, describe_scram_credentials};
pub use sessions::HeartbeatConnection;
pub use takeover::end_takeover;
pub use tiers::{check_foreign_tiers, commit_tier, due_tier_deletions};
pub use topic_name::{check_topic_case, validate_topic_name};
pub use update_features::{raises_kraft_version, update_features};
pub use views::{dependent_views, totals_of};
pub use witness::{check_voter, check_witness};

use config::BrokerConfig;
use metadata::Image;
use protocol::messages::MetadataRecord;
use protocol::{ApiError, ErrorCode};

/// Maximum number of records for one request, as in Kafka.
const RECORDS_MAX: usize = 10_000;

/// The input of a decision besides the request.
pub struct Context<'a> {
    /// The metadata with all previous changes applied, including uncommitted ones.
    pub image: &'a Image,
    /// The settings of this node, including dynamic settings.
    pub config: &'a BrokerConfig,
    /// Returns a random number.
    pub random: &'a mut dyn FnMut() -> u64,
}

impl Context<'_> {
    fn random_uuid(&mut self) -> protocol::Uuid {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&(self.random)().to_be_bytes());
        bytes[8..].copy_from_slice(&(self.random)().to_be_bytes());
        protocol::Uuid::from_random(bytes)
    }
}

/// The records to append as one batch, and the reply to send once they are committed.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R> {
    /// The records; empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// The reply.
    pub reply: R,
}

impl<R> Decision<R> {
    /// A decision without records.
    pub fn unchanged(reply: R) -> Decision<R> {
        Decision { records: Vec::new(), reply }
    }
}

impl Decision<()> {
    fn of(records: impl IntoIterator<Item = MetadataRecord>) -> Decision<()> {
        Decision { records: records.into_iter().collect(), reply: () }
    }
}

/// Returns the error for a request that needs more than [`RECORDS_MAX`] records.
fn too_many_records() -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, "Unable to perform excessively large batch operation.")
}
