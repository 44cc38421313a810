//! Restores the groups' offsets, and the start offsets of share groups. An offset that the new cluster has already can
//! be that of an early consumer.

use std::collections::{BTreeMap, BTreeSet};

use client::ClientError;
use protocol::messages::{TierGroup, TierGroupOffset};
use protocol::{ErrorCode, TopicPartition};

use super::steps::{self, Step};
use super::target::{Target, retry};
use super::{Failure, Restore};
use crate::units::counted;

const RECEIPT: &str = "offsets";
const SHARE_RECEIPT: &str = "share-offsets";

/// The topics, partitions and offsets that any run has committed for a group.
type Restored = BTreeSet<(String, i32, i64)>;
type Receipt = BTreeMap<String, Restored>;

fn entry(it: &TierGroupOffset) -> (String, i32, i64) {
    (it.topic.clone(), it.partition, it.offset)
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Commit,
    /// The group has continued from the restored offset.
    Keep,
    Conflict,
}

/// An equal offset gets a commit too. That restores its metadata, and fails while a consumer has its own position.
fn judge(wanted: &TierGroupOffset, found: Option<i64>, restored: &Restored) -> Verdict {
    match found {
        Some(_) if restored.contains(&entry(wanted)) => Verdict::Keep,
        // The coordinator commits 0 for a consumer that has found the partition still empty.
        Some(0) => Verdict::Commit,
        Some(offset) if offset != wanted.offset => Verdict::Conflict,
        _ => Verdict::Commit,
    }
}

fn remedy(error: &ClientError) -> &'static str {
    match error.code() {
        Some(ErrorCode::GroupAuthorizationFailed) => {
            "Check the new cluster's ACLs, the group's reservation, and `yeoul.group.auto.create.enable`"
        }
        _ => "Its consumers must be stopped",
    }
}

impl Restore<'_> {
    /// Restores all kinds of groups. Returns the steps that set the offsets which it could not restore.
    pub(super) async fn all_groups(
        &self,
        groups: Vec<TierGroup>,
        share_groups: Vec<TierGroup>,
    ) -> Result<Vec<Step>, Failure> {
        for group in groups.iter().chain(&share_groups) {
            self.note_deleted_records(group);
        }
        let mut resets = self.groups(self.limited(groups)).await?;
        resets.extend(self.share_groups(self.limited(share_groups)).await?);
        Ok(resets)
    }

    /// An offset below the start of its partition rises, so the new cluster shows no sign of that loss.
    fn note_deleted_records(&self, group: &TierGroup) {
        let mut report = self.report.borrow_mut();
        let limited = report.limit(group.clone(), &self.source.image);
        let stored = BTreeMap::from_iter(group.offsets.iter().map(|it| ((&it.topic, it.partition), it.offset)));
        for TierGroupOffset { topic, partition, offset, .. } in &limited.offsets {
            let old = stored[&(topic, *partition)];
            if old < *offset {
                report.missing.push(format!(
                    "{} of {topic}-{partition} that group `{}` had not read. Its offset rises from {old} to {offset}",
                    counted((offset - old) as usize, "record"),
                    group.group_id
                ));
            }
        }
    }

    async fn groups(&self, groups: Vec<TierGroup>) -> Result<Vec<Step>, Failure> {
        let Some(target) = &self.target else {
            self.report.borrow_mut().groups = groups.len();
            return Ok(Vec::new());
        };

        let mut receipt: Receipt = target.receipt(RECEIPT).await?.unwrap_or_default();
        let mut conflicts = Vec::new();
        for group in groups {
            let group_id = group.group_id.clone();
            match restore(target, group, receipt.entry(group_id.clone()).or_default()).await {
                Ok(offsets) if offsets.is_empty() => self.report.borrow_mut().groups += 1,
                Ok(offsets) => {
                    self.note_problem(format!("group `{group_id}` has other offsets than the backup. See the steps"));
                    conflicts
                        .push(steps::for_conflict(&TierGroup { group_id, offsets }, &self.options.cluster_flags()));
                }
                Err(error) => self.note_problem(format!("group `{group_id}`: {error}. {}", remedy(&error))),
            }
        }
        target.store_receipt(RECEIPT, &receipt).await?;
        Ok(conflicts)
    }

    /// Share groups repeat the records from their start offsets on.
    async fn share_groups(&self, groups: Vec<TierGroup>) -> Result<Vec<Step>, Failure> {
        let target = match &self.target {
            Some(target) if !groups.is_empty() => target,
            _ => {
                self.report.borrow_mut().share_groups = groups.len();
                return Ok(Vec::new());
            }
        };

        let mut receipt: Receipt = target.receipt(SHARE_RECEIPT).await?.unwrap_or_default();
        let mut resets = Vec::new();
        for group in groups {
            match restore_share_group(target, &group, receipt.entry(group.group_id.clone()).or_default()).await {
                Ok(()) => self.report.borrow_mut().share_groups += 1,
                Err(error) => {
                    self.note_problem(format!("share group `{}`: {error}. {}", group.group_id, remedy(&error)));
                    resets.push(steps::for_share_group(&group, &self.options.cluster_flags()));
                }
            }
        }
        target.store_receipt(SHARE_RECEIPT, &receipt).await?;
        Ok(resets)
    }

    /// Notes the groups whose offsets in the backup have changed since a finished restore.
    pub(super) async fn compare_groups(&self, target: &Target) -> Result<(), Failure> {
        let Some(mut receipt) = target.receipt::<Receipt>(RECEIPT).await? else { return Ok(()) };
        for group in self.limited(self.source.offsets().await?.0) {
            let restored = receipt.remove(&group.group_id).unwrap_or_default();
            if group.offsets.iter().any(|it| !restored.contains(&entry(it))) {
                self.note_newer([format!("offsets of group `{}`", group.group_id)]);
            }
        }
        Ok(())
    }

    fn limited(&self, groups: Vec<TierGroup>) -> Vec<TierGroup> {
        let report = self.report.borrow();
        groups.into_iter().map(|it| report.limit(it, &self.source.image)).filter(|it| !it.offsets.is_empty()).collect()
    }
}

/// Returns the offsets in conflict.
async fn restore(
    target: &Target,
    group: TierGroup,
    restored: &mut Restored,
) -> Result<Vec<TierGroupOffset>, ClientError> {
    let known = target.cluster.share_connections().group_offsets(&group.group_id).await?;
    let mut commits = Vec::new();
    let mut conflicts = Vec::new();
    for wanted in group.offsets {
        let found = known.get(&TopicPartition::new(wanted.topic.as_str(), wanted.partition)).map(|it| it.offset);
        match judge(&wanted, found, restored) {
            Verdict::Commit => commits.push(wanted),
            Verdict::Conflict => conflicts.push(wanted),
            Verdict::Keep => {}
        }
    }

    target.commit(&group.group_id, &commits).await?;
    restored.extend(commits.iter().map(entry));
    Ok(conflicts)
}

/// Replaces the start offset of an early consumer too, because that can be beyond the restored records.
async fn restore_share_group(target: &Target, group: &TierGroup, restored: &mut Restored) -> Result<(), ClientError> {
    let wanted = group.offsets.iter().filter(|it| !restored.contains(&entry(it)));
    let wanted = Vec::from_iter(wanted.map(|it| (TopicPartition::new(it.topic.as_str(), it.partition), it.offset)));
    if wanted.is_empty() {
        return Ok(());
    }

    retry(&target.cluster, async |cluster| {
        cluster.alter_share_group_offsets(&group.group_id, &wanted).await?.into_values().collect::<Result<(), _>>()
    })
    .await?;
    restored.extend(group.offsets.iter().map(entry));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_offset_counts_only_after_a_run_has_restored_the_backups_offset() {
        let wanted = TierGroupOffset { topic: "orders".into(), offset: 7, ..Default::default() };
        let after =
            |earlier| [None, Some(7), Some(9)].map(|it| judge(&wanted, it, &[("orders".into(), 0, earlier)].into()));
        assert_eq!(after(7), [Verdict::Commit, Verdict::Keep, Verdict::Keep]);
        assert_eq!(after(6), [Verdict::Commit, Verdict::Commit, Verdict::Conflict]);
        assert_eq!(judge(&wanted, Some(0), &Restored::new()), Verdict::Commit);
    }
}
