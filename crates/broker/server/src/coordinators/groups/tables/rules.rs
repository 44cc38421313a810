//! Decides how far the tables and the views of a topic let compaction go. Pure.

use std::collections::BTreeMap;

use columns::commit_mark::{APPEND, APPEND_BY_PATTERN, UPSERT};
use config::keys::topic::{
    YEOUL_TABLE_ENABLE, YEOUL_TABLE_MAINTENANCE, YEOUL_TABLE_MODE, YEOUL_TABLE_PARTITION_BY, YEOUL_TABLE_RETENTION_MS,
    YEOUL_VIEW_FILE,
};
use diagnostics::LAKE_GROUP;
use metadata::Image;
use protocol::messages::TierGroup;
use protocol::view::GROUP_PREFIX;
use protocol::{PartitionId, Uuid};

/// The registered tables and the runners of views that have reported offsets, by topic id and group.
pub(super) struct Progress(BTreeMap<Uuid, BTreeMap<String, Table>>);

#[derive(Default)]
struct Table {
    mark: String,
    /// The first offset that the table lacks, by partition.
    offsets: BTreeMap<i32, i64>,
}

/// The first offset that compaction must leave.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hold {
    pub(super) offset: i64,
    /// `None` if no append table has reported offsets.
    pub(super) group: Option<String>,
}

impl Progress {
    pub(super) fn new(image: &Image, groups: Vec<TierGroup>) -> Progress {
        let mut topics = BTreeMap::<Uuid, BTreeMap<String, Table>>::new();
        for TierGroup { group_id, offsets } in groups {
            for offset in offsets {
                let counts = is_runner(&group_id) || image.configs.has_registered_table(&offset.topic);
                let topic = image.topics.by_name(&offset.topic).filter(|_| counts);
                let Some(topic) = topic.filter(|it| offset.topic_id.is_zero() || offset.topic_id == it.id) else {
                    continue;
                };
                let table = topics.entry(topic.id).or_default().entry(group_id.clone()).or_default();
                table.offsets.insert(offset.partition, offset.offset);
                if !offset.metadata.is_empty() {
                    table.mark = offset.metadata;
                }
            }
        }
        Progress(topics)
    }
}

/// Whether a committed offset with this metadata is the progress of a table or a view.
/// The offsets of earlier versions have no mark, so only the default group of the lake reveals them.
pub(super) fn is_of_table(group_id: &str, metadata: &str) -> bool {
    group_id == LAKE_GROUP || is_runner(group_id) || [APPEND, APPEND_BY_PATTERN, UPSERT].contains(&metadata)
}

fn is_runner(group_id: &str) -> bool {
    group_id.starts_with(GROUP_PREFIX)
}

/// Whether the compaction of a topic depends on the offsets of groups.
pub(super) fn needs_offsets(image: &Image, topic: &str) -> bool {
    may_wait(image, topic) && (image.configs.may_have_table(topic) || !controller::totals_of(image, topic).is_empty())
}

/// `yeoul.table.enable=false` ends each wait, also for a lake with `--topics`, and for the views of other users.
fn may_wait(image: &Image, topic: &str) -> bool {
    image.configs.of_topic(topic).get(YEOUL_TABLE_ENABLE) != Some(false)
}

/// Returns `None` if no table and no view needs the old records of a partition. Without `progress`, all may need them.
pub(super) fn hold(image: &Image, progress: Option<&Progress>, id: PartitionId) -> Option<Hold> {
    let topic = image.topics.by_id(id.topic_id).filter(|topic| may_wait(image, &topic.name))?;

    let mut holds = Vec::from_iter(hold_of_tables(image, progress, id));
    for view in controller::totals_of(image, &topic.name) {
        let group =
            format!("{GROUP_PREFIX}{}", image.configs.of_topic(&view).text(YEOUL_VIEW_FILE).unwrap_or_default());
        // The offsets of a stopped runner expire, but its totals still need the records.
        let offset =
            progress.and_then(|Progress(topics)| topics.get(&id.topic_id)?.get(&group)?.offsets.get(&id.partition));
        holds.push(Hold { offset: offset.copied().unwrap_or(0), group: Some(group) });
    }
    holds.into_iter().min()
}

fn hold_of_tables(image: &Image, progress: Option<&Progress>, id: PartitionId) -> Option<Hold> {
    let whole_log = Some(Hold { offset: 0, group: None });
    let topic = image.topics.by_id(id.topic_id).filter(|topic| image.configs.may_have_table(&topic.name))?;
    let Some(Progress(topics)) = progress else { return whole_log };

    let settings = image.configs.of_topic(&topic.name);
    let is_enabled = settings.get(YEOUL_TABLE_ENABLE) == Some(true);
    let mode = settings.text(YEOUL_TABLE_MODE);

    // A table with rows keeps its mode, so an append table counts whatever mode the topic has.
    let is_awaited = |table: &Table| match table.mark.as_str() {
        APPEND_BY_PATTERN => true,
        APPEND => is_enabled,
        UPSERT => false,
        _ => is_enabled && mode != Some("upsert"),
    };
    let hold_of = |(group, table): (&String, &Table)| Hold {
        offset: table.offsets.get(&id.partition).copied().unwrap_or(0),
        group: Some(group.clone()),
    };
    let tables = topics.get(&id.topic_id).into_iter().flatten();
    if let Some(slowest) = tables.filter(|(group, table)| !is_runner(group) && is_awaited(table)).map(hold_of).min() {
        return Some(slowest);
    }

    // Only an append table obeys these settings. Any group can commit the mark of an upsert table, so it ends no wait.
    let needs_append = settings.get(YEOUL_TABLE_RETENTION_MS).is_some_and(|ms| ms >= 0)
        || settings.text(YEOUL_TABLE_PARTITION_BY).is_some_and(|period| period != "none")
        || settings.text(YEOUL_TABLE_MAINTENANCE) == Some("external");
    let asks_for_append = mode.map_or(needs_append, |mode| mode == "append");
    if is_enabled && asks_for_append { whole_log } else { None }
}

#[cfg(test)]
mod tests {
    use metadata::{Delta, ResourceType};
    use protocol::messages::{ConfigRecord, MetadataRecord, TierGroupOffset, TopicRecord};

    use super::*;

    const TOPIC_ID: Uuid = Uuid([1; 16]);
    const ENABLED: (&str, &str) = ("yeoul.table.enable", "true");
    const DISABLED: (&str, &str) = ("yeoul.table.enable", "false");
    /// A name that is a location stands for a registration.
    const REGISTERED: (&str, &str) = ("/lake", "User:lake");

    fn image(settings: &[(&str, &str)]) -> Image {
        let mut records: Vec<MetadataRecord> = vec![TopicRecord { name: "t".to_owned(), topic_id: TOPIC_ID }.into()];
        for (name, value) in settings {
            let resource_type = if name.starts_with('/') { ResourceType::TABLE.0 } else { ResourceType::TOPIC.0 };
            let (name, value) = ((*name).to_owned(), Some((*value).to_owned()));
            records.push(ConfigRecord { resource_type, resource_name: "t".to_owned(), name, value }.into());
        }

        let mut image = Image::default();
        for record in &records {
            image.apply(record, &mut Delta::default()).expect("the record is valid");
        }
        image
    }

    /// Returns the hold of a partition, if each mark has its own group with an offset for partition 0.
    fn held_at(settings: &[(&str, &str)], marks: &[(&str, i64)], partition: i32) -> Option<i64> {
        let group = |(mark, offset): &(&str, i64)| {
            let metadata = (*mark).to_owned();
            let offsets =
                vec![TierGroupOffset { topic: "t".to_owned(), offset: *offset, metadata, ..Default::default() }];
            TierGroup { group_id: offset.to_string(), offsets }
        };
        let image = image(settings);
        let progress = Progress::new(&image, marks.iter().map(group).collect());
        hold(&image, Some(&progress), PartitionId::new(TOPIC_ID, partition)).map(|hold| hold.offset)
    }

    #[test]
    fn before_the_first_report_only_a_future_append_table_holds_the_log() {
        let with = |setting| held_at(&[ENABLED, setting], &[], 0);
        assert_eq!(with(("yeoul.table.mode", "append")), Some(0));
        assert_eq!(with(("yeoul.table.retention.ms", "5")), Some(0));
        assert_eq!([with(("yeoul.table.mode", "upsert")), with(REGISTERED)], [None, None]);
        assert_eq!(held_at(&[REGISTERED, ("yeoul.table.mode", "append")], &[], 0), None);
    }

    #[test]
    fn each_possible_table_holds_the_log_until_the_coordinators_have_answered() {
        let is_held = |settings| hold(&image(settings), None, PartitionId::new(TOPIC_ID, 0)).is_some();
        assert!(is_held(&[ENABLED]) && is_held(&[REGISTERED]) && !is_held(&[]) && !is_held(&[REGISTERED, DISABLED]));
    }

    #[test]
    fn the_slowest_append_table_counts_and_a_new_partition_is_unread() {
        let marks = [(APPEND, 7), (APPEND_BY_PATTERN, 5), (UPSERT, 1)];
        assert_eq!([0, 1].map(|partition| held_at(&[ENABLED, REGISTERED], &marks, partition)), [Some(5), Some(0)]);
    }

    #[test]
    fn only_the_mark_of_an_append_table_overrides_the_mode_of_the_topic() {
        let with = |mode, mark| held_at(&[ENABLED, REGISTERED, ("yeoul.table.mode", mode)], &[(mark, 7)], 0);
        assert_eq!([with("upsert", APPEND), with("append", UPSERT)], [Some(7), Some(0)]);
        assert_eq!([held_at(&[ENABLED, REGISTERED], &[("", 7)], 0), with("upsert", "")], [Some(7), None]);
    }

    #[test]
    fn marks_count_only_for_a_registered_table() {
        for mark in [APPEND, APPEND_BY_PATTERN, UPSERT, ""] {
            assert_eq!(held_at(&[ENABLED], &[(mark, 7)], 0), None);
            assert_eq!(held_at(&[ENABLED, ("yeoul.table.mode", "append")], &[(mark, 7)], 0), Some(0));
        }
    }

    #[test]
    fn a_table_of_a_pattern_needs_no_setting_but_can_be_turned_off() {
        assert_eq!(held_at(&[REGISTERED, DISABLED], &[(APPEND_BY_PATTERN, 7)], 0), None);
        assert_eq!([APPEND, APPEND_BY_PATTERN].map(|mark| held_at(&[REGISTERED], &[(mark, 7)], 0)), [None, Some(7)]);
    }
}
