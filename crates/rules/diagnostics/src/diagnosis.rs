//! Finds the reason why a group is behind.

use crate::{Diagnosis, Forecast, Group, GroupPartition, GroupTopic, GroupType, Sample};

/// Kafka's states of a group whose members wait for an assignment.
const REBALANCING: [&str; 4] = ["PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling"];

impl Sample {
    /// Returns the reason why a group is behind. `None` if the group keeps up or catches up, or if the figures show no reason.
    pub fn diagnosis(&self, group: &Group) -> Option<Diagnosis> {
        let is_at_risk =
            matches!(group.progress.forecast, Forecast::LosesMessages { .. } | Forecast::LostMessages { .. });
        if !is_at_risk && !group.progress.lag.is_behind() {
            return None;
        }
        // Consumers that assign partitions to themselves commit offsets without being members.
        if group.members.is_empty() && group.progress.consumed_per_second.is_none_or(|rate| rate == 0.0) {
            return Some(Diagnosis::NoMembers { committed_ms: group.committed_ms() });
        }
        if REBALANCING.contains(&&*group.state) {
            return Some(Diagnosis::Rebalancing);
        }
        // The members of this streams group have no tasks, because topics are missing.
        if &*group.state == "NotReady" {
            return None;
        }
        // A member or a partition does not limit a share group, because several members can read each partition.
        let is_share = group.group_type == GroupType::Share;
        let (topic, worst) = group.partitions().max_by_key(|(_, read)| read.lag.ms())?;
        match worst.member {
            Some(member) if worst.is_stalled() && !is_share => {
                return group.other_application().or_else(|| group.stalled_member(member));
            }
            None if worst.is_stalled() || !group.members.is_empty() => {
                return Some(Diagnosis::Unassigned { topic: topic.topic.clone() });
            }
            _ => {}
        }
        if matches!(group.progress.forecast, Forecast::KeepsUp | Forecast::CatchesUp { .. }) {
            return None;
        }
        // Without its rate, the partition may still turn out to be stalled.
        worst.consumed_per_second?;
        self.hot_partition(topic, worst).filter(|_| !is_share).or_else(|| group.too_slow())
    }

    fn hot_partition(&self, read: &GroupTopic, worst: &GroupPartition) -> Option<Diagnosis> {
        let hot = self.topic(&read.topic)?.hot_partition().filter(|hot| hot.partition == worst.partition)?;
        Some(Diagnosis::HotPartition { topic: read.topic.clone(), partition: hot.partition, share: hot.share })
    }
}

impl GroupPartition {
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

    fn other_application(&self) -> Option<Diagnosis> {
        let [main_application, application] =
            self.shared().map(|found| [&found.first, &found.second].map(|side| side.label().to_owned()))?;
        Some(Diagnosis::OtherApplication { application, main_application })
    }

    fn stalled_member(&self, index: u32) -> Option<Diagnosis> {
        let member = self.members.get(index as usize)?;
        let stalled = || self.partitions().filter(|(_, read)| read.member == Some(index) && read.is_stalled());
        Some(Diagnosis::StalledMember {
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            committed_ms: stalled().filter_map(|(_, read)| read.committed_ms).max(),
            stalled_partitions: stalled().count(),
            partitions: self.partitions().count(),
        })
    }

    fn too_slow(&self) -> Option<Diagnosis> {
        let (consumed_per_second, produced_per_second) =
            self.progress.consumed_per_second.zip(self.progress.produced_per_second)?;
        let (members, partitions) = (self.members.len(), self.partitions().count());
        (consumed_per_second < produced_per_second).then_some(Diagnosis::TooSlow {
            consumed_per_second,
            produced_per_second,
            members,
            partitions,
        })
    }
}
