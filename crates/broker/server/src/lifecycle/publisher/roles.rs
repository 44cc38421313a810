//! Executes the start of a replica, and lets it lead or follow. [`tier::start::next_step`] decides each step.

use std::sync::Arc;

use protocol::PartitionId;
use storage::{AppendError, Log};
use tier::start::{PendingWork, ReplicaKind, StartStep};

use super::{AssignedReplica, Publisher};
use crate::coordinators::shell::PartitionLog;
use crate::log_dirs::directories::OpenDirectory;
use crate::partitions::replication::{LocalReplica, Role, complete_truncation};
use crate::partitions::tier::start::StartingReplica;
use crate::partitions::{CommittedTier, Partition, in_sync_needed};

impl Publisher {
    /// Executes the steps of [`tier::start::next_step`], until the replica has its role or must wait.
    pub(super) fn start_replica(
        &mut self,
        assigned: &AssignedReplica<'_>,
        log: &Arc<Log>,
        directory: &OpenDirectory,
    ) -> Result<(), AppendError> {
        let AssignedReplica { committed, topic, number, known, kind, .. } = *assigned;
        let id = PartitionId::new(topic.id, number);
        let stored = match kind {
            ReplicaKind::BackedUp | ReplicaKind::Tiered => {
                CommittedTier::in_image(&committed.image, &self.cluster_id, id)
            }
            ReplicaKind::Local | ReplicaKind::Witness => None,
        };
        let tiered = if kind == ReplicaKind::Tiered { stored.as_ref() } else { None };
        let replica = StartingReplica {
            id,
            kind,
            image: &committed.image,
            known,
            stored: stored.as_ref(),
            node_id: self.node_id,
            log,
            directory,
            had_role: self.partitions.in_any_role(topic.id, number).is_some(),
        };

        let serve = |publisher: &Publisher, deletion_limit: i64| match tiered {
            Some(tiered) => publisher.serve_tiered(assigned, log, directory, tiered, deletion_limit),
            None => publisher.serve_untiered(assigned, log, directory),
        };
        // The log may not continue the tier, so local retention must not rely on it.
        let suspend_local_retention = || {
            if let Some(tiered) = tiered {
                log.set_tier(tiered.pointer.start, 0);
            }
        };

        let mut done: Vec<StartStep> = Vec::new();
        loop {
            // Each step gets new facts. Until its role has ended, a log can take records at any moment.
            let step = self.starts.next_step(&replica, &done)?;
            debug_assert!(!done.contains(&step), "{step:?} repeats after {done:?}, so the check may never end");
            self.starts.update_fault(&replica, step);

            match step {
                StartStep::EndRole => {
                    self.end_role(topic, number);
                    // A request may still hold the log.
                    log.become_follower(known.leader_epoch)?;
                }
                StartStep::CompleteTruncation => complete_truncation(log, directory, known, self.node_id)?,
                StartStep::CancelLoad => self.starts.cancel_load(id),
                StartStep::ClearHalfLoadedLog => replica.clear_half_loaded_log()?,
                StartStep::DiscardLog => replica.discard_contradicting_log()?,
                StartStep::PlanFullTruncation => self.starts.plan_full_truncation(&replica)?,
                StartStep::WriteMarkers => self.starts.write_markers(&replica, self.clock.now_ms())?,

                StartStep::Serve { deletion_limit } => return serve(self, deletion_limit),
                StartStep::ServeAndAsk(question) => {
                    self.starts.ask_store(&replica, question);
                    return serve(self, 0);
                }

                StartStep::ReportLoss => {
                    self.starts.report_loss(&replica);
                    break;
                }
                StartStep::LoadBackup => {
                    self.starts.begin_load(&replica);
                    break;
                }
                StartStep::AskStore(question) => {
                    self.starts.ask_store(&replica, question);
                    suspend_local_retention();
                    break;
                }
                StartStep::Wait(PendingWork::Truncation) => {
                    suspend_local_retention();
                    break;
                }
                StartStep::Wait(PendingWork::Load) => break,
            }
            done.push(step);
        }

        tracing::debug!(partition = %log.id(), "the replica waits without a role");
        Ok(())
    }

    /// Gives a role to a log whose readers never need the tier.
    fn serve_untiered(
        &self,
        assigned: &AssignedReplica<'_>,
        log: &Arc<Log>,
        directory: &OpenDirectory,
    ) -> Result<(), AppendError> {
        let AssignedReplica { committed, topic, number, known, kind, .. } = *assigned;
        log.set_tier(0, 0);
        let replica = self.begin_role(assigned, log, directory)?;

        // Rule 12 of the witness.
        if kind == ReplicaKind::Witness
            && known.leader == self.node_id
            && let Some(pointer) = committed.image.tiers.tiered_pointer(topic.id, number)
        {
            log.follow_log_start(pointer.start)?;
        }

        self.serve(assigned, Arc::clone(log), directory.clone(), replica, None);
        Ok(())
    }

    /// Gives a role to a tiered log. Local retention may then delete below `deletion_limit`.
    fn serve_tiered(
        &self,
        assigned: &AssignedReplica<'_>,
        log: &Arc<Log>,
        directory: &OpenDirectory,
        tiered: &CommittedTier,
        deletion_limit: i64,
    ) -> Result<(), AppendError> {
        let replica = self.begin_role(assigned, log, directory)?;
        self.serve(assigned, Arc::clone(log), directory.clone(), replica, Some(tiered.clone()));

        // A follower first compares its log with the leader's.
        if assigned.known.leader == self.node_id {
            // Retention deletes the segments after a failure too.
            let _ = log.follow_log_start(tiered.pointer.start);
        }

        // This comes last. Otherwise retention could delete records that the readers' older pointer does not cover.
        log.set_tier(tiered.pointer.start, deletion_limit);
        Ok(())
    }

    /// Lets the log lead or follow. Returns `None` if the partition has a single replica.
    fn begin_role(
        &self,
        assigned: &AssignedReplica<'_>,
        log: &Arc<Log>,
        directory: &OpenDirectory,
    ) -> Result<Option<Arc<LocalReplica>>, AppendError> {
        let AssignedReplica { committed, topic, settings, number, known, .. } = *assigned;
        complete_truncation(log, directory, known, self.node_id)?;

        if known.replicas.len() == 1 {
            self.replicas.remove(PartitionId::new(topic.id, number));
            log.become_leader(known.leader_epoch)?;
            return Ok(None);
        }

        if known.leader == self.node_id && assigned.kind != ReplicaKind::Witness {
            log.extend_first_epoch()?;
        }
        // The witness is not among these replicas. Its records begin after those that all brokers have.
        log.set_all_in_sync(known.replicas.iter().all(|id| known.isr.contains(id)));

        let id = PartitionId::new(topic.id, number);
        let role = Role::of(&committed.image, id, known, settings, &self.config.load(), self.parallelism);
        Ok(Some(self.replicas.assign(id, log, directory, &role)?))
    }

    /// Serves the clients of a partition.
    fn serve(
        &self,
        assigned: &AssignedReplica<'_>,
        log: Arc<Log>,
        directory: OpenDirectory,
        replica: Option<Arc<LocalReplica>>,
        tiered: Option<CommittedTier>,
    ) {
        let AssignedReplica { topic, settings, number, known, .. } = *assigned;
        let leads = known.leading_broker() == Some(self.node_id);
        let former = self.partitions.in_any_role(topic.id, number);
        // A move to another log directory keeps the leader epoch, but share groups lose their waits.
        let same_role =
            former.as_ref().filter(|it| it.leader_epoch == known.leader_epoch && Arc::ptr_eq(&it.log, &log));
        let role_began_ms = same_role.map_or_else(|| self.clock.uptime_ms(), |former| former.role_began_ms);
        let partition = Partition {
            leads,
            topic_id: topic.id,
            log: Arc::clone(&log),
            log_dir: directory.dir,
            acknowledgements: directory.acknowledgements,
            leader_epoch: known.leader_epoch,
            role_began_ms,
            replica,
            in_sync: known.isr.len(),
            in_sync_min: in_sync_needed(&assigned.committed.image.cluster, settings, known),
            key_validation: settings.key_validation,
            value_validation: settings.value_validation,
            has_puts: settings.has_puts,
            is_view: settings.is_view,
            meter: self.partitions.meter(topic.id, number),
            empty_run: Arc::default(),
            tiered: former.map(|it| Arc::clone(&it.tiered)).unwrap_or_default(),
        };
        partition.tiered.store(tiered.map(Arc::new));

        let has_enough_in_sync = partition.has_enough_in_sync();
        self.partitions.put(topic.id, number, Arc::new(partition));
        if leads && let Some(coordinators) = self.coordinators_of(&topic.name) {
            coordinators.lead(number, PartitionLog { log, leader_epoch: known.leader_epoch, has_enough_in_sync });
        }
    }
}
