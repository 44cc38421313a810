//! Finds damaged and missing records in the segments, and repairs them from other replicas or from the store.
//! `docs/internals/decisions/repair.md` has the reasons.
//!
//! | module | task |
//! |---|---|
//! | `scans` | checks segments: once a month, after a sign of damage, and for `yeoul scrub` |
//! | `repairs` | fills the corrupt ranges that the checks have found |
//! | `peer_reads` | the request with which a replica reads another replica |

pub(crate) mod peer_reads;

mod repairs;
mod scans;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use diagnostics::{DamagedReplica, RepairState, ReplicaFault, ScrubAction, ScrubQuery, ScrubReport, offset_list};
use host::threads::Mutex;
use protocol::{PartitionId, Uuid};
use storage::{AcceptedLoss, Log};

use super::tier::Tier;
use super::{Partitions, ServedPartitions};
use crate::log_dirs::directories::Directories;
use crate::node::{Node, Phase, Rest};

/// The interval in which the tasks look for work.
const POLL: Duration = Duration::from_millis(500);
/// A repaired replica stays in the reports for this time, so that somebody checks its disk.
const REPORT_MS: i64 = 86_400_000;

/// The checks and the findings of a broker.
#[derive(Default)]
pub(crate) struct Scrub {
    /// The replicas that `yeoul scrub` has asked for, with their unchecked bytes.
    requested: Mutex<BTreeMap<PartitionId, u64>>,
    findings: Mutex<BTreeMap<PartitionId, Finding>>,
}

#[derive(Clone)]
struct Finding {
    report: DamagedReplica,
    accepted: AcceptedLoss,
    /// Whether the repair waits for a new copy, although other batches than the original ones could fill a corrupt
    /// range.
    can_mix: bool,
    /// The uptime of the next attempt, or of the end of the report after a repair.
    due_ms: i64,
    rest: Rest,
}

/// What the tasks use.
#[derive(Clone)]
struct Scrubber {
    node: Arc<Node>,
    served: Arc<ServedPartitions>,
    scrub: Arc<Scrub>,
    tier: Arc<Tier>,
}

impl Scrub {
    /// Executes the action for the replicas that `selects` accepts by topic and partition, and reports on them.
    pub(crate) fn answer(
        &self,
        node: &Node,
        served: &ServedPartitions,
        &ScrubQuery { action, partition, .. }: &ScrubQuery,
        selects: impl Fn(&str, i32) -> bool,
    ) -> ScrubReport {
        let mut logs = Vec::from_iter(served.all().iter().map(|partition| Arc::clone(&partition.log)));
        logs.retain(|log| selects(&log.id().topic, log.id().partition));

        let mut requested = self.requested.lock();
        if action == ScrubAction::Start {
            for log in logs.iter() {
                _ = requested.entry(id_of(log)).or_insert_with(|| log.size_bytes());
            }
        }
        let unchecked_bytes = logs.iter().filter_map(|log| requested.get(&id_of(log)).copied()).reduce(|a, b| a + b);

        let mut findings = self.findings.lock();
        let selected = findings.values_mut().filter(|found| selects(&found.report.topic, found.report.partition));
        let damaged = selected.map(|found| {
            if action == ScrubAction::AcceptLoss && found.report.state == RepairState::Lost {
                found.accepted.offsets.extend(found.report.lost.clone());
                found.retry();
            } else if action == ScrubAction::AcceptLoss && found.can_mix && partition.is_some() {
                // Nobody accepts this by accident, together with the loss in another partition.
                found.accepted.mixed_ranges.extend(found.report.corrupt_ranges.iter().map(|range| range.start));
                found.retry();
            }
            found.report.clone()
        });
        ScrubReport { broker_epoch: node.epoch(), replicas: logs.len(), unchecked_bytes, damaged: damaged.collect() }
    }

    /// Returns the findings for the console and the metrics.
    pub(crate) fn faults(&self) -> Vec<ReplicaFault> {
        let fault = |Finding { report, .. }: &Finding| {
            let DamagedReplica { broker, partition, state, .. } = *report;
            ReplicaFault {
                fault: state.fault(),
                broker,
                topic: report.topic.as_str().into(),
                partition,
                path: None,
                offset: None,
            }
        };
        self.findings.lock().values().map(fault).collect()
    }

    /// Notes the corrupt ranges of a log after a check.
    fn found(&self, broker: i32, log: &Log, corrupt_ranges: Vec<Range<i64>>) {
        let mut findings = self.findings.lock();
        if let Some(known) = findings.get_mut(&id_of(log)).filter(|known| !known.report.state.is_whole()) {
            if known.report.corrupt_ranges != corrupt_ranges {
                known.due_ms = 0;
            }
        } else if !corrupt_ranges.is_empty() && log.id().topic_id != Uuid::METADATA_TOPIC_ID {
            tracing::error!(
                partition = %log.id(), offsets = %offset_list(&corrupt_ranges), dir = %log.dir().display(),
                "found damaged records. Reads of these offsets fail until the broker has copied them from another replica. Check the \
                 disk. `yeoul scrub --status` shows the repair"
            );

            let topic = log.id().topic.to_string();
            let partition = log.id().partition;
            let state = RepairState::Repairing;
            let report =
                DamagedReplica { broker, topic, partition, corrupt_ranges, lost: Vec::new(), state, obstacle: None };
            let accepted = AcceptedLoss::default();
            findings.insert(id_of(log), Finding { report, accepted, can_mix: false, due_ms: 0, rest: Rest::default() });
        }
    }
}

impl Finding {
    fn retry(&mut self) {
        self.report.state = RepairState::Repairing;
        self.due_ms = 0;
    }
}

fn id_of(log: &Log) -> PartitionId {
    PartitionId::new(log.id().topic_id, log.id().partition)
}

/// Runs the checks of each log directory, and the repairs, until the broker stops.
pub(crate) fn start(node: &Arc<Node>, partitions: &Partitions, directories: &Directories) {
    let served = Arc::clone(&partitions.served);
    let scrub = Arc::clone(&partitions.scrub);
    let scrubber = Scrubber { node: Arc::clone(node), served, scrub, tier: Arc::clone(&partitions.tier) };
    for opened in directories.online() {
        let name = format!("scrub:{}", opened.dir.path().display());
        let work = |success| scrubber.clone().check_directory(Arc::clone(&opened.dir), success);
        node.scheduler.periodic(&name, Phase::Broker, work);
    }
    node.scheduler.spawn("repair", Phase::Broker, scrubber.repair_replicas());
}
