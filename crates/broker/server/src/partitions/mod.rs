//! Layer 7: the partitions that this broker leads or follows.
//!
//! | module | task |
//! |---|---|
//! | `served` | the table in which requests find a partition and its log |
//! | `replication` | leaders and followers of partitions with several replicas |
//! | `moves` | moves replicas between log directories |
//! | `fetch_sessions` | remembers what each client fetches |
//! | `small_parts` | copies small records out of a received frame |

pub(crate) mod fetch_sessions;
pub(crate) mod moves;
pub(crate) mod replication;
pub(crate) mod small_parts;

mod served;

pub(crate) use served::{IsrChanges, Partition, Partitions};
