use protocol::Uuid;
use protocol::messages::{
    AbortTransactionRecord, BeginTransactionRecord, BrokerRegistrationChangeRecord, ConfigRecord, MetadataRecord,
    PartitionRecord, RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
};
use quorum::PastBatch;

use super::notes::{Author, Target, merge};
use super::*;

const ID: Uuid = Uuid([7; 16]);

fn broker(incarnation: u8) -> MetadataRecord {
    RegisterBrokerRecord { broker_id: 1, incarnation_id: Uuid([incarnation; 16]), ..Default::default() }.into()
}

fn topic() -> MetadataRecord {
    TopicRecord { name: "t".into(), topic_id: ID }.into()
}

fn partition(partition_id: i32) -> MetadataRecord {
    PartitionRecord { topic_id: ID, partition_id, ..Default::default() }.into()
}

fn setting(resource_type: i8, resource: &str, name: &str, value: Option<&str>) -> MetadataRecord {
    ConfigRecord { resource_type, resource_name: resource.into(), name: name.into(), value: value.map(Into::into) }
        .into()
}

fn retention(value: Option<&str>) -> MetadataRecord {
    setting(2, "t", "retention.ms", value)
}

fn retention_changed(from: Option<&str>, to: Option<&str>) -> Event {
    let owner = SettingOwner::Topic("t".into());
    let name = "retention.ms".into();
    Event::SettingChanged { owner, name, from: from.map(Into::into), to: to.map(Into::into), is_sensitive: false }
}

/// Replays batches after a snapshot with one broker and these records.
fn replay(snapshot: &[MetadataRecord], batches: Vec<Vec<MetadataRecord>>) -> History {
    let mut history = History::at(10, [&[broker(1)], snapshot].concat());
    for records in batches {
        let base_offset = history.end_offset;
        let end_offset = history.end_offset + records.len() as i64;
        history.add(PastBatch { base_offset, end_offset, time_ms: base_offset, records });
    }
    history
}

fn events(batches: Vec<Vec<MetadataRecord>>) -> Vec<Event> {
    replay(&[], batches).changes.into_iter().map(|logged| logged.event).collect()
}

#[test]
fn the_records_of_one_request_are_one_change() {
    let batches = vec![
        vec![topic(), retention(Some("1")), partition(0), partition(1)],
        vec![partition(2), partition(3)],
        vec![retention(Some("1")), retention(Some("2")), retention(None)],
        vec![RemoveTopicRecord { topic_id: ID }.into(), broker(1), broker(2)],
    ];
    let expected = [
        Event::TopicCreated { topic: "t".into(), partitions: 2 },
        Event::PartitionsAdded { topic: "t".into(), from: 2, to: 4 },
        retention_changed(Some("1"), Some("2")),
        retention_changed(Some("2"), None),
        Event::TopicDeleted { topic: "t".into() },
        Event::BrokerRestarted { broker: 1 },
    ];
    assert_eq!(events(batches), expected);
}

#[test]
fn the_state_that_brokers_keep_in_settings_is_no_change() {
    let steps = setting(2, "t", "yeoul.growth.steps", Some("1"));
    let all = events(vec![vec![topic(), partition(0)], vec![partition(1), steps, partition(2)]]);
    assert_eq!(all[1..], [Event::PartitionsAdded { topic: "t".into(), from: 1, to: 3 }]);
}

#[test]
fn a_repeated_skip_is_one_change_unless_a_reset_lies_between() {
    let skip =
        |partition| Event::RecordsSkipped { group: "g".into(), topic: "t".into(), partition, from: Some(4), to: 5 };
    let reset = Event::OffsetsReset { group: "g".into(), topic: "t".into(), partitions: 1, skipped: 0, repeated: 1 };
    let mut notes = Notes::default();
    for event in [skip(0), skip(1), skip(0), reset.clone(), skip(0), skip(0)] {
        notes.add(Change { time_ms: 0, by: None, event }, None);
    }
    let listed = Vec::from_iter(merge(&[], &[&notes]).into_iter().map(|change| change.event));
    assert_eq!(listed, [skip(0), reset, skip(1), skip(0)]);
}

#[test]
fn a_failover_and_the_return_of_the_same_process_are_changes() {
    let fence = |fenced| BrokerRegistrationChangeRecord { broker_id: 1, fenced, ..Default::default() }.into();
    assert_eq!(events(vec![vec![fence(1), fence(-1)]]), []);
    let second = RegisterBrokerRecord { broker_id: 2, ..Default::default() }.into();
    let records = vec![second, fence(-1), fence(1), fence(-1), fence(1), fence(0), broker(2), fence(-1)];
    let down = || Event::BrokerDown { broker: 1 };
    let expected = [down(), Event::BrokerReturned { broker: 1 }, down(), Event::BrokerRestarted { broker: 1 }];
    assert_eq!(events(vec![records])[1..], expected);
}

#[test]
fn a_snapshot_gives_the_old_values_but_no_changes() {
    let history = replay(&[topic(), partition(0), retention(Some("1"))], vec![vec![retention(Some("2"))]]);
    assert_eq!(
        history.changes,
        [Logged { offset: 10, time_ms: 10, by: None, event: retention_changed(Some("1"), Some("2")) }]
    );
}

#[test]
fn an_aborted_transaction_leaves_no_change() {
    let begin = BeginTransactionRecord::default().into();
    let abort = AbortTransactionRecord::default().into();
    assert_eq!(events(vec![vec![begin, topic()], vec![partition(0)], vec![abort]]), []);
}

#[test]
fn the_history_keeps_no_sensitive_value() {
    let password = |value| vec![setting(4, "1", "listener.name.a.ssl.key.password", Some(value))];
    let history = replay(&[], vec![password("secret-1"), password("secret-2")]);
    assert_eq!(history.changes.len(), 2);
    assert!(!format!("{history:?}").contains("secret"));
}

#[test]
fn the_history_keeps_the_last_changes() {
    let history = replay(&[topic()], (0..1_500).map(|ms| vec![retention(Some(&ms.to_string()))]).collect());
    assert_eq!((history.changes.len(), history.since_ms), (CHANGES_MAX, Some(510)));
}

#[test]
fn an_author_must_match_in_offset_and_value_without_a_rival() {
    let by = |authors: &[(&str, &str, std::ops::Range<i64>)]| {
        let mut notes = Notes::default();
        for (principal, value, offsets) in authors.iter().cloned() {
            let target = Target::Setting(SettingOwner::Topic("t".into()), "retention.ms".into());
            notes.add_author(Author { target, value: Some(value.into()), offsets, principal: Some(principal.into()) });
        }
        let logged = Logged { offset: 5, time_ms: 0, by: None, event: retention_changed(None, Some("1")) };
        let [change] = &merge(&[logged], &[&notes, &notes])[..] else { panic!("a change occurs once") };
        change.by.clone()
    };
    assert_eq!(by(&[("a", "1", 5..6), ("b", "1", 6..7)]).as_deref(), Some("a"));
    assert_eq!(by(&[("a", "2", 4..7), ("b", "1", 4..6)]).as_deref(), Some("b"));
    assert_eq!(by(&[("a", "1", 4..7), ("b", "1", 4..6)]), None);
}

#[test]
fn joins_and_commits_do_not_displace_other_changes() {
    let mut notes = Notes::default();
    let mut add = |event| notes.add(Change { time_ms: 0, by: None, event }, Some(1));
    let reset = |group: &str, repeated| Event::OffsetsReset {
        group: group.into(),
        topic: "t".into(),
        partitions: 1,
        skipped: 0,
        repeated,
    };
    add(Event::GroupDeleted { group: "deleted".into() });
    add(reset("rewound", 5));
    for number in 0..2_000 {
        add(reset("busy", 0));
        add(Event::ApplicationJoined { group: number.to_string(), application: "a".into() });
    }
    assert_eq!(merge(&[], &[&notes]).len(), 2 + 25 + 100);
    notes.retract_commits(1);
    assert_eq!(merge(&[], &[&notes]).len(), 2 + 100);
}
