//! Fills the corrupt ranges of this broker's replicas, one segment at a time.

use std::sync::Arc;

use diagnostics::{RepairState, offset_list};
use protocol::PartitionId;
use storage::{Repair, RepairOutcome, RepairResponse};
use tasks::spawn_blocking;
use tokio::time::sleep;

use super::peer_reads::{self, Wanted};
use super::{Finding, POLL, REPORT_MS, Scrubber};
use crate::partitions::Partition;

/// The shortest pause after an attempt that has not changed the log.
const RETRY_MS: i64 = 1_000;
/// The pause is also up to this many times as long as the attempt, so that hopeless attempts cost little.
const RETRY_FACTOR: i64 = 4;
const LAST_RESORT: &str = ". If that is impossible, run `yeoul scrub --bootstrap-server BROKER` with --topic, --partition and --accept-data-loss. The replica then \
                           takes the batches of other replicas or of the backup, and deleted keys can return";
const FROM_BACKUP: &str = ". Or restore the topic's backup. First give the topic a `yeoul.backup.deleted.retention.ms` of \
                           some days, because the next step deletes the backup after that time. Then set its \
                           `yeoul.backup.enable=false`, and run `yeoul backup restore` with --topic and --as";

/// An attempt to repair a replica.
struct Attempt<'a> {
    scrubber: &'a Scrubber,
    id: PartitionId,
    partition: Arc<Partition>,
    known: &'a metadata::Partition,
    finding: &'a mut Finding,
    has_changed_log: bool,
    /// If a corrupt range needs a new copy of the log: the broker that has a whole one.
    copy: Option<Result<i32, Obstacle>>,
}

/// Why a repair waits, and what helps.
type Obstacle = String;

impl Scrubber {
    pub(super) async fn repair_replicas(self) {
        loop {
            sleep(POLL).await;
            let uptime_ms = self.node.host.clock.uptime_ms();
            let due = |(id, found): (&PartitionId, &Finding)| (found.due_ms <= uptime_ms).then(|| (*id, found.clone()));
            let due = Vec::from_iter(self.scrub.findings.lock().iter().filter_map(due));
            for (id, finding) in due {
                self.repair_replica(id, finding).await;
            }
        }
    }

    /// A witness is not among the replicas. It discards its log when the brokers no longer need it.
    fn keeps_log(&self, id: PartitionId, known: &metadata::Partition) -> bool {
        if self.node.is_witness() {
            return known.has_committed_records(self.node.id)
                || self.served.in_any_role(id.topic_id, id.partition).is_some();
        }
        known.replicas.contains(&self.node.id)
    }

    async fn repair_replica(&self, id: PartitionId, mut finding: Finding) {
        let published = self.node.published();
        let clock = &self.node.host.clock;
        let known = published.image.topics.by_id(id.topic_id).and_then(|topic| topic.partition(id.partition));
        let known = known.filter(|known| self.keeps_log(id, known) && !finding.report.state.is_whole());
        let Some(known) = known else {
            self.scrub.findings.lock().remove(&id);
            return;
        };
        let Some(partition) = self.served.in_any_role(id.topic_id, id.partition) else { return };

        let before = finding.report.clone();
        let begin_ms = clock.uptime_ms();
        let log = Arc::clone(&partition.log);
        let mut attempt =
            Attempt { scrubber: self, id, partition, known, finding: &mut finding, has_changed_log: false, copy: None };
        attempt.run().await;
        let Attempt { partition, has_changed_log, copy, .. } = attempt;

        if let Some(replica) = &partition.replica {
            replica.start_anew(copy.clone().and_then(Result::ok));
        }
        if (finding.report.state, &finding.report.obstacle) != (before.state, &before.obstacle) {
            announce(&finding);
        }

        finding.due_ms = match finding.report.state {
            _ if has_changed_log => 0,
            state if state.is_whole() => begin_ms + REPORT_MS,
            _ => {
                let took_ms = clock.uptime_ms() - begin_ms;
                begin_ms + RETRY_MS.max(took_ms + finding.rest.next_ms(RETRY_FACTOR * took_ms))
            }
        };

        let is_whole = finding.report.state.is_whole();
        // An operator can have accepted the loss during the attempt.
        if let Some(current) = self.scrub.findings.lock().get_mut(&id).filter(|it| it.accepted == finding.accepted) {
            *current = finding;
        }
        // A check can have found another corrupt range during the attempt.
        if is_whole {
            let this = self.clone();
            let _ = spawn_blocking(move || this.scrub.found(this.node.id, &log, log.corrupt_ranges())).await;
        }
    }
}

impl Attempt<'_> {
    async fn run(&mut self) {
        let log = Arc::clone(&self.partition.log);
        let find = move || {
            // After a failure, the other replicas fill these corrupt ranges too.
            let _ = log.skip_tiered_corrupt_ranges();
            (log.corrupt_ranges(), Repair::all(&log))
        };
        let Ok((corrupt_ranges, repairs)) = spawn_blocking(find).await else { return };

        let Finding { report, accepted, can_mix, .. } = &mut *self.finding;
        report.obstacle = None;
        *can_mix = false;
        if corrupt_ranges.is_empty() {
            report.lost.clone_from(&accepted.offsets);
            report.state = if report.lost.is_empty() { RepairState::Repaired } else { RepairState::Accepted };
            return;
        }

        report.corrupt_ranges = corrupt_ranges;
        report.lost = Vec::new();
        report.state = RepairState::Repairing;

        for repair in repairs {
            let outcome = self.repair(repair).await;
            let report = &mut self.finding.report;
            report.state = report.state.max(*outcome.as_ref().unwrap_or(&RepairState::Waiting));
            report.obstacle = report.obstacle.take().or(outcome.err());
        }
    }

    async fn repair(&mut self, mut repair: Repair) -> Result<RepairState, Obstacle> {
        while let Some(offset) = repair.wanted() {
            self.ask_replicas(&mut repair, offset).await?;
        }

        if !repair.accept_loss(&self.finding.accepted) {
            self.finding.report.lost.extend(repair.lost());
            return Ok(RepairState::Lost);
        }
        if repair.needs_new_copy() {
            let source = match self.copy.take() {
                Some(known) => known,
                None => self.prepare_new_copy().await,
            };
            let Err(obstacle) = self.copy.insert(source).clone() else { return Ok(RepairState::Repairing) };
            self.finding.can_mix |= repair.is_filled();
            let is_backed_up = self.scrubber.node.published().image.tiers.is_backed_up(self.id.topic_id);
            let obstacle = obstacle + if is_backed_up { FROM_BACKUP } else { "" };
            return Err(obstacle + if repair.is_filled() { LAST_RESORT } else { "" });
        }

        let dir = Arc::clone(&self.partition.log_dir);
        match spawn_blocking(move || repair.apply(&dir)).await {
            Ok(Ok(RepairOutcome::Done(saved))) => {
                self.has_changed_log = true;
                if let Some(dir) = saved {
                    tracing::warn!(dir = %dir.display(), "saved the damaged bytes of a segment. This directory stays until you delete it");
                }
            }
            Ok(Err(error)) if error.is_disk_full() => {
                return Err("The disk has no room for a second copy of the segment. Free some space".to_owned());
            }
            Ok(Err(error)) => return Err(format!("The broker cannot write the segment again: {error}")),
            _ => {}
        }
        Ok(RepairState::Repairing)
    }

    /// Advances the repair. An offset is lost only if each replica says so, because a silent one can have the last
    /// copy.
    async fn ask_replicas(&self, repair: &mut Repair, offset: i64) -> Result<(), Obstacle> {
        let node = &self.scrubber.node;
        let isr = &self.known.isr;
        let witness = node.quorum.image().image.cluster.witness_of(self.known);
        let mut others = Vec::from_iter(self.known.replicas.iter().copied().chain(witness).filter(|id| *id != node.id));
        others.sort_by_key(|id| !isr.contains(id));

        let mut lost_below = i64::MAX;
        let mut silent = None;
        for broker in others {
            let response = peer_reads::ask(node, broker, self.id, Wanted::Offset(offset)).await.ok();
            let lacks_below = response
                .map(|response| repair.add_response(&response, isr.contains(&broker) && isr.contains(&node.id)));
            match lacks_below.filter(|below| *below > offset) {
                _ if repair.wanted() != Some(offset) => return Ok(()),
                Some(below) => lost_below = lost_below.min(below),
                None => silent = silent.or(Some(broker)),
            }
        }

        if let Some(witness) = witness.filter(|id| silent == Some(*id)) {
            return Err(format!(
                "Witness {witness} may have the last copy, but it does not send it. Start it. If its disk is lost, start it with \
                 empty directories and `--replace`"
            ));
        }
        if let Some(broker) = silent {
            return Err(format!(
                "Broker {broker} may have the last copy, but it does not send it. Start it, with this version of Yeoul. If it is gone for good, remove \
                 it from the replicas with `yeoul reassign-partitions`"
            ));
        }

        if !node.is_witness() && !repair.wants_only_epoch() {
            lost_below = lost_below.min(self.ask_store(repair, offset).await?);
        }
        if repair.wanted() == Some(offset) {
            repair.lose_below(lost_below);
        }
        Ok(())
    }

    /// Adds the batches of the partition's copy. Returns the offset below which the store has nothing more.
    async fn ask_store(&self, repair: &mut Repair, offset: i64) -> Result<i64, Obstacle> {
        let Scrubber { node, tier, .. } = self.scrubber;
        let run = tier.stored_run(node, &self.partition.log, offset).await.map_err(|error| {
            format!(
                "The backup may have the last copy, but the broker cannot read it. Repair the store. If it is gone for \
                 good, switch the topic's backup and tiering off. The cause: {error}"
            )
        })?;

        let lacks_below = repair.add_response(&RepairResponse::Batches(run.batches), self.known.isr.contains(&node.id));
        Ok(if lacks_below > offset { lacks_below } else { run.end_offset })
    }

    /// Returns the broker from which the replica can copy its whole log.
    /// Only a follower outside the ISR can do so, so a leader hands over.
    async fn prepare_new_copy(&self) -> Result<i32, Obstacle> {
        // Its new copy would begin at the high watermark, and lack the records that the absent broker needs.
        if self.scrubber.node.is_witness() {
            return Err("The witness cannot repair this much damage. Start all brokers".to_owned());
        }

        let metadata::Partition { leader, isr, .. } = self.known;
        let own = self.scrubber.node.id;
        let needs = |what: &str| Err(format!("The replica must copy its whole log again, and needs {what}"));
        let cluster = &self.scrubber.node.quorum.image().image.cluster;
        let has_spare = isr.len() > self.partition.in_sync_min
            || (isr.len() == 2 && cluster.assigned_witness(self.known).is_some_and(|id| cluster.is_active(id)));
        let sources =
            Vec::from_iter(self.known.brokers_in_sync().filter(|id| *id != own && [own, *id].contains(leader)));
        if sources.is_empty() || (*leader != own && isr.contains(&own) && !has_spare) {
            return needs(
                "more in-sync replicas than min.insync.replicas. Start all brokers, add a replica, or lower that setting",
            );
        }

        let log = &self.partition.log;
        for source in sources {
            let offsets = log.local_log_start_offset()..log.high_watermark();
            if peer_reads::verify(&self.scrubber.node, source, self.id, offsets).await.is_ok() {
                if let Some(replica) = &self.partition.replica {
                    replica.hand_over(source);
                }
                return Ok(source);
            }
        }
        needs("a leader without damage. If no replica is whole, copy the readable records to a new topic")
    }
}

fn announce(Finding { report, .. }: &Finding) {
    let topic = &report.topic;
    let number = report.partition;
    let partition = format_args!("{topic}-{number}");
    match report.state {
        RepairState::Repaired => {
            tracing::warn!(partition, offsets = %offset_list(&report.corrupt_ranges), "repaired damaged records")
        }
        RepairState::Accepted => {
            tracing::warn!(partition, offsets = %offset_list(&report.lost), "gave up damaged records at the request of an operator");
        }
        RepairState::Repairing => {}
        RepairState::Waiting => {
            tracing::warn!(partition, "a repair waits. {}", report.obstacle.as_deref().unwrap_or_default())
        }
        RepairState::Lost => tracing::error!(
            partition, offsets = %offset_list(&report.lost),
            "no replica has a copy of damaged records, so consumers stop there. No current backup has them. To give them up, run: \
             yeoul scrub --bootstrap-server HOST:PORT --topic {topic} --partition {number} --accept-data-loss"
        ),
    }
}
