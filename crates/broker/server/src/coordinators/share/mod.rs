//! Share groups (KIP-932) outside of the group coordinator.
//!
//! # A share fetch
//!
//! 1. `share_partition::Sessions` (pure) checks the epoch and orders the partitions. `share_partition::SharePartition`
//!    (pure) applies the acknowledgements.
//! 2. Each partition of a group has a task, its `driver`.
//!    It stores all changes since its last write, and ends locks and the waits of failed records.
//! 3. Meanwhile the fetch reads a `window` of batches into memory, and locks records in it.
//! 4. The broker responds when the acknowledgements are stored.
//!    The response contains only the batches with locked records.
//!
//! With `yeoul.share.order=key`, step 3 first reads the `keys` of the records that may be in flight. The member
//! receives only its share of the records whose key is free, and the response omits the other records of their batches.

pub(crate) mod coordinators;
pub(crate) mod dead_letters;
pub(crate) mod deliveries;
pub(crate) mod delivery;
pub(crate) mod kept_starts;
pub(crate) mod persister;
pub(crate) mod state_messages;

mod driver;
mod keys;
mod lanes;
mod recovery;
mod state_channel;
pub(super) mod window;
