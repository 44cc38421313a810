//! The settings of the machine. The fields have the names of Kafka's settings `controller.quorum.*`.

use crate::{Voter, VoterSet};

/// How this node takes part in the quorum.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This node, as the voter set describes it if it is a voter.
    pub node: Voter,
    /// `controller.quorum.voters`: the voters with `kraft.version` 0.
    pub voters: VoterSet,
    /// Whether this node is a controller. Only a controller can have voted, so only a controller starts as a recovering
    /// voter.
    pub is_controller: bool,
    /// Whether a majority can elect this node although its log is empty.
    /// A majority that has lost its disks then starts a new cluster.
    pub allows_missing_voters: bool,
    /// Number of addresses that this node can ask for the leader.
    pub bootstrap_servers: usize,
    /// `auto.join.enable`: a controller that is no voter adds itself, once for each process (KIP-853).
    pub auto_join: bool,
    /// Time without a leader before an election. The machine adds a random time of up to the same length. At least 1.
    pub election_timeout_ms: u64,
    /// The longest time that a voter waits after its leader resigned.
    pub election_backoff_max_ms: u64,
    /// Time without a response from the leader before an election.
    pub fetch_timeout_ms: u64,
    /// How long the leader may hold a fetch when it has no new records. Kafka has no setting for it.
    pub fetch_max_wait_ms: u64,
    /// How long a request waits for its response.
    pub request_timeout_ms: u64,
    /// Time between a failed request and the next one.
    pub retry_backoff_ms: u64,
}

impl Settings {
    /// Kafka's defaults for a node.
    pub fn new(node: Voter, voters: VoterSet, bootstrap_servers: usize) -> Settings {
        Settings {
            node,
            voters,
            is_controller: true,
            allows_missing_voters: false,
            bootstrap_servers,
            auto_join: false,
            election_timeout_ms: 1_000,
            election_backoff_max_ms: 1_000,
            fetch_timeout_ms: 2_000,
            fetch_max_wait_ms: 500,
            request_timeout_ms: 2_000,
            retry_backoff_ms: 20,
        }
    }
}
