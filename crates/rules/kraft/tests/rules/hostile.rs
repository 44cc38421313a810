//! Messages that no correct node sends.

use super::*;

#[test]
fn invented_observers_do_not_exhaust_the_leaders_memory() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.win_election();
    node.take();
    for id in 1..=5_000 {
        let replica = voter(id).key;
        node.request(Request::Fetch(FetchRequest {
            epoch: 1,
            replica,
            end: end(1, 3),
            high_watermark: 3,
            max_wait_ms: u64::MAX,
        }));
    }
    let answered = node.take().iter().filter(|effect| matches!(effect, Effect::Respond(..))).count();
    assert_eq!((node.machine.replicas().count(), 5_000 - answered), (4_096, 4_096));
    assert!(node.machine.replicas().any(|(key, _)| key.id == 1), "the leader keeps its voters");
}

#[test]
fn voters_can_elect_a_leader_after_a_request_with_the_largest_epoch() {
    let mut candidate = Node::formatted(0, &[0, 1, 2]);
    let mut other = Node::formatted(1, &[0, 1, 2]);
    assert!(candidate.grants(vote(2, i32::MAX / 2, end(0, 0), false)));
    for _ in 0..5 {
        candidate.wait(500);
        for (id, _, request) in candidate.sent().into_iter().filter(|(_, to, _)| *to == Destination::Node(1)) {
            candidate.handle(Input::Answered(id, other.request(request)));
        }
    }
    assert!(candidate.machine.is_leader());
}

fn follower() -> Node {
    let mut node = Node::with_settings(Settings::new(voter(0), VoterSet::default(), 1), formatted(&[0, 1, 2]));
    node.follow(1, 5);
    node
}

#[test]
fn a_batch_cannot_overflow_offsets_or_remove_all_voters() {
    for hostile in [Batch { end_offset: i64::MAX, ..batch(0, 5) }, Batch { voters: Some(voters(&[])), ..batch(0, 5) }] {
        let mut node = follower();
        node.fetched(0, FetchedContent::Batches(vec![hostile]));
        assert_eq!(node.machine.log_end(), end(0, 0));
    }
}

#[test]
fn a_part_beyond_the_size_of_its_snapshot_does_not_replace_the_log() {
    let mut node = follower();
    let snapshot = end(5, 9);
    node.fetched(9, FetchedContent::Snapshot(snapshot));
    let (id, ..) = node.sent().pop().expect("the node fetches the snapshot");
    node.respond_to(id, None, ResponseBody::FetchSnapshot(SnapshotPart { snapshot, size: -1, position: 0, len: 1 }));
    assert_eq!(node.machine.log_end(), end(0, 0));
}

#[test]
fn a_snapshot_does_not_replace_records_that_arrived_during_its_fetch() {
    let mut node = follower();
    node.fetched(1, FetchedContent::Snapshot(end(5, 1)));
    let (id, ..) = node.sent().pop().expect("the node fetches the snapshot");
    node.handle(Input::Answered(id, None));
    node.wait(100);
    node.fetched(2, FetchedContent::Batches(vec![batch(0, 5), batch(1, 5)]));
    node.snapshot_fetched(end(5, 1));
    assert_eq!((node.machine.log_end(), node.machine.high_watermark()), (end(5, 2), 2));
}

#[test]
fn a_configured_voter_cannot_describe_itself_without_a_directory_id() {
    let described = Voter { key: ReplicaKey { id: 0, directory_id: Uuid::ZERO }, ..voter(0) };
    let settings = Settings::new(voter(0), [described.clone()].into_iter().collect(), 0);
    let mut node = Node::with_settings(settings, StoredState::default());
    let update = UpdateVoterRequest { epoch: 1, voter: described };
    assert_eq!(node.error_of(Request::UpdateVoter(update)), ErrorCode::InvalidRequest);
}

/// Executes the effects, but keeps the results of the disk and the requests for later.
fn execute_slowly(machine: &mut Machine, disk: &mut Vec<Input>, sent: &mut Vec<(RequestId, Request)>, liar: &mut Liar) {
    while let Some(effect) = machine.next_effect() {
        match effect {
            Effect::PersistState(_) => disk.push(Input::StatePersisted),
            Effect::Append { .. } | Effect::AppendFetched(_) => disk.push(Input::Flushed(machine.log_end())),
            Effect::InstallSnapshot(id) => {
                disk.push(Input::SnapshotInstalled(
                    id,
                    liar.pick(&[None, Some(&[][..]), Some(&[0]), Some(&[1, 2])]).map(voters),
                ));
            }
            Effect::Send(id, _, request) => sent.push((id, request)),
            _ => {}
        }
    }
}

#[test]
fn no_late_message_stops_a_node_with_a_slow_disk() {
    for seed in 1..3_000 {
        let mut liar = Liar(seed << 20);
        let mut disk = Vec::new();
        let mut sent = Vec::new();
        let settings =
            Settings { request_timeout_ms: 200, auto_join: true, ..Settings::new(voter(0), VoterSet::default(), 2) };
        let mut node = Node::with_settings(settings, formatted(liar.pick(&[&[0][..], &[0, 1], &[0, 1, 2], &[1, 2]])));
        for _ in 0..500 {
            let input = match liar.below(10) {
                0 => Input::Received(Token(1), liar.request(&node)),
                1..=3 if !disk.is_empty() => disk.remove(0),
                4.. if !sent.is_empty() => {
                    let (id, request) = sent.remove(sent.len().saturating_sub(liar.pick(&[1, 1, 1, 2, 3])));
                    Input::Answered(id, Some(liar.response(&node, &request)))
                }
                _ => Input::Tick,
            };
            node.uptime_ms += liar.below(100);
            node.machine.handle(node.uptime_ms, input);
            execute_slowly(&mut node.machine, &mut disk, &mut sent, &mut liar);
            assert!(node.machine.high_watermark() <= node.machine.log_end().offset, "seed {seed}");
        }
    }
}
