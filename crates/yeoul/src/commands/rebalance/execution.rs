//! Sends the requests of a schedule, and prints the progress.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use client::{ClientError, Cluster, ElectionType};
use protocol::{ErrorCode, TopicPartition};
use tokio::time::sleep;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::units::{counted, span};

use super::plan::{Move, Plan, some_of};
use super::report::{self, Effort};
use super::schedule::{Observation, Schedule};
use super::state_file::StateFile;
use super::survey::{Disks, assignments, live_brokers};
use super::throttles::{Rates, Throttles};
use super::{RebalanceArgs, is_temporary, retry};

/// The pause between two rounds grows from the first to the second value while no move changes.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The pause between two progress lines is a tenth of the elapsed time, within these limits.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(2);
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(20);

/// The execution of a plan.
pub struct Execution<'a> {
    cluster: &'a mut Cluster,
    args: &'a RebalanceArgs,
    rates: &'a Rates,
    plan: &'a Plan,
    throttles: Throttles<'a>,
    schedule: Schedule,
    start: Instant,
    next_report: Duration,
    /// The reasons for stuck moves in the last report.
    reasons: BTreeSet<String>,
}

impl<'a> Execution<'a> {
    /// Prepares an execution.
    pub fn new(
        cluster: &'a mut Cluster,
        args: &'a RebalanceArgs,
        file: &'a mut StateFile,
        rates: &'a Rates,
        plan: &'a Plan,
    ) -> Execution<'a> {
        Execution {
            cluster,
            args,
            rates,
            plan,
            throttles: Throttles::new(file),
            schedule: Schedule::new(plan.moves.clone(), args.concurrent_moves.into()),
            start: Instant::now(),
            next_report: REPORT_INTERVAL_MIN,
            reasons: BTreeSet::new(),
        }
    }

    /// Executes all moves, and removes the throttles. Fails at the end if it had to abandon a move.
    pub async fn run(mut self) -> Result<(), Failure> {
        let mut pause = PAUSE_MIN;
        while let before @ 1.. = self.schedule.unfinished().count() {
            self.round().await?;
            pause = if self.schedule.unfinished().count() < before { PAUSE_MIN } else { PAUSE_MAX.min(pause * 3 / 2) };
            sleep(pause).await;
        }
        self.throttles.remove(self.cluster).await?;

        for (reason, partitions) in &self.schedule.failures {
            say(format_args!("Cannot move {}: {reason}", some_of(partitions)));
        }
        if !self.schedule.failures.is_empty() {
            return Err(Failure::failed("the plan is incomplete. Repeat the command for a new plan"));
        }

        if !self.plan.moves.is_empty() {
            let partitions = counted(self.plan.moves.len(), "partition");
            let time = self.start.elapsed().as_secs_f64();
            self.args.remark(&format!("Done: changed {partitions} in {}.", span(time)));
        }
        Ok(())
    }

    async fn round(&mut self) -> Result<(), Failure> {
        let is_report_due = self.start.elapsed() >= self.next_report;
        let live = retry(async || live_brokers(self.cluster).await).await?;
        self.schedule.admit(&live);

        let topics =
            Vec::from_iter(self.schedule.active().map(|it| it.partition.topic.to_string()).collect::<BTreeSet<_>>());
        let partitions = retry(async || assignments(self.cluster, Some(&topics)).await).await?;
        let mut observation = Observation { live, partitions, ..Observation::default() };
        if is_report_due {
            self.observe_disks(&mut observation).await;
        }

        let requests = self.schedule.advance(&observation, self.start.elapsed());
        // The throttles come first. Otherwise a new move would start to copy at full speed.
        self.throttles.limit(self.cluster, self.schedule.active(), self.rates, &observation.live).await?;
        self.reassign(requests.reassignments).await?;
        self.elect(&requests.elections).await?;

        if is_report_due {
            self.report(&observation);
        }
        Ok(())
    }

    /// Ignores errors, because only the reports need the disks.
    async fn observe_disks(&mut self, observation: &mut Observation) {
        let destinations: BTreeSet<i32> = self.schedule.active().flat_map(Move::added).collect();
        for &id in destinations.intersection(&observation.live) {
            if let Ok(log_dirs) = self.cluster.describe_log_dirs(id).await {
                observation.disks.insert(id, Disks::of(log_dirs));
            }
        }
    }

    async fn reassign(&mut self, targets: BTreeMap<TopicPartition, Option<Vec<i32>>>) -> Result<(), ClientError> {
        if targets.is_empty() {
            return Ok(());
        }

        let adds_replicas = self.args.min_replicas.is_some();
        let request = async || match self.cluster.alter_partition_reassignments(&targets, adds_replicas).await {
            // Apache Kafka can protect the replication factor since 4.1.
            Err(ClientError::Encode(_)) => self.cluster.alter_partition_reassignments(&targets, true).await,
            outcome => outcome,
        };

        for (partition, result) in retry(request).await? {
            match result {
                Ok(()) if targets.get(&partition) == Some(&None) => {}
                Ok(()) => self.schedule.accept(partition),
                Err(error) => self.handle_rejection(partition, &error),
            }
        }
        Ok(())
    }

    async fn elect(&mut self, partitions: &[TopicPartition]) -> Result<(), ClientError> {
        if partitions.is_empty() {
            return Ok(());
        }
        let request = async || self.cluster.elect_leaders(ElectionType::Preferred, Some(partitions)).await;
        for (partition, result) in retry(request).await? {
            if let Err(error) = result {
                self.handle_rejection(partition, &error);
            }
        }
        Ok(())
    }

    /// After a temporary error, the next round repeats the request if the move still needs it.
    fn handle_rejection(&mut self, partition: TopicPartition, error: &ClientError) {
        let is_needless =
            matches!(error.code(), Some(ErrorCode::ElectionNotNeeded | ErrorCode::NoReassignmentInProgress));
        if !is_temporary(error) && !is_needless {
            self.schedule.abandon(partition, error.to_string());
        }
    }

    fn report(&mut self, observation: &Observation) {
        let now = self.start.elapsed();
        self.next_report = now + (now / 10).clamp(REPORT_INTERVAL_MIN, REPORT_INTERVAL_MAX);
        let left = Effort::of(self.schedule.unfinished(), self.rates);
        if left.moves > 0 {
            self.args.remark(&report::progress(Effort::of(self.plan.moves.iter(), self.rates), left, now));
        }

        let stuck = self.schedule.stuck(observation, self.rates, now);
        for (reason, partitions) in stuck.iter().filter(|(reason, _)| !self.reasons.contains(*reason)) {
            say(format_args!("Waiting for {}: {reason}.", some_of(partitions)));
        }
        self.reasons = stuck.into_keys().collect();
    }
}
