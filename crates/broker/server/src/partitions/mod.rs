//! Layer 7: the partitions that this broker leads or follows.
//!
//! | module | task |
//! |---|---|
//! | `served` | the table in which requests find a partition and its log |
//! | `requested` | finds the partition of a request in that table, or the error for the client |
//! | `replication` | leaders and followers of partitions with several replicas |
//! | `scrub` | finds damaged records, and repairs them from other replicas |
//! | `erasures` | hides erased records, removes their bytes, and confirms that |
//! | `tier` | uploads old records to a store, and reads them from there |
//! | `live_keys` | reads the keys of compacted topics that have grown, for the cleaner |
//! | `moves` | moves replicas between log directories |
//! | `fetch_sessions` | remembers what each client fetches |
//! | `small_parts` | copies small records out of a received frame |

pub(crate) mod erasures;
pub(crate) mod fetch_sessions;
pub(crate) mod live_keys;
pub(crate) mod moves;
pub(crate) mod replication;
pub(crate) mod scrub;
pub(crate) mod small_parts;
pub(crate) mod tier;

mod requested;
mod served;

use std::sync::Arc;

use erasures::Erasures;
use fetch_sessions::FetchSessions;
use moves::Moves;
use replication::Replicas;
use scrub::Scrub;
pub(crate) use served::{
    CommittedTier, IsrChanges, JournalTurn, Partition, PartitionRead, ServedPartitions, in_sync_min, in_sync_needed,
};

use crate::log_dirs::directories::Directories;
use crate::node::Node;
use crate::node::memory::fetch_sessions_max;
use crate::security::client_state::ClientState;

/// The state of the partitions on a broker.
pub(crate) struct Partitions {
    node: Arc<Node>,
    directories: Arc<Directories>,
    pub(crate) served: Arc<ServedPartitions>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) scrub: Arc<Scrub>,
    pub(crate) erasures: Arc<Erasures>,
    pub(crate) tier: Arc<tier::Tier>,
    pub(crate) moves: Arc<Moves>,
    pub(crate) fetch_sessions: Arc<FetchSessions>,
}

impl Partitions {
    /// Returns the faults of this broker's replicas and of their followers. Never waits for a disk.
    pub(crate) fn faults(&self) -> Vec<diagnostics::ReplicaFault> {
        [self.replicas.faults.all(), self.scrub.faults(), self.tier.faults()].concat()
    }

    pub(crate) fn new(node: &Arc<Node>, directories: &Arc<Directories>, client_state: &ClientState) -> Partitions {
        let sessions_max = fetch_sessions_max(&node.config(), node.memory);
        Partitions {
            node: Arc::clone(node),
            directories: Arc::clone(directories),
            served: Arc::default(),
            replicas: Replicas::new(node),
            scrub: Arc::default(),
            erasures: Arc::default(),
            tier: Arc::default(),
            moves: Arc::default(),
            fetch_sessions: Arc::new(FetchSessions::new(sessions_max, Arc::clone(&client_state.fetch_sessions))),
        }
    }
}
