//! Deliberate errors. The tests switch them on to show that the searches find such errors.

/// An error in the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Fault {
    /// A voter votes for every candidate with a new log, even if it has voted in this epoch.
    VotesTwice,
    /// Messages do not wait until `quorum-state` is on disk.
    AnswersBeforePersisting,
    /// A leader commits records of older epochs as soon as a majority has them.
    CommitsOlderEpochs,
    /// A leader overlooks that the log of a follower diverges, so the follower does not truncate it.
    ForgetsTruncation,
    /// A leader accepts a voter change while another one is not committed.
    OverlapsVoterChanges,
    /// A follower fetches the next records before the previous ones are on disk.
    FetchesBeforeFlushing,
    /// A truncation does not restore the older voter set.
    KeepsTruncatedVoters,
    /// A voter does not compare the candidate's log with its own.
    IgnoresCandidatesLog,
    /// A voter that has lost its disk votes like any other.
    VotesWhileRecovering,
    /// The leader counts the fetches of a voter that has lost its disk.
    CountsFetchesWhileRecovering,
    /// A voter that has lost its disk votes again as soon as it has the log of any leader.
    TrustsLeaderAlone,
}
