//! The share coordinator of one partition of `__share_group_state` (KIP-932). Contains only pure rules.
//!
//! It stores the delivery state of share partitions for their leaders.
//!
//! | operation | sender | record | fenced by |
//! |---|---|---|---|
//! | Initialize | group coordinator | snapshot without batches | state epoch |
//! | Read | partition leader | update, if its leader epoch is new | leader epoch |
//! | Write | partition leader | update | both epochs |
//! | Delete | group coordinator | tombstone | |
//! | Summarize | group coordinator | | |
//!
//! The topic is not compacted. Instead, a snapshot replaces every few hundredth update, and the broker deletes the
//! records before the oldest snapshot that is still current ([`Prune`]).
//! `docs/internals/decisions/share-groups.md#state-and-dead-letters` lists the differences from Apache Kafka.

mod batches;
mod key;
mod record;
mod request;
mod rules;
mod state;
#[cfg(test)]
mod tests;

pub use batches::StateBatch;
pub use key::SharePartitionKey;
pub use record::{Change, Record, Snapshot, Update};
pub use request::{Operation, Outcome, Prune, Reply, Request, StateSummary, StateUpdate, StoredState};
pub use state::{SavedPartition, ShareCoordinatorState, Timer};
