//! Scenarios from public bug reports of other implementations. `KAFKA-N` is an issue of Apache Kafka, and
//! `owner/name#N` is on GitHub.

use super::*;

/// Returns node 0 as the leader of three voters in epoch 1. Its three records are committed.
fn leader() -> Node {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.win_election();
    node.request(fetch(1, 1, end(1, 3)));
    node
}

fn waiting_fetch(id: i32) -> Request {
    Request::Fetch(FetchRequest {
        epoch: 1,
        replica: voter(id).key,
        end: end(1, 3),
        high_watermark: 3,
        max_wait_ms: 500,
    })
}

/// KAFKA-10677: waiting fetches delayed the next election.
#[test]
fn a_leader_that_resigns_answers_waiting_fetches() {
    let mut node = leader();
    assert_eq!(node.request(waiting_fetch(1)), None);
    node.take();
    node.handle(Input::Resign);
    assert!(matches!(&node.take()[0], Effect::Respond(_, response, _) if response.error.is_error()));
}

/// KAFKA-12181: the leader rejected a fetch offset that fell.
#[test]
fn a_voter_that_lost_its_log_can_fetch_it_again() {
    let mut node = leader();
    assert_eq!(node.error_of(fetch(1, 1, end(0, 0))), ErrorCode::None);
    assert_eq!(node.machine.high_watermark(), 3);
}

/// KAFKA-15489: the quorum check must count both kinds of fetches.
#[test]
fn a_voter_that_fetches_a_snapshot_keeps_its_leader_from_resigning() {
    let mut node = leader();
    let snapshot = end(1, 3);
    node.handle(Input::SnapshotCreated(snapshot));
    for position in 0..10 {
        node.request(Request::FetchSnapshot(FetchSnapshotRequest {
            epoch: 1,
            replica: voter(2).key,
            snapshot,
            position,
        }));
        node.wait(1_000);
    }
    assert!(node.machine.is_leader());
}

/// KAFKA-16144: the quorum check expired without other voters.
#[test]
fn the_only_voter_leads_without_fetches() {
    let mut node = Node::formatted(0, &[0]);
    node.wait(60_000);
    node.handle(Input::Tick);
    assert_eq!((node.machine.is_leader(), node.machine.election().epoch), (true, 1));
}

/// KAFKA-16531: a removed leader counted as a voter.
#[test]
fn a_leader_that_removes_itself_does_not_count_for_the_quorum_check() {
    let mut node = leader();
    node.request(Request::RemoveVoter(voter(0).key));
    for _ in 0..3 {
        node.request(fetch(1, 1, end(1, 4)));
        node.wait(1_000);
    }
    assert_eq!((node.machine.is_leader(), node.machine.high_watermark()), (false, 3));
}

/// KAFKA-18723: followers appended invalid batches.
#[test]
fn a_follower_appends_no_batch_of_a_newer_epoch_than_its_own() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.follow(1, 5);
    node.fetched(2, FetchedContent::Batches(vec![batch(0, 5), batch(1, 6)]));
    assert_eq!((node.machine.log_end(), node.machine.high_watermark()), (end(5, 1), 1));
}

/// etcd-io/etcd#8501, databendlabs/openraft#1796: the voter with the longest log stayed in an old epoch, so no voter
/// could win.
#[test]
fn a_rejected_pre_vote_brings_the_newer_epoch() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.tick();
    let (id, ..) = node.sent().pop().expect("the node asks for votes");
    let error = ErrorCode::FencedLeaderEpoch;
    let body = ResponseBody::Vote { granted: false };
    node.handle(Input::Answered(id, Some(Response { error, epoch: 7, leader_id: None, body })));
    node.win_election();
    assert_eq!(node.machine.election().epoch, 8);
}

/// etcd-io/etcd#10998: the election needed a new voter that did not have the record of its addition.
#[test]
fn an_observer_grants_votes() {
    let mut node = Node::formatted(3, &[0, 1, 2]);
    assert!(node.grants(vote(1, 4, end(4, 9), true)));
    assert!(node.grants(vote(1, 5, end(4, 9), false)));
}

/// etcd-io/etcd#10864: a voter rejected such a snapshot, and never got records again.
#[test]
fn a_snapshot_can_turn_a_voter_into_an_observer() {
    let mut node = Node::formatted(3, &[0, 1, 2, 3]);
    node.follow(1, 5);
    node.fetched(9, FetchedContent::Snapshot(end(5, 9)));
    node.snapshot_fetched(end(5, 9));
    assert_eq!((node.machine.is_voter(), node.machine.log_end()), (false, end(5, 9)));
}

/// KAFKA-17067, redpanda-data/redpanda#8495: observers became candidates.
#[test]
fn an_observer_that_has_voted_starts_no_election() {
    let mut node = Node::formatted(3, &[0, 1, 2]);
    assert!(node.grants(vote(1, 5, end(4, 9), false)));
    node.wait(10_000);
    assert!(!node.asks_for_votes());
}

/// etcd-io/etcd#12163: an election started before the snapshot was installed.
#[test]
fn an_election_waits_for_the_snapshot_and_uses_its_voters() {
    for (before, after) in [([1, 2, 3], [0, 1, 2]), ([0, 1, 2], [1, 2, 3])] {
        let mut node = Node::formatted(0, &before);
        let snapshot = end(5, 9);
        node.follow(1, 5);
        node.fetched(9, FetchedContent::Snapshot(snapshot));
        let (id, ..) = node.sent().pop().expect("the node fetches the snapshot");
        let response = Response { error: ErrorCode::None, epoch: 5, leader_id: Some(1), body: whole(snapshot) };
        node.machine.handle(node.uptime_ms, Input::Answered(id, Some(response)));
        assert_eq!(std::iter::from_fn(|| node.machine.next_effect()).last(), Some(Effect::InstallSnapshot(snapshot)));
        node.request(vote(2, 6, end(0, 0), true));
        node.wait(10_000);
        assert!(!node.asks_for_votes());
        node.handle(Input::SnapshotInstalled(snapshot, Some(voters(&after))));
        node.wait(10_000);
        assert_eq!(node.asks_for_votes(), after.contains(&0));
    }
}

/// KAFKA-19354, KAFKA-20514: after a fetch timeout, an observer fetched only from the bootstrap servers.
#[test]
fn an_observer_returns_to_the_leader_that_a_bootstrap_server_names() {
    let mut node = Node::with_settings(Settings::new(voter(3), VoterSet::default(), 1), StoredState::default());
    node.follow(1, 5);
    node.wait(2_000);
    let (id, to, _) = node.sent().pop().expect("the node fetches");
    assert_eq!(to, Destination::BootstrapServer(0));
    let body = ResponseBody::Fetch(FetchResult { high_watermark: None, content: FetchedContent::Batches(Vec::new()) });
    let response = Response { error: ErrorCode::NotLeaderOrFollower, epoch: 5, leader_id: Some(1), body };
    node.handle(Input::Answered(id, Some(response)));
    node.wait(100);
    assert_eq!(node.sent().pop().map(|(_, to, _)| to), Some(Destination::Node(1)));
}

/// KAFKA-20895: with five voters, the first successor lost its pre-vote after each clean shutdown.
#[test]
fn a_follower_grants_pre_votes_after_its_leader_has_resigned() {
    let mut node = Node::formatted(2, &[0, 1, 2, 3, 4]);
    node.follow(0, 5);
    node.fetched(0, FetchedContent::Batches(Vec::new()));
    let preferred_successors = [1, 2, 3, 4].map(|id| voter(id).key).to_vec();
    node.request(Request::EndQuorumEpoch(EndQuorumEpochRequest { epoch: 5, leader_id: 0, preferred_successors }));
    assert!(node.grants(vote(1, 5, end(0, 0), true)));
    // The leader sent this response before it resigned.
    node.fetched(0, FetchedContent::Batches(Vec::new()));
    assert!(node.grants(vote(1, 5, end(0, 0), true)));
    node.wait(125);
    assert!(node.asks_for_votes());
}

/// KAFKA-17751: the expired timer of UpdateRaftVoter gave a follower the wrong time to wait.
#[test]
fn a_voter_update_that_is_due_does_not_hide_the_fetch_timeout() {
    let settings = Settings { request_timeout_ms: 30_000, ..Settings::new(voter(0), VoterSet::default(), 0) };
    let mut node = Node::with_settings(settings, formatted(&[0, 1, 2]));
    node.follow(1, 5);
    node.wait(500);
    node.fetched(0, FetchedContent::Batches(Vec::new()));
    node.wait(2_000);
    assert!(node.asks_for_votes());
}

/// KAFKA-12161: observers need no node id. Two of them must not end each other's fetches in a busy loop.
#[test]
fn several_observers_without_a_node_id_can_wait_for_records() {
    let mut node = leader();
    assert_eq!(node.request(waiting_fetch(-1)), None);
    assert_eq!(node.request(waiting_fetch(-1)), None);
}

/// The only voter in the newer epoch can lose its disk.
/// The observer would then reject the leader of the other voters for ever.
#[test]
fn an_observer_enters_no_epoch_without_a_leader() {
    let mut node = Node::with_settings(Settings::new(voter(3), VoterSet::default(), 1), StoredState::default());
    for (epoch, leader_id) in [(3, None), (2, Some(1))] {
        node.wait(100);
        let (id, ..) = node.sent().pop().expect("the node fetches");
        let body =
            ResponseBody::Fetch(FetchResult { high_watermark: None, content: FetchedContent::Batches(Vec::new()) });
        let response = Response { error: ErrorCode::FencedLeaderEpoch, epoch, leader_id, body };
        node.handle(Input::Answered(id, Some(response)));
    }
    assert_eq!((node.machine.election().epoch, node.machine.election().leader_id), (2, Some(1)));
}
