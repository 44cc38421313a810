use protocol::TopicPartition;
use protocol::messages::consumer_group_heartbeat_response::Assignment;

use super::*;

const T: Uuid = Uuid([7; 16]);
const INTERVAL: Duration = Duration::from_secs(5);

/// A member with its options and a clock.
struct TestMember {
    member: ConsumerMember,
    options: GroupOptions,
    names: TopicNames,
    topics: Vec<String>,
    regex: Option<String>,
    now: Instant,
}

impl TestMember {
    fn new() -> TestMember {
        let now = Instant::now();
        TestMember {
            member: ConsumerMember::new(Uuid([1; 16]), Some("uniform".to_owned()), now),
            options: GroupOptions::new("g"),
            names: TopicNames::from([(T, "t".to_owned())]),
            topics: vec!["t".to_owned()],
            regex: None,
            now,
        }
    }

    fn next(&mut self) -> PollStep {
        let view = View { options: &self.options, topics: &self.topics, regex: self.regex.as_deref() };
        self.member.next_step(&view, &self.names, self.now).unwrap()
    }

    fn background_step(&mut self) -> BackgroundStep {
        let view = View { options: &self.options, topics: &self.topics, regex: None };
        self.member.background_step(&view, self.now).unwrap()
    }

    /// Returns the heartbeat that is due.
    fn heartbeat_request(&mut self) -> ConsumerGroupHeartbeatRequest {
        match self.next() {
            PollStep::Send(MemberRequest::ConsumerHeartbeat(request)) => request,
            other => panic!("{other:?}"),
        }
    }

    fn receive(&mut self, epoch: i32, given: Option<&[i32]>) {
        let topic = |partitions: &[i32]| TopicPartitions { topic_id: T, partitions: partitions.to_vec() };
        let assignment =
            given.map(|it| Assignment { topic_partitions: if it.is_empty() { Vec::new() } else { vec![topic(it)] } });
        let response = ConsumerGroupHeartbeatResponse {
            member_epoch: epoch,
            heartbeat_interval_ms: millis(INTERVAL),
            assignment,
            ..ConsumerGroupHeartbeatResponse::default()
        };
        self.member.on_response(MemberResponse::ConsumerHeartbeat(response), &self.options, self.now).unwrap();
    }

    fn assign(&mut self, partitions: &[i32]) {
        assert_eq!(self.next(), PollStep::Assign(topic_partitions(partitions)));
        assert!(self.member.on_assigned());
    }

    /// Joins with these partitions and reports them.
    fn join_with(&mut self, epoch: i32, partitions: &[i32]) {
        self.heartbeat_request();
        self.receive(epoch, Some(partitions));
        self.assign(partitions);
        self.heartbeat_request();
        self.receive(epoch, None);
        assert_eq!(self.next(), PollStep::Wait(Some(self.now + INTERVAL)));
    }
}

fn topic_partitions(partitions: &[i32]) -> Vec<TopicPartition> {
    partitions.iter().map(|partition| TopicPartition::new("t", *partition)).collect()
}

/// Returns the owned partitions in a heartbeat.
fn owned(request: &ConsumerGroupHeartbeatRequest) -> Option<Vec<i32>> {
    let topics = request.topic_partitions.as_ref()?;
    Some(topics.iter().flat_map(|topic| topic.partitions.clone()).collect())
}

#[test]
fn the_first_heartbeat_has_all_fields_and_later_ones_only_changes() {
    let mut test = TestMember::new();
    let joins = test.heartbeat_request();
    assert_eq!((joins.member_epoch, joins.member_id.len(), joins.rebalance_timeout_ms), (0, 22, 300_000));
    assert_eq!(joins.subscribed_topic_names, Some(vec!["t".to_owned()]));
    assert_eq!((joins.server_assignor.as_deref(), owned(&joins)), (Some("uniform"), Some(vec![])));
    assert_eq!(test.next(), PollStep::Wait(None), "one request at a time");
    test.receive(1, Some(&[0, 1]));
    test.assign(&[0, 1]);
    let report = test.heartbeat_request();
    assert_eq!((report.member_epoch, report.rebalance_timeout_ms), (1, -1));
    assert_eq!((&report.subscribed_topic_names, &report.server_assignor), (&None, &None));
    assert_eq!(owned(&report), Some(vec![0, 1]));
    test.receive(1, None);
    assert_eq!(test.next(), PollStep::Wait(Some(test.now + INTERVAL)));
    test.now += INTERVAL;
    assert_eq!(owned(&test.heartbeat_request()), None);
    test.receive(1, None);
    test.topics.push("u".to_owned());
    assert_eq!(test.heartbeat_request().subscribed_topic_names.unwrap().len(), 2);
}

#[test]
fn partitions_are_revoked_before_new_ones_are_added_and_one_heartbeat_reports_both() {
    let mut test = TestMember::new();
    test.join_with(1, &[0, 1]);
    test.now += INTERVAL;
    test.heartbeat_request();
    test.receive(2, Some(&[1, 2]));
    assert_eq!(test.next(), PollStep::Revoke(topic_partitions(&[0])));
    assert_eq!(test.next(), PollStep::Revoke(topic_partitions(&[0])), "repeated until it is done");
    test.member.on_revoked();
    assert_eq!(test.next(), PollStep::Assign(topic_partitions(&[2])));
    test.assign(&[2]);
    let report = test.heartbeat_request();
    assert_eq!((report.member_epoch, owned(&report)), (2, Some(vec![1, 2])));
}

#[test]
fn an_empty_assignment_is_also_applied_and_reported() {
    let mut test = TestMember::new();
    test.join_with(1, &[]);
    test.now += INTERVAL;
    test.heartbeat_request();
    test.receive(2, Some(&[3]));
    test.assign(&[3]);
    assert_eq!(owned(&test.heartbeat_request()), Some(vec![3]));
    test.receive(3, Some(&[]));
    assert_eq!(test.next(), PollStep::Revoke(topic_partitions(&[3])));
    test.member.on_revoked();
    test.assign(&[]);
    assert_eq!(owned(&test.heartbeat_request()), Some(vec![]));
}

#[test]
fn a_topic_is_read_once_its_name_is_known() {
    let mut test = TestMember::new();
    test.names.clear();
    test.heartbeat_request();
    test.receive(1, Some(&[0]));
    assert_eq!(test.next(), PollStep::LookUpNames(vec![T]));
    test.assign(&[]);
    assert_eq!(owned(&test.heartbeat_request()), Some(vec![]));
    test.receive(1, None);
    assert_eq!(test.next(), PollStep::Wait(Some(test.now + NAME_LOOKUP_INTERVAL)));
    test.now += NAME_LOOKUP_INTERVAL;
    assert_eq!(test.next(), PollStep::LookUpNames(vec![T]));
    test.names.insert(T, "t".to_owned());
    test.assign(&[0]);
    assert_eq!(owned(&test.heartbeat_request()), Some(vec![0]));
}

#[test]
fn the_coordinator_gets_an_expression_instead_of_names() {
    let mut test = TestMember::new();
    test.regex = Some("t.*".to_owned());
    let joins = test.heartbeat_request();
    assert_eq!(joins.subscribed_topic_regex.as_deref(), Some("t.*"));
    assert_eq!(joins.subscribed_topic_names, Some(Vec::new()));
    test.receive(1, None);
    test.now += INTERVAL;
    let retry_at = test.heartbeat_request();
    assert_eq!((retry_at.subscribed_topic_regex, retry_at.subscribed_topic_names), (None, None));
}

#[test]
fn a_fenced_member_loses_its_partitions_and_rejoins_with_its_id() {
    for code in [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId] {
        let mut test = TestMember::new();
        test.join_with(4, &[0]);
        test.now += INTERVAL;
        let before = test.heartbeat_request();
        test.member.on_request_failed(ClientError::refused(code), test.now).unwrap();
        assert_eq!(test.next(), PollStep::DropLost(topic_partitions(&[0])));
        test.member.on_revoked();
        let joins = test.heartbeat_request();
        assert_eq!((joins.member_epoch, &joins.member_id), (0, &before.member_id));
        assert_eq!((joins.subscribed_topic_names.is_some(), owned(&joins)), (true, Some(vec![])));
        test.receive(6, Some(&[0]));
        test.assign(&[0]);
    }
}

#[test]
fn after_a_lost_response_the_next_heartbeat_has_all_fields() {
    let mut test = TestMember::new();
    test.join_with(1, &[0]);
    test.now += INTERVAL;
    test.heartbeat_request();
    let retry_at = test.now + Duration::from_millis(100);
    test.member.on_request_failed(ClientError::Disconnected("b:1".to_owned()), retry_at).unwrap();
    assert_eq!(test.next(), PollStep::Wait(Some(retry_at)));
    test.now = retry_at;
    let report = test.heartbeat_request();
    assert_eq!((report.member_epoch, report.subscribed_topic_names.is_some()), (1, true));
    assert_eq!(owned(&report), Some(vec![0]));
}

#[test]
fn a_stale_epoch_makes_a_heartbeat_due_immediately() {
    let mut test = TestMember::new();
    test.join_with(1, &[0]);
    test.member.on_request_failed(ClientError::refused(ErrorCode::StaleMemberEpoch), test.now).unwrap();
    assert_eq!(test.heartbeat_request().member_epoch, 1);
    test.receive(2, None);
    let identity = test.member.identity().unwrap();
    assert_eq!((identity.epoch, identity.is_by_epoch), (2, true));
}

#[test]
fn the_epoch_of_the_last_heartbeat_says_whether_a_static_member_may_return() {
    let mut test = TestMember::new();
    assert_eq!(test.member.leave_request(&test.options), None, "it has not joined yet");
    test.join_with(1, &[0]);
    let epoch = |test: &TestMember| match test.member.leave_request(&test.options) {
        Some(MemberRequest::ConsumerHeartbeat(request)) => request.member_epoch,
        other => panic!("{other:?}"),
    };
    assert_eq!(epoch(&test), -1);
    test.options.instance_id = Some("i".to_owned());
    assert_eq!(epoch(&test), -2);
}

#[test]
fn a_rejected_member_does_not_leave_and_gets_the_message_of_kafkas_client() {
    let mut test = TestMember::new();
    test.heartbeat_request();
    let unsupported = crate::error::unsupported(protocol::ApiKey::CONSUMER_GROUP_HEARTBEAT);
    let error = test.member.on_request_failed(unsupported, test.now).unwrap_err();
    assert!(error.to_string().starts_with("The cluster does not support the new CONSUMER group protocol."));
    assert_eq!(test.member.leave_request(&test.options), None);
    let refused = ClientError::refused(ErrorCode::UnsupportedAssignor);
    let error = test.member.on_request_failed(refused, test.now).unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::UnsupportedAssignor));
}

#[test]
fn a_blocked_step_does_not_stop_heartbeats() {
    let mut test = TestMember::new();
    test.join_with(1, &[0]);
    test.now += INTERVAL;
    test.heartbeat_request();
    test.receive(2, Some(&[0, 1]));
    assert_eq!(test.next(), PollStep::Assign(topic_partitions(&[1])));
    test.member.on_request_failed(ClientError::refused(ErrorCode::StaleMemberEpoch), test.now).unwrap();
    assert_eq!(owned(&test.heartbeat_request()), Some(vec![0]), "a heartbeat gets the epoch first");
    test.receive(3, None);
    assert_eq!(test.next(), PollStep::Assign(topic_partitions(&[1])));
    test.now += INTERVAL;
    assert_eq!(test.heartbeat_request().member_epoch, 3);
    test.receive(4, Some(&[0]));
    assert_eq!(test.next(), PollStep::Wait(Some(test.now + INTERVAL)));
}

#[test]
fn a_member_with_a_busy_caller_sends_heartbeats_and_adds_no_partitions() {
    let mut test = TestMember::new();
    assert_eq!(test.background_step(), BackgroundStep::Wait(None), "a member joins only during a poll");
    test.join_with(1, &[0]);
    assert_eq!(test.background_step(), BackgroundStep::Wait(Some(test.now + INTERVAL)));
    test.now += INTERVAL;
    assert!(
        matches!(test.background_step(), BackgroundStep::Send(MemberRequest::ConsumerHeartbeat(beat)) if beat.member_epoch == 1)
    );
    assert_eq!(test.background_step(), BackgroundStep::Wait(None), "one request at a time");
    test.receive(2, Some(&[]));
    test.now += INTERVAL;
    assert!(
        matches!(test.background_step(), BackgroundStep::Send(MemberRequest::ConsumerHeartbeat(beat)) if owned(&beat).is_none())
    );
    test.receive(2, None);
    assert_eq!(test.next(), PollStep::Revoke(topic_partitions(&[0])), "the new assignment is still pending");
}

#[test]
fn partitions_lost_during_an_assignment_are_not_owned() {
    let mut test = TestMember::new();
    test.join_with(1, &[0]);
    test.now += INTERVAL;
    test.heartbeat_request();
    test.receive(2, Some(&[0, 1]));
    assert_eq!(test.next(), PollStep::Assign(topic_partitions(&[1])));
    test.now += INTERVAL;
    assert!(matches!(test.background_step(), BackgroundStep::Send(_)));
    test.member.on_request_failed(ClientError::refused(ErrorCode::FencedMemberEpoch), test.now).unwrap();
    assert!(!test.member.on_assigned(), "another member may have it now");
    assert_eq!(test.next(), PollStep::DropLost(topic_partitions(&[0])));
}
