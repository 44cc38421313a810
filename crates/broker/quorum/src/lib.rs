//! The metadata log `__cluster_metadata-0` and its consensus. A single node is a quorum of one.
//!
//! The crate `kraft` decides: it is a pure machine that implements Kafka's consensus. This crate executes its decisions
//! on the log, whose files have Kafka's format. So Yeoul and Apache Kafka can each continue from the other's log
//! directory.
//!
//! # Use in a server
//!
//! | step | controller, or combined node | node that is only a broker |
//! |---|---|---|
//! | start | [`Quorum::join`] | the same, without [`QuorumNetwork::endpoints`] |
//! | controller listener | pass requests to [`Quorum::vote`], [`Quorum::fetch`] and the other APIs | none |
//! | before serving clients | wait for [`Quorum::caught_up`] | the same |
//! | read the metadata | [`MetadataListener`], [`Quorum::image`] | the same |
//! | change the metadata | [`Quorum::change`] while [`Leadership::is_active`]; otherwise as a broker | send a request to [`Leadership::address`] |
//! | notice a failure | [`Quorum::ended`] | the same |
//! | stop | [`Quorum::stop`], then close the controller listener | [`Quorum::stop`] |
//!
//! `examples/quorum_node` is such a server. [`Quorum::start`] starts a single voter without a network.
//!
//! # Effects
//!
//! One task owns the machine (`driver`). It passes events to the machine and executes the effects in order:
//!
//! | effect of the machine | execution |
//! |---|---|
//! | persist the election state | write `quorum-state` (`election`). Only a single voter continues meanwhile |
//! | append own or fetched batches | write them to the log's memory and to the journal, whose thread reports the flush (`log_writer`) |
//! | raise the high watermark | apply the records to the metadata (`applied`), publish the new image, and answer the callers |
//! | send a request | translate it (`wire`), find the address (`network`), and send it in the newest common version (`peers`) |
//! | respond | add batches or a part of a snapshot, and wake the caller (`requests`) |
//! | truncate | remove uncommitted records. They were never applied. If the leader lacks committed records, the task ends instead |
//! | install a snapshot | verify it, store it, empty the log, and pass the new image to the listener (`snapshots`) |
//!
//! A change passes through these steps:
//!
//! 1. [`Quorum::change`] decides it on the metadata with all previous changes applied (`changes`).
//!    Its records are added to the next batch.
//! 2. When the previous batch is committed, the machine appends the next one.
//!    Changes that arrive meanwhile share the next flush.
//! 3. When a majority of the voters has the batch on disk, the machine commits it. The task applies it, calls the
//!    [`MetadataListener`], and may start to write a snapshot. Then the callers receive their replies.
//!
//! # Start, leadership and failures
//!
//! At startup, `load` reads the newest valid snapshot and verifies the batches after it. These batches count only when
//! a leader confirms them. A single voter needs no confirmation and has no timers. It leads at once, in the epoch after
//! the newest one in `quorum-state` and the log.
//!
//! A leader becomes the active controller when the first batch of its epoch is committed. It first aborts an open
//! transaction, and appends the first records of a new cluster. When it loses the leadership, all waiting changes fail
//! with [`QuorumError::NotController`].
//!
//! If the disk is full, the task writes again when there is space, and a leader with other voters resigns. If the disk
//! fails, the task ends. Then all changes fail with [`QuorumError::Failed`], and readers continue to see the committed
//! metadata. The node must be restarted.
//!
//! [`format`](format()) formats log directories as `kafka-storage format` does, and [`load_directories`] verifies them
//! at startup. [`Survivor`] rebuilds a quorum that has lost its majority for good.

#![warn(clippy::missing_errors_doc)]

mod activity;
mod applied;
mod changes;
mod directories;
mod driver;
mod election;
mod error;
mod events;
mod features;
mod format;
mod history;
mod listener;
mod load;
mod log_writer;
mod network;
mod peers;
mod preview;
mod quorum;
mod recovery;
mod requests;
mod settings;
mod shared;
mod snapshots;
mod voter_changes;
mod voters;
mod wire;

pub use crate::quorum::{CommittedChange, Leadership, OtherVoters, Quorum};
pub use activity::Activity;
pub use directories::{LoadedDirectories, LoadedDirectory, VerifyError, load_directories};
pub use driver::lease::MetadataLease;
pub use error::QuorumError;
pub use features::FeatureError;
pub use format::{
    DirectoryKind, Endpoint, FormatError, FormatReport, FormattedDirectory, Formatting, InitialVoter, VoterSet, format,
};
pub use history::PastBatch;
pub use listener::{CommittedImage, MetadataListener};
pub use network::{Address, QuorumNetwork};
pub use preview::preview_security;
pub use recovery::Survivor;
pub use requests::RequestContext;
pub use settings::QuorumSettings;
pub use voters::VoterStatus;
