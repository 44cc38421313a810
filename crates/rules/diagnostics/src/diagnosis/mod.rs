//! Finds the reason why a group is behind. `docs/how-to/operate/lag.md` lists the causes.

mod obstacles;

use std::sync::Arc;

use crate::capacity::{HEADROOM, capacity};
use crate::forecast::{AWAITS_COMMIT, STEADY_MS_MAX};
use crate::{
    Client, CollisionKind, Diagnosis, Forecast, Group, GroupPartition, GroupTopic, GroupType, Lag, Lookup, Member,
    Sample, Trend,
};

/// Kafka's states of a group whose members wait for an assignment.
pub(crate) const REBALANCING: [&str; 4] = ["PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling"];
/// The last message of a partition, and its transaction marker.
const LAST_OFFSETS: u64 = 2;

/// A group that is behind, with the partition that decides its diagnosis.
#[derive(Clone, Copy)]
struct Behind<'a> {
    sample: &'a Sample,
    group: &'a Group,
    topic: &'a GroupTopic,
    worst: &'a GroupPartition,
}

impl Sample {
    /// Returns the reason why a group is behind. `None` if the group keeps up or catches up, or if the figures show no
    /// reason.
    pub fn diagnosis(&self, group: &Group) -> Option<Diagnosis> {
        let is_at_risk =
            matches!(group.progress.forecast, Forecast::LosesMessages { .. } | Forecast::LostMessages { .. });
        // Members that drop out or wait for a quota may never reach their first commit.
        let is_at_risk = is_at_risk || matches!(group.progress.lag, Lag::NOT_STARTED | Lag::COMMIT_MISSING);
        // The members of a streams group that is not ready have no tasks, because topics are missing.
        if (!is_at_risk && !group.progress.lag.is_behind()) || &*group.state == "NotReady" {
            return None;
        }

        // Three kinds of partitions must not hide a slow one: those that wait for another partition, those that wait
        // for retries or stragglers, and those at their last message, which may be processed already.
        let rank = |(topic, read): &(&GroupTopic, &GroupPartition)| {
            let is_waiting =
                group.find_withheld(topic, read).is_some() || read.has_mostly_retries() || read.has_only_stragglers();
            let matters = read.lag.is_behind() && !is_waiting;
            let lacks_commit = read.lag == Lag::COMMIT_MISSING;
            (matters, matters && !read.is_at_last_message(), lacks_commit, read.lag.ms())
        };
        let (topic, worst) = group.partitions().max_by_key(rank)?;
        let behind = Behind { sample: self, group, topic, worst };
        if worst.committed_offset.is_none() {
            return behind.dropouts().or_else(|| behind.delayed_fetches()).or_else(|| behind.missing_commit());
        }
        if topic.progress.forecast == AWAITS_COMMIT {
            return None;
        }

        // A group whose members crash is often empty or rebalancing, so its dropouts come first.
        let obstacle = behind.dropouts().or_else(|| behind.no_members()).or_else(|| behind.open_transaction());
        let obstacle = obstacle.or_else(|| behind.rebalancing()).or_else(|| behind.withheld());
        // A member that waits for the broker can commit so rarely that it looks stalled.
        let obstacle = obstacle.or_else(|| behind.rewind()).or_else(|| behind.delayed_fetches());
        obstacle.or_else(|| behind.standstill()).or_else(|| behind.slowness())
    }
}

impl Behind<'_> {
    fn no_members(self) -> Option<Diagnosis> {
        let Behind { group, .. } = self;
        // Consumers that assign partitions to themselves commit offsets without being members.
        let is_read = group.progress.consumed_per_second.is_some_and(|rate| rate != 0.0);
        if !group.members.is_empty() || is_read {
            return None;
        }
        Some(Diagnosis::NoMembers { committed_ms: group.committed_ms() })
    }

    fn missing_commit(self) -> Option<Diagnosis> {
        let Some((topic, partition)) = self.group.overdue_partition(self.sample.at_ms) else {
            return self.no_members();
        };
        self.group.other_application().or(Some(Diagnosis::NoFirstCommit { topic, partition }))
    }

    fn rebalancing(self) -> Option<Diagnosis> {
        if !self.group.is_rebalancing() {
            return None;
        }

        let last = self.group.obstacles.as_ref().and_then(|obstacles| obstacles.rebalance.clone());
        Some(Diagnosis::Rebalancing { since_ms: self.group.state_since_ms, last })
    }

    /// Explains an offset that does not advance.
    fn standstill(self) -> Option<Diagnosis> {
        let Behind { group, topic, worst, .. } = self;
        let Some(member) = worst.member else { return self.without_member() };
        // A member or a partition does not limit a share group, because several members can read each partition.
        if !worst.is_stalled() || group.group_type == GroupType::Share {
            return None;
        }

        if worst.tenure.is_new {
            return group.other_application().or(Some(Diagnosis::Measuring));
        }
        let is_new = worst.pace.is_some_and(|pace| pace.waited_ms(self.sample.at_ms) < STEADY_MS_MAX);
        if is_new || group.held_by(member).any(|read| read.consumed_per_second.is_none() && read.lag.is_behind()) {
            return Some(Diagnosis::Measuring);
        }
        if !group.held_by(member).any(GroupPartition::advances) {
            return group
                .other_application()
                .or_else(|| self.harmless_standstill())
                .or_else(|| group.stalled_member(member));
        }

        // Clients work through the fetched messages of a partition before they turn to the next partition.
        let is_busy = group.held_by(member).any(|read| read.advances() && read.lag.is_behind());
        if is_busy {
            return None;
        }
        group
            .foreign_assignment()
            .or_else(|| self.harmless_standstill())
            .or_else(|| group.stuck_partition(topic, worst))
    }

    fn without_member(self) -> Option<Diagnosis> {
        let Behind { group, topic, worst, .. } = self;
        if self.is_between_members() || (group.members.is_empty() && !worst.is_stalled()) {
            return None;
        }
        if !topic.partitions.iter().any(GroupPartition::advances) {
            return group.foreign_assignment().or_else(|| Some(Diagnosis::Unassigned { topic: topic.topic.clone() }));
        }
        if !group.members.is_empty() {
            return None;
        }

        // Consumers that assign partitions to themselves read the rest of the topic.
        self.harmless_standstill().or_else(|| group.stuck_partition(topic, worst))
    }

    /// Finds the offsets at which a healthy consumer can stand still too.
    fn harmless_standstill(self) -> Option<Diagnosis> {
        let topic = self.topic.topic.clone();
        let partition = self.worst.partition;
        let is_lost = matches!(self.topic.progress.forecast, Forecast::LostMessages { .. });
        if is_lost && self.worst.committed_offset < Some(self.worst.position) {
            return Some(Diagnosis::DeletedOffset { topic, partition });
        }

        if !self.worst.is_at_last_message() {
            return None;
        }
        let offset = self.worst.next_offset()?;
        Some(Diagnosis::LastMessage { topic, partition, offset })
    }

    /// Whether members read the rest of the topic, so that the coordinator is about to assign the partition.
    fn is_between_members(self) -> bool {
        self.worst.member.is_none() && self.topic.partitions.iter().any(|read| read.member.is_some())
    }

    /// Explains offsets that advance too slowly.
    fn slowness(self) -> Option<Diagnosis> {
        let Behind { sample, group, topic, worst } = self;
        // The speed of the members does not explain a straggler.
        if worst.has_only_stragglers() {
            return self.retries();
        }
        if self.is_between_members()
            || matches!(group.progress.forecast, Forecast::KeepsUp | Forecast::CatchesUp { .. })
        {
            return None;
        }

        if let Some(retries) = self.retries() {
            return Some(retries);
        }

        // The messages of withheld partitions are not the fault of the members, and the topic has only just grown.
        if let Some(withheld) = topic.partitions.iter().find_map(|read| Behind { worst: read, ..self }.withheld()) {
            return Some(withheld);
        }

        // Without its rate, the partition may still turn out to be stalled.
        // Without the rate of another partition, its member seems slower.
        let lacks_rate = |read: &GroupPartition| {
            (read.messages_behind.is_some() && read.consumed_per_second.is_none())
                || (read.tenure.is_new && read.is_stalled())
        };
        if group.partitions().any(|(_, read)| lacks_rate(read))
            || worst.consumed_per_second.is_none()
            || worst.produced_per_second.is_none()
        {
            return Some(Diagnosis::Measuring);
        }

        if let Some(hot) = sample.serial_key(group) {
            return Some(hot);
        }
        let exceeds_member =
            group.group_type != GroupType::Share && worst.produced_per_second > group.member_per_second();
        if exceeds_member && let Some(hot) = sample.hot_partition(topic, worst) {
            return Some(hot);
        }
        sample.too_slow(group, topic)
    }
}

impl Member {
    fn client(&self) -> Client {
        Client { client_id: self.client_id.clone(), host: self.host.clone() }
    }
}

impl Sample {
    fn too_slow(&self, group: &Group, read: &GroupTopic) -> Option<Diagnosis> {
        let (consumed_per_second, produced_per_second) =
            group.progress.consumed_per_second.zip(group.progress.produced_per_second)?;
        let members = group.members.len();
        let member_per_second = group.member_per_second()?;
        if consumed_per_second >= produced_per_second {
            return None;
        }

        let produced =
            |read: &GroupPartition| read.lasting_rates(self.at_ms).map(|(_, rate)| rate).or(read.produced_per_second);
        let rates = |read: &GroupTopic| read.partitions.iter().map(|read| produced(read).unwrap_or(0.0)).collect();
        let is_read = |read: &&GroupTopic| members == 0 || read.partitions.iter().any(|read| read.member.is_some());
        let topics: Vec<Vec<f64>> = group.topics.iter().filter(is_read).map(rates).collect();

        let capacity = match group.group_type {
            GroupType::Share => crate::Capacity::Members {
                needed: ((produced_per_second * HEADROOM / member_per_second).ceil() as usize).max(members + 1),
            },
            _ => capacity(&topics, members, member_per_second, self.topic(&read.topic)?.partitions.len()),
        };
        Some(Diagnosis::TooSlow {
            consumed_per_second,
            produced_per_second,
            member_per_second,
            members,
            partitions: topics.iter().map(Vec::len).max()?,
            topic: read.topic.clone(),
            capacity,
        })
    }

    fn hot_partition(&self, read: &GroupTopic, worst: &GroupPartition) -> Option<Diagnosis> {
        let hot = self.topic(&read.topic)?.hot_partition().filter(|hot| hot.partition == worst.partition)?;
        Some(Diagnosis::HotPartition {
            topic: read.topic.clone(),
            partition: hot.partition,
            share: hot.share,
            key: self.clues.hot_keys.get(&(read.topic.clone(), hot.partition)).cloned(),
        })
    }

    /// Finds a key that gets more messages than a member of a share group with key order reads.
    fn serial_key(&self, group: &Group) -> Option<Diagnosis> {
        if !group.orders_keys() {
            return None;
        }

        let member_per_second = group.member_per_second()?;
        group.partitions().filter(|(_, read)| read.lag.is_behind()).find_map(|(topic, read)| {
            let key = self.clues.hot_keys.get(&(topic.topic.clone(), read.partition))?;
            let produced = read.produced_per_second?;
            (produced * f64::from(key.messages) / f64::from(key.counted) > member_per_second).then(|| {
                Diagnosis::SerialKey { topic: topic.topic.clone(), partition: read.partition, key: key.clone() }
            })
        })
    }
}

impl GroupPartition {
    pub(crate) fn advances(&self) -> bool {
        self.consumed_per_second > Some(0.0)
    }

    fn has_mostly_retries(&self) -> bool {
        self.waits.zip(self.messages_behind).is_some_and(|(waits, behind)| waits.messages > behind / 2)
    }

    fn is_at_last_message(&self) -> bool {
        self.messages_behind.is_some_and(|count| count <= LAST_OFFSETS)
    }

    /// Returns the offset of the next message. The committed offset can be that of a transaction marker.
    fn next_offset(&self) -> Option<i64> {
        let found = if let Lookup::Message { offset, .. } = self.lookup { offset } else { self.position };
        self.committed_offset.map(|offset| offset.max(self.position).max(found))
    }

    /// Returns the latest time at which the group can have reached its committed offset.
    /// Some clients commit the same offset again.
    fn reached_ms(&self) -> Option<i64> {
        self.commit_rate.map(|commit_rate| commit_rate.reached_ms)
    }

    /// Whether there are unread messages, and the committed offset does not advance.
    pub(crate) fn is_stalled(&self) -> bool {
        self.consumed_per_second == Some(0.0) && self.messages_behind > Some(0) && self.lag.ms() != Some(0)
    }
}

impl Group {
    /// Returns the time of the last commit.
    pub fn committed_ms(&self) -> Option<i64> {
        self.partitions().filter_map(|(_, read)| read.committed_ms).max()
    }

    /// Returns the topic and the number of a partition whose members do not reach their first commit.
    pub(crate) fn overdue_partition(&self, now_ms: i64) -> Option<(Arc<str>, i32)> {
        let is_looping = self.obstacles.as_ref().is_some_and(|it| it.dropout_loop(now_ms).is_some());
        let mut uncommitted = self.partitions().filter(|(_, read)| read.lag == Lag::COMMIT_MISSING);
        let (topic, read) = uncommitted.find(|(_, read)| is_looping || read.tenure.is_overdue(now_ms))?;
        Some((topic.topic.clone(), read.partition))
    }

    fn is_rebalancing(&self) -> bool {
        REBALANCING.contains(&&*self.state)
    }

    /// Whether a share group lets only a single member at a time work on a key.
    pub(crate) fn orders_keys(&self) -> bool {
        self.obstacles.as_ref().is_some_and(|obstacles| obstacles.orders_keys)
    }

    /// Whether a member has partitions of a topic to which it does not subscribe.
    fn has_foreign_assignment(&self) -> bool {
        self.collision.as_ref().is_some_and(|found| found.kind == CollisionKind::ForeignAssignment)
    }

    fn foreign_assignment(&self) -> Option<Diagnosis> {
        if self.has_foreign_assignment() { self.other_application() } else { None }
    }

    fn other_application(&self) -> Option<Diagnosis> {
        let found = self.collision.as_ref().filter(|found| found.is_warning || self.has_foreign_assignment())?;
        let [main_application, application] = [&found.first, &found.second].map(|side| side.label().to_owned());
        Some(Diagnosis::OtherApplication { application, main_application })
    }

    fn stalled_member(&self, index: u32) -> Option<Diagnosis> {
        let member = self.members.get(index as usize)?;
        let stalled = || self.partitions().filter(|(_, read)| read.member == Some(index) && read.is_stalled());
        let (topic, worst) = stalled().max_by_key(|(_, read)| read.lag.ms())?;
        Some(Diagnosis::StalledMember {
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            topic: topic.topic.clone(),
            partition: worst.partition,
            offset: worst.next_offset(),
            member: member.client(),
            committed_ms: stalled().filter_map(|(_, read)| read.reached_ms()).max(),
            stalled_partitions: stalled().count(),
            partitions: self.partitions().count(),
        })
    }

    fn stuck_partition(&self, topic: &GroupTopic, read: &GroupPartition) -> Option<Diagnosis> {
        Some(Diagnosis::StuckPartition {
            member: self.member_of(read).map(Member::client),
            topic: topic.topic.clone(),
            partition: read.partition,
            offset: read.next_offset()?,
            since_ms: read.reached_ms(),
        })
    }

    fn held_by(&self, member: u32) -> impl Iterator<Item = &GroupPartition> {
        self.partitions().map(|(_, read)| read).filter(move |read| read.member == Some(member))
    }

    /// Returns the average rate of the members with a backlog. The other members read only as fast as producers write.
    fn member_per_second(&self) -> Option<f64> {
        if self.group_type == GroupType::Share || self.members.is_empty() {
            return Some(self.progress.consumed_per_second? / self.members.len().max(1) as f64)
                .filter(|rate| *rate > 0.0);
        }

        let mut rates = vec![(0.0, false); self.members.len()];
        for (_, read) in self.partitions() {
            if let Some((rate, has_backlog)) = read.member.and_then(|member| rates.get_mut(member as usize)) {
                *rate += read.consumed_per_second.unwrap_or(0.0);
                *has_backlog |= read.lag.is_behind();
            }
        }

        rates.retain(|(rate, has_backlog)| *has_backlog && *rate > 0.0);
        (!rates.is_empty()).then(|| rates.iter().map(|(rate, _)| rate).sum::<f64>() / rates.len() as f64)
    }

    /// Returns the direction in which the number of unread messages moves.
    pub fn trend(&self) -> Trend {
        let progress = &self.progress;
        match (progress.lag.ms(), progress.consumed_per_second, progress.produced_per_second) {
            (Some(0), ..) => Trend::Steady,
            // Between two commits, the rates of a group that keeps up differ by chance.
            (Some(_), Some(_), _) if progress.forecast == Forecast::KeepsUp => Trend::Steady,
            (Some(_), Some(0.0), _) => Trend::Growing,
            (Some(_), Some(consumed), Some(produced)) if produced > consumed * HEADROOM => Trend::Growing,
            (Some(_), Some(consumed), Some(produced)) if consumed > produced * HEADROOM => Trend::Shrinking,
            (Some(_), Some(_), Some(_)) => Trend::Steady,
            _ => Trend::Unknown,
        }
    }
}
