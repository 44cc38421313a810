//! The intended differences from Apache Kafka.
//!
//! The history omits these differences:
//! - After a change of `min.insync.replicas`, Yeoul restores the ELR of a partition without an ISR.
//! - A new partition has fewer active replicas than `min.insync.replicas`. Yeoul makes its other replicas eligible.
//! - A broker registers without a log directory. Yeoul removes its replicas there from the ELR, if another replica is
//!   in sync.
//! - Apache Kafka's controller resigns after a registration with an unknown security protocol.
//!   Yeoul answers INVALID_REGISTRATION.
//! - Apache Kafka forgets the offset of a heartbeat that unfences its broker.
//!   A controlled shutdown then waits for one more heartbeat.

/// The titles of the steps in which Yeoul decides differently, in the order of the history.
pub const DIFFERENCES: &[&str] = &[
    // The last unfenced broker stays. A running broker asks for the fence only while its disk hangs, and it can still
    // serve reads.
    "fenced on request",
    // A granted shutdown ends the session. With Apache Kafka, the next process waits for the session timeout.
    "a new incarnation directly after a shutdown",
    // An unchanged registration needs no record.
    "a controller registers again",
    // The second proposal is stale. Apache Kafka writes both, and answers with a wrong partition epoch.
    "a partition twice in a request",
    // The broker stays fenced, because its process is ending. Apache Kafka unfences it.
    "a late heartbeat after a controlled shutdown",
    // The replica is ineligible. As the last member of the ISR, it would block the election of an eligible replica.
    "a replica in an offline directory joins",
    // The replica leaves the ELR, because it may be empty.
    "an eligible replica of a failed directory is created again",
    // Yeoul fences the broker. Apache Kafka writes an empty list of directories, which means no change.
    "the last directory fails",
    // Yeoul waits for replica 2 or 3. Apache Kafka removes replica 1, so that the ISR falls below its minimum.
    "the ISR [1, 4] on the way to [2, 3, 4]",
    // Yeoul marks the leader as recovering, as after any unclean election.
    "an unclean cancellation",
    // Apache Kafka keeps the lists of the replaced reassignment.
    // It then removes a replica of the target, or never completes.
    "a target keeps the replica to remove",
    "a target omits the replica to add",
    // A partition with one replica keeps its leader and its epoch.
    "the only replica stops",
    "the only replica had an unclean shutdown",
];
