//! The operations that a run has reached. A simulation in which the cluster rejects them would pass, but prove nothing.

use std::cell::RefCell;
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    Move,
    MoveOfOffsets,
    ReplacedMove,
    CanceledMove,
    Throttle,
    SingleReplica,
    FourReplicas,
    ReplicaOnNewBroker,
    RemovedBroker,
    AddedVoter,
    RemovedVoter,
    SwappedVoter,
    AutomaticReplacement,
    WipedController,
    ClockSkew,
    TimeJump,
    FiveRetries,
    CommittedOffsets,
    AbortedOffsets,
    TransactionTimeout,
    FencedZombie,
    Version1Commit,
    Version1Abort,
    SeveralRecords,
    CompressedBatch,
    Tombstone,
    RemovedTombstone,
    ExpiredTombstone,
    ExpiredMarker,
    CompactedRecord,
    CompactedAbortedRecord,
    CompactedInternalTopic,
    ExpiredRecord,
    ConsumerBehindRetention,
    DirectoryMove,
    UncleanElection,
    UncleanLoss,
    ClassicAssignment,
    ConsumerGroupHandover,
    FencedGroupMember,
    AcceptedShareRecord,
    RedeliveredShareRecord,
    HiddenRecordsAfterStart,
    ShortWrite,
    FailedWrite,
    FailedFlush,
    FailedRead,
    DamagedDerivedFile,
    DamagedJournal,
    DamagedSegment,
    RepairedBatch,
    RepairedSector,
    RepairedHeader,
    DamageInDirectoryMove,
    DamageInReassignment,
    DamagedMetadataSegment,
    DamagedMetadataSnapshot,
    RepairedMetadataLog,
    ReplacedMetadataLog,
    ComparedRepairedMetadata,
    HangingDisk,
    FencedEpoch,
    RestoredSnapshot,
    RestoredController,
    WritesOnWitness,
    ErasedRecord,
    ErasedOlderValue,
    ErasureBesideDeletions,
    ErasureBesideUncleanElection,
    ReadDuringErasure,
    TieredRecord,
    RecordOnlyInTier,
    ReadFromTier,
    RewrittenObject,
    LateWrite,
    FaultAtStoreStep,
    FullCopy,
    CompactedBackup,
    OpenTransactionInBackup,
    OffsetsInBackup,
    TransactionInPoint,
    ShareStartInPoint,
    InterruptedLoad,
    LookupDuringFaults,
    PendingLookup,
    LookupOfTombstone,
    LookupWithConflicts,
    LookupOfErasedKey,
    LookupAfterGrowth,
    LookupOfDecodedKey,
    PutDuringFaults,
    RefusedPut,
    RepeatedPut,
    ExpiredHold,
    PaidHold,
    WrittenPutWithoutAnswer,
    ReadFromFollower,
}

impl Event {
    pub const COUNT: usize = Event::ReadFromFollower as usize + 1;
}

#[derive(Default)]
pub struct Events(RefCell<BTreeSet<Event>>);

impl Events {
    pub fn add(&self, event: Event) {
        self.0.borrow_mut().insert(event);
    }

    pub fn add_if(&self, has_happened: bool, event: Event) {
        self.0.borrow_mut().extend(has_happened.then_some(event));
    }

    pub fn contains(&self, event: Event) -> bool {
        self.0.borrow().contains(&event)
    }

    pub fn names(&self) -> Vec<String> {
        self.0.borrow().iter().map(|event| format!("{event:?}")).collect()
    }
}
