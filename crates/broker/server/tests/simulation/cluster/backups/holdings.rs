//! An emptier state never replaces the last copy of records, offsets or schemas.

use std::collections::{BTreeMap, BTreeSet};

use super::super::clients::Clients;
use super::super::events::Event;
use super::super::unclean::UNCLEAN_TOPIC;
use super::moment::{Moment, Restored};

/// The part of the earlier restores that each later one must return too.
#[derive(Default)]
pub struct Holdings {
    /// By topic and partition.
    ends: BTreeMap<(&'static str, i32), i64>,
    commits: BTreeSet<i64>,
    subjects: BTreeSet<String>,
}

impl Holdings {
    pub fn check(&self, clients: &Clients, moment: &Moment, restored: &Restored) {
        let title = format!("the backup at {} has lost", moment.seconds());
        for (partition, old_end) in &self.ends {
            let end = restored.copies.iter().find(|it| (it.topic, it.number) == *partition).map(|it| it.end);
            assert!(end >= Some(*old_end), "{title} records: {partition:?} ends at {end:?} instead of {old_end}");
        }

        // A leader from a snapshot is outside the fault model. It uploads its old offsets of groups and its old
        // schemas, and the next leader corrects them.
        if moment.has_outdated_leader {
            return;
        }

        let lost = &self.commits - &commits(restored);
        assert!(lost.is_empty(), "{title} the offsets of the groups {lost:?}");
        clients.events.add_if(!self.commits.is_empty(), Event::OffsetsInBackup);

        let lost = &self.subjects - &restored.subjects;
        assert!(lost.is_empty(), "{title} the schemas {lost:?}");
    }

    pub fn add(&mut self, clients: &Clients, moment: &Moment, restored: Restored) {
        // The store ends its backups with the last copy of any topic. So far, only a temporary topic may have one.
        if restored.copies.is_empty() {
            return;
        }

        for copy in &restored.copies {
            // An unclean leader can drop tail backups. Any leader discards an uncommitted upload, and repeats it.
            if copy.topic != UNCLEAN_TOPIC && !moment.uploading_topics.contains(copy.topic) {
                self.ends.insert((copy.topic, copy.number), copy.end);
            }
        }

        // A backup can have a commit that then fails. Only the next commit proves its acknowledgement.
        let stored = commits(&restored);
        self.commits.extend(stored.iter().filter(|it| stored.contains(&(**it + 1))));
        self.subjects.extend(restored.subjects.into_iter().filter(|it| clients.schemas.keeps(it)));
    }
}

/// Returns the offsets of the groups that are named after their only commit.
fn commits(restored: &Restored) -> BTreeSet<i64> {
    let mut commits = BTreeSet::new();
    for group in &restored.groups {
        let Ok(offset) = group.group_id.parse::<i64>() else { continue };
        assert_eq!(Vec::from_iter(group.offsets.iter().map(|it| it.offset)), [offset], "the backup has a wrong offset");
        commits.insert(offset);
    }
    commits
}
