//! Replays conversations recorded with Apache Kafka 4.3.1 and compares the responses.
//!
//! Each line of a recording is an event: `send NUMBER NAME VERSION RANDOM BODY`, `recv NUMBER BODY`, `quiet NUMBER MS`
//! (no response in that time), `sleep MS`, `restart` (of the broker), `topic NAME ID`, or `# TITLE`. Bodies are in hex,
//! without the header. RANDOM is the UUID that the broker generated for a member id. The order of members does not
//! matter, because Kafka uses a hash table.
//!
//! The records that Kafka wrote to `__consumer_offsets` were recorded too, and must equal Yeoul's records in the same
//! order.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use coordinator::{Caller, Record, Reply, Request, Settings, offset_fetch_groups, offset_fetch_response};
use coordinator_runtime::Token;
use protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest,
    OffsetFetchResponse, SyncGroupRequest, SyncGroupResponse,
};
use protocol::{Message, Reader, Uuid, Writer};

use crate::support::TestCoordinator;

/// A response with sorted members.
#[derive(Debug, PartialEq)]
enum Response {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Leave(LeaveGroupResponse),
    Commit(OffsetCommitResponse),
    Fetch(OffsetFetchResponse),
    Describe(DescribeGroupsResponse),
    Delete(DeleteGroupsResponse),
    OffsetDelete(OffsetDeleteResponse),
}

struct Conversation {
    group: TestCoordinator,
    topic: String,
    topic_id: Uuid,
    requests_by_number: HashMap<String, (String, i16, Vec<Token>)>,
}

fn bytes(hex: &str) -> Bytes {
    let digits = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(digits).collect()
}

fn read<M: Message>(version: i16, body: &str) -> M {
    let mut reader = Reader::new(bytes(body));
    M::decode(&mut reader, version).unwrap()
}

/// Encodes and decodes a message, which drops fields that the version does not have.
fn through<M: Message>(version: i16, message: M) -> M {
    let mut writer = Writer::new();
    message.encode(&mut writer, version).unwrap_or_else(|error| panic!("{message:?}: {error}"));
    M::decode(&mut Reader::new(writer.into_bytes()), version).unwrap()
}

fn caller(random: &str) -> Caller {
    let random = u128::from_str_radix(&random.replace('-', ""), 16).unwrap_or(0);
    Caller { client_id: "cl".to_owned(), client_host: "/127.0.0.1".to_owned(), random, ..Caller::default() }
}

impl Conversation {
    fn new(settings: Settings) -> Conversation {
        Conversation {
            group: TestCoordinator::new(settings),
            topic: String::new(),
            topic_id: Uuid::ZERO,
            requests_by_number: HashMap::new(),
        }
    }

    fn requests(&self, name: &str, version: i16, random: &str, body: &str) -> Vec<Request> {
        match name {
            "JoinGroup" => {
                let request: JoinGroupRequest = read(version, body);
                vec![Request::JoinGroup { version, caller: caller(random), request }]
            }
            "SyncGroup" => {
                vec![Request::SyncGroup { version, request: read::<SyncGroupRequest>(version, body) }]
            }
            "Heartbeat" => vec![Request::Heartbeat(read::<HeartbeatRequest>(version, body))],
            "LeaveGroup" => {
                vec![Request::LeaveGroup { version, request: read::<LeaveGroupRequest>(version, body) }]
            }
            "OffsetCommit" => vec![self.commit(version, read(version, body))],
            "OffsetFetch" => self.fetch(version, read(version, body)),
            "OffsetDelete" => vec![Request::OffsetDelete(read::<OffsetDeleteRequest>(version, body))],
            "DescribeGroups" => {
                let request: DescribeGroupsRequest = read(version, body);
                let one = |group_id| Request::DescribeGroup { version, group_id };
                request.groups.into_iter().map(one).collect()
            }
            "DeleteGroups" => {
                let request: DeleteGroupsRequest = read(version, body);
                let names = std::collections::BTreeSet::from_iter(request.groups_names);
                names.into_iter().map(|group_id| Request::DeleteGroup { group_id }).collect()
            }
            other => panic!("{other}"),
        }
    }

    fn commit(&self, version: i16, mut request: OffsetCommitRequest) -> Request {
        for topic in &mut request.topics {
            topic.name.clone_from(&self.topic);
            topic.topic_id = self.topic_id;
        }
        Request::OffsetCommit { version, caller: Default::default(), request }
    }

    fn fetch(&self, version: i16, request: OffsetFetchRequest) -> Vec<Request> {
        let mut groups = offset_fetch_groups(version, request);
        for topic in groups.iter_mut().flat_map(|group| group.topics.iter_mut().flatten()) {
            topic.name.clone_from(&self.topic);
            topic.topic_id = self.topic_id;
        }
        groups.into_iter().map(|request| Request::OffsetFetch { request, require_stable: false }).collect()
    }

    fn answers(&mut self, number: &str) -> Vec<Reply> {
        let tokens = self.requests_by_number[number].2.clone();
        tokens.into_iter().filter_map(|token| self.group.reply(token)).collect()
    }

    fn event(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["#", ..] => {}
            ["topic", name, id] => {
                self.topic = name.to_owned();
                self.topic_id = Uuid(bytes(id)[..].try_into().unwrap());
            }
            ["send", number, name, version, random, body] => {
                let version = version.parse().unwrap();
                let requests = self.requests(name, version, random, body);
                let tokens = requests.into_iter().map(|request| self.group.send(request)).collect();
                self.requests_by_number.insert(number.to_owned(), (name.to_owned(), version, tokens));
            }
            ["recv", number, body] => self.compare(number, body),
            ["quiet", number, ms] => {
                self.group.advance(ms.parse().unwrap());
                let early = self.answers(number);
                assert!(early.is_empty(), "{number}: early response: {early:?}");
            }
            ["restart"] => self.group.restart(),
            ["sleep", ms] => self.group.advance(ms.parse().unwrap()),
            _ => panic!("{line}"),
        }
    }

    fn compare(&mut self, number: &str, body: &str) {
        let replies = self.answers(number);
        let (name, version, _) = self.requests_by_number[number].clone();
        assert!(!replies.is_empty(), "{number}: {name} {version}: no response");
        let kafka = sorted(kafka_response(&name, version, body));
        let yeoul = sorted(yeoul_response(version, replies));
        assert_eq!(yeoul, kafka, "{number}: {name} {version}: Yeoul left, Kafka right");
    }
}

fn kafka_response(name: &str, version: i16, body: &str) -> Response {
    match name {
        "JoinGroup" => Response::Join(read(version, body)),
        "SyncGroup" => Response::Sync(read(version, body)),
        "Heartbeat" => Response::Heartbeat(read(version, body)),
        "LeaveGroup" => Response::Leave(read(version, body)),
        "OffsetCommit" => Response::Commit(read(version, body)),
        "OffsetFetch" => Response::Fetch(read(version, body)),
        "OffsetDelete" => Response::OffsetDelete(read(version, body)),
        "DescribeGroups" => Response::Describe(read(version, body)),
        "DeleteGroups" => Response::Delete(read(version, body)),
        other => panic!("{other}"),
    }
}

fn yeoul_response(version: i16, replies: Vec<Reply>) -> Response {
    let mut described = DescribeGroupsResponse::default();
    let mut deleted = DeleteGroupsResponse::default();
    let mut fetched = Vec::new();
    for reply in replies {
        match reply {
            Reply::JoinGroup(reply) => return Response::Join(through(version, reply)),
            Reply::SyncGroup(reply) => return Response::Sync(through(version, reply)),
            Reply::Heartbeat(reply) => return Response::Heartbeat(through(version, reply)),
            Reply::LeaveGroup(reply) => return Response::Leave(through(version, reply)),
            Reply::OffsetCommit(reply) => return Response::Commit(through(version, reply)),
            Reply::OffsetDelete(reply) => return Response::OffsetDelete(through(version, reply)),
            Reply::OffsetFetch(reply) => fetched.push(reply),
            Reply::DescribeGroup(reply) => described.groups.push(reply),
            Reply::DeleteGroup(reply) => deleted.results.push(reply),
            other => panic!("{other:?}"),
        }
    }
    if !fetched.is_empty() {
        Response::Fetch(through(version, offset_fetch_response(version, fetched)))
    } else if !deleted.results.is_empty() {
        Response::Delete(through(version, deleted))
    } else {
        Response::Describe(through(version, described))
    }
}

fn sorted(mut response: Response) -> Response {
    match &mut response {
        Response::Join(join) => join.members.sort_by(|a, b| a.member_id.cmp(&b.member_id)),
        Response::Describe(described) => {
            described.groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
            let groups = described.groups.iter_mut();
            for group in groups {
                group.members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
            }
        }
        Response::Fetch(fetched) => {
            let old = fetched.topics.iter_mut();
            for topic in old {
                topic.partitions.sort_by_key(|partition| partition.partition_index);
            }
            let topics = fetched.groups.iter_mut().flat_map(|group| &mut group.topics);
            for topic in topics {
                topic.partitions.sort_by_key(|partition| partition.partition_index);
            }
        }
        Response::Delete(deleted) => deleted.results.sort_by(|a, b| a.group_id.cmp(&b.group_id)),
        _ => {}
    }
    response
}

/// A record without values that differ between runs: times and the order of members.
fn comparable(key: &Bytes, value: Option<&Bytes>) -> (Record, Option<i16>) {
    let version = value.map(|value| i16::from_be_bytes([value[0], value[1]]));
    let mut record = Record::decode(key, value).unwrap().expect("a known record type");
    match &mut record {
        Record::Group { value: Some(value), .. } => {
            value.current_state_timestamp = 0;
            value.members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
        }
        Record::Offset { value: Some(value), .. } => {
            let now_ms = value.commit_timestamp_ms;
            let expires_ms = &mut value.expire_timestamp_ms;
            *expires_ms = expires_ms.map(|expires_ms| expires_ms - now_ms);
            value.commit_timestamp_ms = 0;
        }
        _ => {}
    }
    (record, version)
}

/// Parses the recorded log: one record in each line, with key and value in hex, or `-` for a tombstone.
fn kafkas_log(recording: &str) -> Vec<(Bytes, Option<Bytes>)> {
    let entries = recording.lines().map(|line| {
        let (key, value) = line.split_once(' ').unwrap();
        (bytes(key), (value != "-").then(|| bytes(value)))
    });
    entries.collect()
}

type Written = (Record, Option<i16>);

/// Returns the records of each group in order.
fn by_group(log: &[(Bytes, Option<Bytes>)]) -> BTreeMap<String, Vec<Written>> {
    let mut groups: BTreeMap<String, Vec<Written>> = BTreeMap::new();
    for (key, value) in log {
        let written = comparable(key, value.as_ref());
        let (Record::Group { group_id, .. } | Record::Offset { group_id, .. }) = &written.0 else {
            panic!("{written:?}")
        };
        groups.entry(group_id.clone()).or_default().push(written);
    }
    for log in groups.values_mut() {
        // Kafka deletes the offsets of a group in the order of a hash table.
        for run in log.chunk_by_mut(|a, b| is_offset_deletion(a) && is_offset_deletion(b)) {
            run.sort_by_key(|written| format!("{written:?}"));
        }
    }
    groups
}

fn is_offset_deletion(written: &Written) -> bool {
    matches!(written.0, Record::Offset { value: None, .. })
}

fn is_empty_group(written: &Written) -> bool {
    matches!(&written.0, Record::Group { value: Some(value), .. } if value.members.is_empty())
}

/// Compares the logs of both brokers. Kafka's clock continued after the last event of a group, so its log can also
/// contain expired members.
fn compare_logs(yeoul: &[(Bytes, Option<Bytes>)], kafka: &[(Bytes, Option<Bytes>)]) {
    let yeoul = by_group(yeoul);
    let mut kafka = by_group(kafka);
    for (group_id, yeoul) in yeoul {
        let kafka = kafka.remove(&group_id).unwrap_or_default();
        let common = yeoul.len().min(kafka.len());
        assert_eq!(yeoul[..common], kafka[..common], "{group_id}: Yeoul left, Kafka right");
        assert_eq!(yeoul[common..], [], "{group_id}: written only by Yeoul");
        assert!(kafka[common..].iter().all(is_empty_group), "{group_id}: {:?}", &kafka[common..]);
    }
    assert!(kafka.is_empty(), "written only by Kafka: {kafka:?}");
}

fn replay(recording: &str, log: &str, settings: Settings) {
    let mut conversation = Conversation::new(settings);
    let mut title = "";
    let mut failures = 0;
    for (number, line) in recording.lines().enumerate() {
        if let Some(new) = line.strip_prefix("# ") {
            title = new;
        }
        let event = std::panic::AssertUnwindSafe(|| conversation.event(line));
        if std::panic::catch_unwind(event).is_err() {
            eprintln!("in \"{title}\", line {}: {line}", number + 1);
            failures += 1;
        }
    }
    assert_eq!(failures, 0, "events with a different result than with Kafka");
    compare_logs(&conversation.group.log, &kafkas_log(log));
}

fn settings(initial_rebalance_delay_ms: i64) -> Settings {
    Settings { initial_rebalance_delay_ms, session_timeout_min_ms: 1_000, group_size_max: 5, ..Settings::default() }
}

#[test]
fn groups_and_offsets_behave_as_in_kafka() {
    let log = include_str!("../recordings/groups-log.txt");
    replay(include_str!("../recordings/groups.txt"), log, settings(0));
}

#[test]
fn a_new_group_waits_for_members_as_in_kafka() {
    let log = include_str!("../recordings/initial-delay-log.txt");
    replay(include_str!("../recordings/initial-delay.txt"), log, settings(1_000));
}

#[test]
fn groups_are_restored_after_a_restart_as_in_kafka() {
    let log = include_str!("../recordings/restart-log.txt");
    replay(include_str!("../recordings/restart.txt"), log, settings(0));
}

#[test]
fn a_log_that_kafka_wrote_can_be_loaded() {
    let mut group = TestCoordinator::new(settings(0));
    group.log = kafkas_log(include_str!("../recordings/restart-log.txt"));
    group.restart();
    assert_eq!(*group.coordinator.state(), group.replayed());
    assert!(group.coordinator.live().unwrap().is_consistent());
    let request = Request::ListGroups(ListGroupsRequest::default());
    let token = group.send(request);
    let Some(Reply::ListGroups(listed)) = group.reply(token) else { panic!("no reply") };
    let stable = listed.groups.iter().filter(|group| group.group_state == "Stable").count();
    assert!(stable > 0 && stable < listed.groups.len(), "{stable} of {}", listed.groups.len());
}

#[test]
fn encoded_records_equal_those_of_kafka() {
    for log in [include_str!("../recordings/groups-log.txt"), include_str!("../recordings/restart-log.txt")] {
        for (key, value) in kafkas_log(log) {
            let record = Record::decode(&key, value.as_ref()).unwrap().expect("a known record type");
            assert_eq!(record.encode(), Ok((key, value)), "{record:?}");
        }
    }
}

#[test]
fn edge_cases_of_groups_behave_as_in_kafka() {
    let log = include_str!("../recordings/corners-log.txt");
    replay(include_str!("../recordings/corners.txt"), log, settings(0));
}
