use std::time::Duration;

use protocol::messages::{ConsumerGroupHeartbeatResponse, HeartbeatResponse, JoinGroupResponse, SyncGroupResponse};
use protocol::{ErrorCode, TopicPartition, Uuid};

use super::super::classic::ClassicMember;
use super::super::consumer::ConsumerMember;
use super::super::embedded::assignment;
use super::super::member::{PollStep, TopicNames};
use super::*;

const HEARTBEAT: Duration = Duration::from_secs(3);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// A group member with its caller.
struct TestMember {
    polled: PolledMember,
    options: GroupOptions,
    now: Instant,
}

impl TestMember {
    fn of(member: impl FnOnce(Instant) -> Box<dyn Member>) -> TestMember {
        let options = GroupOptions {
            poll_interval_max: POLL_INTERVAL_MAX,
            heartbeat_interval: HEARTBEAT,
            ..GroupOptions::new("g")
        };
        let now = Instant::now();
        TestMember { polled: PolledMember::new(member(now)), options, now }
    }

    /// A classic member with one partition.
    fn classic() -> TestMember {
        let mut test = TestMember::of(|now| Box::new(ClassicMember::new(now)));
        test.join_with();
        test
    }

    /// A member that uses the consumer protocol.
    fn consumer() -> TestMember {
        let mut test = TestMember::of(|now| Box::new(ConsumerMember::new(Uuid([1; 16]), None, now)));
        assert!(matches!(test.next(), PollStep::Send(MemberRequest::ConsumerHeartbeat(_))));
        test.receive(heartbeat_response(1));
        test
    }

    fn join_with(&mut self) {
        assert!(matches!(self.next(), PollStep::Send(MemberRequest::Join(request)) if request.member_id.is_empty()));
        self.receive(MemberResponse::Join(JoinGroupResponse {
            generation_id: 1,
            member_id: "me".to_owned(),
            leader: "other".to_owned(),
            ..JoinGroupResponse::default()
        }));
        assert!(matches!(self.background_step(), BackgroundStep::Send(MemberRequest::Sync(_))));
        let topics = vec![("t".to_owned(), vec![0])];
        let assignment = assignment("me".to_owned(), topics).unwrap().assignment;
        self.receive(MemberResponse::Sync(SyncGroupResponse { assignment, ..SyncGroupResponse::default() }));
        assert!(matches!(self.next(), PollStep::Assign(_)));
        assert!(self.polled.member.on_assigned());
    }

    fn next(&mut self) -> PollStep {
        let view = View { options: &self.options, topics: &["t".to_owned()], regex: None };
        self.polled.member.next_step(&view, &TopicNames::new(), self.now).unwrap()
    }

    fn background_step(&mut self) -> BackgroundStep {
        let view = View { options: &self.options, topics: &["t".to_owned()], regex: None };
        self.polled.background_step(&view, self.now)
    }

    fn receive(&mut self, response: MemberResponse) {
        self.polled.on_response(Ok(response), &self.options, self.now, self.now);
    }

    /// Sends a heartbeat of a classic member and receives this response.
    fn heartbeat_with(&mut self, code: ErrorCode) {
        self.now += HEARTBEAT;
        assert!(matches!(self.background_step(), BackgroundStep::Send(MemberRequest::Heartbeat(_))));
        let response = HeartbeatResponse { error_code: code.code(), ..HeartbeatResponse::default() };
        self.receive(MemberResponse::Heartbeat(response));
    }

    /// Exceeds the poll interval and returns the request to leave.
    fn exceed_interval(&mut self) -> Option<MemberRequest> {
        self.polled.poll_ended(self.now);
        self.now += POLL_INTERVAL_MAX;
        match self.background_step() {
            BackgroundStep::Leave(leave_request) => leave_request,
            other => panic!("{other:?}"),
        }
    }
}

fn heartbeat_response(member_epoch: i32) -> MemberResponse {
    let heartbeat_interval_ms = crate::cluster::millis(HEARTBEAT);
    MemberResponse::ConsumerHeartbeat(ConsumerGroupHeartbeatResponse {
        member_epoch,
        heartbeat_interval_ms,
        ..ConsumerGroupHeartbeatResponse::default()
    })
}

#[test]
fn heartbeats_continue_until_the_poll_interval_has_passed() {
    let mut test = TestMember::classic();
    let begin = test.now;
    test.polled.poll_ended(begin);
    for _ in 0..3 {
        test.heartbeat_with(ErrorCode::None);
    }
    assert_eq!(
        test.background_step(),
        BackgroundStep::Wait(Some(begin + POLL_INTERVAL_MAX)),
        "the next heartbeat would be too late"
    );
    test.now = begin + POLL_INTERVAL_MAX;
    let leaves = MemberRequest::Leave { group_id: "g".to_owned(), member_id: "me".to_owned() };
    assert_eq!(test.background_step(), BackgroundStep::Leave(Some(leaves)));
    assert_eq!(test.background_step(), BackgroundStep::Wait(None), "nothing is due after the member has left");
}

#[test]
fn a_poll_after_the_interval_loses_the_partitions_and_rejoins() {
    let mut test = TestMember::classic();
    test.exceed_interval();
    test.polled.poll_started();
    assert_eq!((test.polled.member.identity(), test.polled.member.is_stable()), (None, false));
    assert_eq!(test.next(), PollStep::DropLost(vec![TopicPartition::new("t", 0)]));
    test.polled.member.on_revoked();
    test.join_with();
}

#[test]
fn a_running_poll_never_exceeds_the_poll_interval() {
    let mut test = TestMember::classic();
    test.polled.poll_ended(test.now);
    test.polled.poll_started();
    test.now += POLL_INTERVAL_MAX;
    assert!(matches!(test.background_step(), BackgroundStep::Send(MemberRequest::Heartbeat(_))));
    test.options.poll_interval_max = Duration::MAX;
    test.polled.poll_ended(test.now);
    assert_eq!(test.background_step(), BackgroundStep::Wait(None), "an unlimited interval never ends");
}

#[test]
fn a_static_member_stops_its_heartbeats_and_does_not_leave() {
    let mut test = TestMember::classic();
    test.options.instance_id = Some("i".to_owned());
    assert_eq!(test.exceed_interval(), None);
    assert_eq!(test.background_step(), BackgroundStep::Wait(None));
}

#[test]
fn a_consumer_protocol_member_leaves_with_a_negative_epoch_and_rejoins_with_its_id() {
    for (instance_id, epoch) in [(None, -1), (Some("i".to_owned()), -2)] {
        let mut test = TestMember::consumer();
        test.options.instance_id = instance_id;
        let Some(MemberRequest::ConsumerHeartbeat(leaves)) = test.exceed_interval() else {
            panic!("it does not leave")
        };
        assert_eq!(leaves.member_epoch, epoch);
        assert_eq!(test.background_step(), BackgroundStep::Wait(None));
        assert_eq!(test.polled.member.leave_request(&test.options), None, "it has already left");
        test.polled.poll_started();
        let PollStep::Send(MemberRequest::ConsumerHeartbeat(join_request)) = test.next() else {
            panic!("it does not join")
        };
        assert_eq!((join_request.member_epoch, &join_request.member_id), (0, &leaves.member_id));
        assert_eq!(join_request.subscribed_topic_names, Some(vec!["t".to_owned()]));
    }
}

#[test]
fn an_error_while_the_caller_is_busy_pauses_the_member_until_the_next_poll() {
    let mut test = TestMember::classic();
    test.polled.poll_ended(test.now);
    test.heartbeat_with(ErrorCode::GroupAuthorizationFailed);
    test.now += HEARTBEAT;
    assert_eq!(test.background_step(), BackgroundStep::Wait(Some(test.now - 2 * HEARTBEAT + POLL_INTERVAL_MAX)));
    let code = test.polled.take_error().and_then(|error| error.code());
    assert_eq!(code, Some(ErrorCode::GroupAuthorizationFailed));
    assert!(matches!(test.background_step(), BackgroundStep::Send(MemberRequest::Heartbeat(_))));
}

#[test]
fn a_member_removed_while_the_caller_is_busy_loses_its_partitions_at_the_next_poll() {
    for code in [ErrorCode::UnknownMemberId, ErrorCode::IllegalGeneration] {
        let mut test = TestMember::classic();
        test.polled.poll_ended(test.now);
        test.heartbeat_with(code);
        assert_eq!(test.background_step(), BackgroundStep::Wait(None));
        test.polled.poll_started();
        assert!(test.polled.take_error().is_none());
        assert_eq!(test.next(), PollStep::DropLost(vec![TopicPartition::new("t", 0)]));
    }
    let mut test = TestMember::consumer();
    test.now += HEARTBEAT;
    assert!(matches!(test.background_step(), BackgroundStep::Send(MemberRequest::ConsumerHeartbeat(_))));
    let fenced = ClientError::refused(ErrorCode::FencedMemberEpoch);
    test.polled.on_response(Err(fenced), &test.options, test.now, test.now);
    assert_eq!(test.background_step(), BackgroundStep::Wait(None));
    assert!(
        matches!(test.next(), PollStep::Send(MemberRequest::ConsumerHeartbeat(join_request)) if join_request.member_epoch == 0)
    );
}
