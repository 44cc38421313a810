use std::time::Duration;

use protocol::TopicPartition;
use protocol::messages::join_group_response::JoinGroupResponseMember;

use super::*;

/// A classic member with its options and a clock.
struct TestMember {
    member: ClassicMember,
    options: GroupOptions,
    now: Instant,
}

impl TestMember {
    fn with(assignors: &[Assignor]) -> TestMember {
        let options = GroupOptions { assignors: assignors.to_vec(), ..GroupOptions::new("g") };
        let now = Instant::now();
        TestMember { member: ClassicMember::new(now), options, now }
    }

    fn next(&mut self) -> PollStep {
        let topics = ["t".to_owned()];
        let view = View { options: &self.options, topics: &topics, regex: None };
        self.member.next_step(&view, &TopicNames::new(), self.now).unwrap()
    }

    fn background_step(&mut self) -> BackgroundStep {
        let topics = ["t".to_owned()];
        let view = View { options: &self.options, topics: &topics, regex: None };
        self.member.background_step(&view, self.now).unwrap()
    }

    /// Returns the heartbeat that is due.
    fn heartbeat(&mut self) -> HeartbeatRequest {
        match self.background_step() {
            BackgroundStep::Send(MemberRequest::Heartbeat(request)) => request,
            other => panic!("{other:?}"),
        }
    }

    fn receive(&mut self, response: MemberResponse) {
        self.member.on_response(response, &self.options, self.now).unwrap();
    }

    /// Returns the JoinGroup request that is due.
    fn join_request(&mut self) -> JoinGroupRequest {
        match self.next() {
            PollStep::Send(MemberRequest::Join(request)) => request,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the owned partitions in the next JoinGroup request.
    fn reported(&mut self) -> Vec<TopicPartition> {
        let request = self.join_request();
        let metadata = &request.protocols.last().unwrap().metadata;
        decode_subscription(Assignor::CooperativeSticky, metadata).unwrap().1.unwrap().partitions
    }

    fn joined(&mut self, generation_id: i32) {
        self.receive(MemberResponse::Join(JoinGroupResponse {
            generation_id,
            member_id: "me".to_owned(),
            leader: "other".to_owned(),
            protocol_name: Some("range".to_owned()),
            ..JoinGroupResponse::default()
        }));
        assert!(
            matches!(self.background_step(), BackgroundStep::Send(MemberRequest::Sync(request)) if request.generation_id == generation_id)
        );
    }

    fn synced(&mut self, partitions: &[i32]) {
        let topics = vec![("t".to_owned(), partitions.to_vec())];
        let assignment = assignment("me".to_owned(), topics).unwrap().assignment;
        self.receive(MemberResponse::Sync(SyncGroupResponse { assignment, ..SyncGroupResponse::default() }));
    }

    /// Joins a generation and gets these partitions.
    fn join_with(&mut self, generation: i32, partitions: &[i32]) {
        self.join_request();
        self.joined(generation);
        self.synced(partitions);
        assert_eq!(self.next(), PollStep::Assign(topic_partitions(partitions)));
        assert!(self.member.on_assigned());
    }

    fn heartbeat_with(&mut self, code: ErrorCode) {
        self.now += self.options.heartbeat_interval;
        self.heartbeat();
        assert_eq!(self.next(), PollStep::Wait(None), "one request at a time");
        assert_eq!(self.background_step(), BackgroundStep::Wait(None), "one request at a time");
        self.receive(MemberResponse::Heartbeat(HeartbeatResponse {
            error_code: code.code(),
            ..HeartbeatResponse::default()
        }));
    }
}

fn topic_partitions(partitions: &[i32]) -> Vec<TopicPartition> {
    partitions.iter().map(|partition| TopicPartition::new("t", *partition)).collect()
}

#[test]
fn a_new_member_rejoins_with_the_id_from_the_response() {
    let mut test = TestMember::with(&[Assignor::Range]);
    assert_eq!(test.join_request().member_id, "");
    test.receive(MemberResponse::Join(JoinGroupResponse {
        error_code: ErrorCode::MemberIdRequired.code(),
        member_id: "me".to_owned(),
        ..JoinGroupResponse::default()
    }));
    assert_eq!(test.join_request().member_id, "me");
}

#[test]
fn the_leader_assigns_all_partitions_unless_the_assignment_is_skipped() {
    let mut test = TestMember::with(&[Assignor::Range]);
    let metadata = test.join_request().protocols[0].metadata.clone();
    let leads = JoinGroupResponse {
        generation_id: 1,
        member_id: "me".to_owned(),
        leader: "me".to_owned(),
        protocol_name: Some("range".to_owned()),
        members: vec![JoinGroupResponseMember {
            member_id: "me".to_owned(),
            metadata,
            ..JoinGroupResponseMember::default()
        }],
        ..JoinGroupResponse::default()
    };
    let stays = JoinGroupResponse { skip_assignment: true, ..leads.clone() };
    test.receive(MemberResponse::Join(leads));
    assert_eq!(test.next(), PollStep::Wait(None), "this step does not need the caller");
    assert_eq!(test.background_step(), BackgroundStep::CountPartitions(vec!["t".to_owned()]));
    test.member.set_partition_counts(&Counts::from([("t".to_owned(), 2)])).unwrap();
    let BackgroundStep::Send(MemberRequest::Sync(request)) = test.background_step() else { panic!("no sync") };
    assert_eq!(assigned_partitions(&request.assignments[0].assignment).unwrap(), topic_partitions(&[0, 1]));
    test.receive(MemberResponse::Join(stays));
    assert!(
        matches!(test.background_step(), BackgroundStep::Send(MemberRequest::Sync(request)) if request.assignments.is_empty())
    );
}

#[test]
fn an_eager_member_revokes_all_partitions_before_it_rejoins() {
    for assignors in [&[Assignor::Range][..], &[Assignor::Range, Assignor::CooperativeSticky]] {
        let mut test = TestMember::with(assignors);
        test.join_with(1, &[0, 1]);
        test.heartbeat_with(ErrorCode::RebalanceInProgress);
        assert_eq!(test.next(), PollStep::Revoke(topic_partitions(&[0, 1])));
        test.member.on_revoked();
        assert!(test.reported().is_empty());
        test.joined(2);
        test.synced(&[1]);
        assert_eq!(test.next(), PollStep::Assign(topic_partitions(&[1])));
    }
}

#[test]
fn a_cooperative_member_revokes_only_the_partitions_that_move() {
    let mut test = TestMember::with(&[Assignor::CooperativeSticky]);
    test.join_with(1, &[0, 1, 2]);
    test.heartbeat_with(ErrorCode::RebalanceInProgress);
    assert_eq!(test.reported(), topic_partitions(&[0, 1, 2]));
    test.joined(2);
    test.synced(&[0, 1]);
    assert_eq!(test.next(), PollStep::Revoke(topic_partitions(&[2])));
    assert_eq!(test.member.identity().map(|me| me.epoch), Some(2), "so that the last commit is accepted");
    test.member.on_revoked();
    assert_eq!(test.next(), PollStep::Assign(Vec::new()));
    assert!(test.member.on_assigned());
    assert_eq!(test.reported(), topic_partitions(&[0, 1]), "it rejoins so that others get the revoked partition");
    test.joined(3);
    test.synced(&[0, 1]);
    assert_eq!(test.next(), PollStep::Assign(Vec::new()));
    assert!(test.member.on_assigned());
    assert_eq!(test.next(), PollStep::Wait(None));
    assert_eq!(test.background_step(), BackgroundStep::Wait(Some(test.now + test.options.heartbeat_interval)));
}

#[test]
fn an_unfinished_step_is_repeated() {
    let mut test = TestMember::with(&[Assignor::CooperativeSticky]);
    test.join_with(1, &[0, 1]);
    test.member.on_subscription_change();
    test.join_request();
    test.joined(2);
    test.synced(&[0]);
    assert_eq!(test.next(), PollStep::Revoke(topic_partitions(&[1])));
    assert_eq!(test.next(), PollStep::Revoke(topic_partitions(&[1])));
    test.member.on_revoked();
    assert_eq!((test.next(), test.next()), (PollStep::Assign(Vec::new()), PollStep::Assign(Vec::new())));
}

#[test]
fn a_removed_member_loses_its_partitions_and_rejoins() {
    for (code, id) in [(ErrorCode::UnknownMemberId, ""), (ErrorCode::IllegalGeneration, "me")] {
        let mut test = TestMember::with(&[Assignor::CooperativeSticky]);
        test.join_with(1, &[0]);
        test.heartbeat_with(code);
        assert_eq!(test.next(), PollStep::DropLost(topic_partitions(&[0])));
        test.member.on_revoked();
        let request = test.join_request();
        assert_eq!((request.member_id.as_str(), test.member.identity()), (id, None));
    }
}

#[test]
fn failed_requests_are_retried_after_a_pause_and_the_membership_survives_a_disconnect() {
    let mut test = TestMember::with(&[Assignor::Range]);
    test.join_request();
    let retry_at = test.now + Duration::from_millis(100);
    let lost = || ClientError::Disconnected("b:1".to_owned());
    test.member.on_request_failed(lost(), retry_at).unwrap();
    assert_eq!(test.next(), PollStep::Wait(Some(retry_at)));
    test.now = retry_at;
    test.join_with(1, &[0]);
    test.now += test.options.heartbeat_interval;
    test.heartbeat();
    let retry_at = test.now + Duration::from_millis(100);
    test.member.on_request_failed(lost(), retry_at).unwrap();
    assert_eq!(test.background_step(), BackgroundStep::Wait(Some(retry_at)), "it is still a member");
    let refused = ClientError::refused(ErrorCode::GroupAuthorizationFailed);
    assert!(test.member.on_request_failed(refused, retry_at).is_err());
}

#[test]
fn a_static_member_does_not_leave() {
    let mut test = TestMember::with(&[Assignor::Range]);
    assert_eq!(test.member.leave_request(&test.options), None, "it has not joined yet");
    test.join_with(1, &[0]);
    let leaves = MemberRequest::Leave { group_id: "g".to_owned(), member_id: "me".to_owned() };
    assert_eq!(test.member.leave_request(&test.options), Some(leaves));
    test.options.instance_id = Some("i".to_owned());
    assert_eq!(test.member.leave_request(&test.options), None);
}

#[test]
fn a_member_with_a_busy_caller_continues_heartbeats_and_rejoins_at_the_next_poll() {
    let mut test = TestMember::with(&[Assignor::Range]);
    test.join_with(1, &[0]);
    for _ in 0..3 {
        test.heartbeat_with(ErrorCode::RebalanceInProgress);
        let due = test.now + test.options.heartbeat_interval;
        assert_eq!(test.background_step(), BackgroundStep::Wait(Some(due)));
    }
    assert_eq!(test.next(), PollStep::Revoke(topic_partitions(&[0])), "the rebalance is still pending");
}

#[test]
fn a_member_with_a_busy_caller_continues_the_rebalance_and_its_heartbeats() {
    let mut test = TestMember::with(&[Assignor::CooperativeSticky]);
    test.join_request();
    test.joined(1);
    test.synced(&[0]);
    assert_eq!(test.background_step(), BackgroundStep::Wait(Some(test.now + test.options.heartbeat_interval)));
    test.heartbeat_with(ErrorCode::None);
    assert_eq!(test.next(), PollStep::Assign(topic_partitions(&[0])));
}

#[test]
fn partitions_lost_during_an_assignment_or_revocation_are_not_owned() {
    let mut test = TestMember::with(&[Assignor::CooperativeSticky]);
    test.join_with(1, &[0, 1]);
    test.member.on_subscription_change();
    test.join_request();
    test.joined(2);
    test.synced(&[0, 2]);
    assert_eq!(test.next(), PollStep::Revoke(topic_partitions(&[1])));
    test.heartbeat_with(ErrorCode::UnknownMemberId);
    test.member.on_revoked();
    assert_eq!(test.next(), PollStep::DropLost(topic_partitions(&[0])), "the other partition is lost");
    test.member.on_revoked();
    test.join_with(3, &[5]);
    test.member.on_subscription_change();
    test.join_request();
    test.joined(4);
    test.synced(&[5, 6]);
    assert_eq!(test.next(), PollStep::Assign(topic_partitions(&[6])));
    test.heartbeat_with(ErrorCode::IllegalGeneration);
    assert!(!test.member.on_assigned(), "another member may have it now");
    assert_eq!(test.next(), PollStep::DropLost(topic_partitions(&[5])));
}

#[test]
fn a_rejected_commit_does_not_end_the_outstanding_heartbeat() {
    let mut test = TestMember::with(&[Assignor::Range]);
    test.join_with(1, &[0]);
    test.now += test.options.heartbeat_interval;
    test.heartbeat();
    test.member.on_error(ClientError::refused(ErrorCode::RebalanceInProgress)).unwrap();
    assert_eq!(test.next(), PollStep::Wait(None), "the response is still outstanding");
}
