//! Fetch sessions as a client uses them.

use std::sync::LazyLock;

use protocol::messages::fetch_request::{FetchTopic, ForgottenTopic};

use super::*;

const VERSION: i16 = 12;

static ALICE: LazyLock<Principal> = LazyLock::new(|| Principal::user("alice"));

static SLOT: LazyLock<Slot> = LazyLock::new(|| Slot { holder: "User:alice".into(), connection_id: 1 });

fn with_slots(sessions_max: usize) -> FetchSessions {
    let limit = || quota::StateLimit { bytes_max: 1 << 20, holder_percent: 80 };
    FetchSessions::new(
        sessions_max,
        Table::new("fetch_sessions", "yeoul.state.fetch.sessions.bytes.max", host::Host::real().clock, limit),
    )
}

fn alice() -> Owner<'static> {
    Owner { principal: &ALICE, acl_fingerprint: 0, slot: &SLOT }
}

fn request(session_id: i32, session_epoch: i32, partitions: &[(i32, i64)]) -> FetchRequest {
    let partition = |(partition, fetch_offset): &(i32, i64)| FetchPartition {
        partition: *partition,
        fetch_offset: *fetch_offset,
        partition_max_bytes: 100,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: "t".to_owned(),
        partitions: partitions.iter().map(partition).collect(),
        ..Default::default()
    };
    let topics = if partitions.is_empty() { Vec::new() } else { vec![topic] };
    FetchRequest { session_id, session_epoch, topics, ..Default::default() }
}

fn key(number: i32) -> PartitionKey {
    (TopicKey::Name("t".into()), number)
}

fn offsets(plan: &Plan) -> Vec<(i32, i64)> {
    plan.partitions.iter().map(|((_, number), requested)| (*number, requested.fetch_offset)).collect()
}

fn sent(high_watermark: i64, has_records: bool) -> SentPartition {
    SentPartition { high_watermark, log_start_offset: 0, has_records, has_failed: false }
}

fn refusal(planned: Result<Plan, ErrorCode>) -> Option<ErrorCode> {
    planned.err()
}

#[test]
fn a_session_adds_the_partitions_that_a_request_omits() {
    let sessions = with_slots(10);
    let first = sessions.begin(&request(0, 0, &[(0, 5), (1, 6)]), VERSION, alice(), 0, 77).unwrap();
    assert_eq!((first.session_id, first.is_incremental), (77, false));
    let second = sessions.begin(&request(77, 1, &[(1, 9)]), VERSION, alice(), 0, 0).unwrap();
    assert!(second.is_incremental);
    assert_eq!(offsets(&second), [(0, 5), (1, 9)]);
    let mut forgetting = request(77, 2, &[]);
    forgetting.forgotten_topics_data =
        vec![ForgottenTopic { topic: "t".to_owned(), partitions: vec![0], ..Default::default() }];
    assert_eq!(offsets(&sessions.begin(&forgetting, VERSION, alice(), 0, 0).unwrap()), [(1, 9)]);
}

#[test]
fn a_new_session_of_a_follower_replaces_only_its_session_with_the_same_partition() {
    let sessions = with_slots(10);
    for (id, replica_id, partition) in [(1, 2, 0), (2, 2, 1), (3, 3, 0), (4, -1, 0), (5, -1, 0), (6, 2, 0)] {
        sessions
            .begin(&FetchRequest { replica_id, ..request(0, 0, &[(partition, 5)]) }, VERSION, alice(), 0, id)
            .unwrap();
    }
    let known = (1..=6).filter(|id| sessions.begin(&request(*id, 1, &[]), VERSION, alice(), 0, 0).is_ok());
    assert_eq!(Vec::from_iter(known), [2, 3, 4, 5, 6]);
}

#[test]
fn a_session_may_begin_without_partitions() {
    let sessions = with_slots(10);
    assert_eq!(sessions.begin(&request(0, 0, &[]), VERSION, alice(), 0, 77).unwrap().session_id, 77);
    assert_eq!(offsets(&sessions.begin(&request(77, 1, &[(0, 5)]), VERSION, alice(), 0, 0).unwrap()), [(0, 5)]);
}

#[test]
fn a_session_with_fetched_epochs_ends_in_a_version_that_cannot_report_their_divergence() {
    for (last_fetched_epoch, expected) in [(-1, None), (0, Some(ErrorCode::FetchSessionIdNotFound))] {
        let sessions = with_slots(10);
        let mut initial = request(0, 0, &[(0, 5)]);
        initial.topics[0].partitions[0].last_fetched_epoch = last_fetched_epoch;
        sessions.begin(&initial, VERSION, alice(), 0, 77).unwrap();
        assert_eq!(refusal(sessions.begin(&request(77, 1, &[]), VERSION, alice(), 0, 0)), None);
        assert_eq!(refusal(sessions.begin(&request(77, 2, &[]), 11, alice(), 0, 0)), expected);
    }
}

#[test]
fn requests_with_a_wrong_session_or_epoch_get_kafkas_errors() {
    let sessions = with_slots(10);
    let initial = request(0, 0, &[(0, 5)]);
    sessions.begin(&initial, VERSION, alice(), 0, 77).unwrap();
    let refused = |id, epoch, version| refusal(sessions.begin(&request(id, epoch, &[]), version, alice(), 0, 0));
    assert_eq!(refused(78, 1, VERSION), Some(ErrorCode::FetchSessionIdNotFound));
    assert_eq!(refused(77, 2, VERSION), Some(ErrorCode::InvalidFetchSessionEpoch));
    assert_eq!(refused(77, 1, 13), Some(ErrorCode::FetchSessionTopicIdError));
    assert_eq!(refused(77, 1, VERSION), None);
    assert_eq!(refused(77, -1, VERSION), None);
    assert_eq!(refused(77, 2, VERSION), Some(ErrorCode::FetchSessionIdNotFound));
}

#[test]
fn responses_contain_only_changed_partitions() {
    let sessions = with_slots(10);
    let plan = sessions.begin(&request(0, 0, &[(0, 5), (1, 6)]), VERSION, alice(), 0, 77).unwrap();
    let session = plan.session.unwrap();
    let note = |first: SentPartition, second: SentPartition| session.lock().note(&[(key(0), first), (key(1), second)]);
    assert_eq!(note(sent(9, false), sent(9, false)), [true, true]);
    assert_eq!(note(sent(9, false), sent(9, false)), [false, false]);
    assert_eq!(note(sent(10, false), sent(9, true)), [true, true]);
    let failed = SentPartition { has_failed: true, ..sent(-1, false) };
    assert_eq!(note(failed, sent(9, false)), [true, false]);
    assert_eq!(note(sent(10, false), sent(9, false)), [true, false]);
}

#[test]
fn partitions_that_had_records_are_read_last_next_time() {
    let sessions = with_slots(10);
    let plan = sessions.begin(&request(0, 0, &[(0, 0), (1, 0), (2, 0)]), VERSION, alice(), 0, 77).unwrap();
    let records = [(key(0), sent(1, true)), (key(1), sent(1, false)), (key(2), sent(1, false))];
    plan.session.unwrap().lock().note(&records);
    let next = sessions.begin(&request(77, 1, &[]), VERSION, alice(), 0, 0).unwrap();
    assert_eq!(offsets(&next), [(1, 0), (2, 0), (0, 0)]);
}

#[test]
fn the_number_of_sessions_is_limited_and_only_idle_ones_are_evicted() {
    let sessions = with_slots(1);
    let initial = request(0, 0, &[(0, 0)]);
    assert_eq!(sessions.begin(&initial, VERSION, alice(), 0, 77).unwrap().session_id, 77);
    assert_eq!(sessions.begin(&initial, VERSION, alice(), UNUSED_MIN_MS, 78).unwrap().session_id, 0);
    assert_eq!(sessions.begin(&initial, VERSION, alice(), UNUSED_MIN_MS + 1, 78).unwrap().session_id, 78);
    let gone = sessions.begin(&request(77, 1, &[]), VERSION, alice(), 0, 0);
    assert_eq!(refusal(gone), Some(ErrorCode::FetchSessionIdNotFound));
}

#[test]
fn the_session_that_was_unused_longest_is_evicted_and_not_the_first() {
    let sessions = with_slots(3);
    let begin = |request: FetchRequest, uptime_ms, draw| sessions.begin(&request, VERSION, alice(), uptime_ms, draw);
    for id in 1..=3 {
        assert_eq!(begin(request(0, 0, &[(0, 0)]), id, id as u64).unwrap().session_id, id as i32);
    }
    assert!(begin(request(1, 1, &[]), 20, 0).is_ok() && begin(request(2, 1, &[]), 10, 0).is_ok());

    let late_ms = UNUSED_MIN_MS + 15;
    let new_ids = [4, 5, 6].map(|draw| begin(request(0, 0, &[(0, 0)]), late_ms, draw).unwrap().session_id);
    assert_eq!(new_ids, [4, 5, 0]);
    assert!(begin(request(1, 2, &[]), late_ms, 0).is_ok());
}

/// Plans and answers a fetch in which no partition has records. Each subscription holds a clone of `watches`.
fn fetch_idle(sessions: &FetchSessions, request: &FetchRequest, watches: &Arc<()>) -> Plan {
    let plan = sessions.begin(request, VERSION, alice(), 0, 77).unwrap();
    let mut session = plan.session.as_ref().unwrap().lock();
    let keys = || plan.partitions.iter().map(|(key, _)| key);
    session.note(&Vec::from_iter(keys().map(|key| (key.clone(), sent(5, false)))));
    session.park_idle(keys(), false, |_, _| Some(Box::new(Arc::clone(watches))));
    drop(session);
    plan
}

#[test]
fn a_session_skips_an_idle_partition_until_it_changes_or_the_request_names_it() {
    let sessions = with_slots(10);
    let mut epochs = 0..;
    let watches = Arc::new(());
    let mut fetch = |partitions| fetch_idle(&sessions, &request(77, epochs.next().unwrap(), partitions), &watches);
    let changes = fetch(&[(0, 5), (1, 5), (2, 5)]).session.unwrap().lock().changes();
    for _ in 0..=parking::IDLE_RESPONSES {
        assert_eq!(fetch(&[]).partitions.len(), 3);
    }
    assert_eq!(offsets(&fetch(&[])), []);
    changes.put(key(2), ());
    assert_eq!(offsets(&fetch(&[(0, 4)])), [(2, 5), (0, 4)]);
}

#[test]
fn an_unused_session_ends_its_watches_and_only_a_consumer_can_continue() {
    for (replica_id, expected) in [(-1, Ok(vec![(0, 5)])), (2, Err(ErrorCode::FetchSessionIdNotFound))] {
        let sessions = with_slots(10);
        let watches = Arc::new(());
        fetch_idle(&sessions, &FetchRequest { replica_id, ..request(0, 0, &[(0, 5)]) }, &watches);
        for epoch in 1..30 {
            drop(fetch_idle(&sessions, &request(77, epoch, &[]), &watches));
        }
        sessions.release_unused(UNUSED_MIN_MS);
        assert_eq!(Arc::strong_count(&watches), 2);
        sessions.release_unused(UNUSED_MIN_MS + 1);
        assert_eq!(Arc::strong_count(&watches), 1);
        assert_eq!(sessions.begin(&request(77, 30, &[]), VERSION, alice(), 0, 0).map(|plan| offsets(&plan)), expected);
    }
}

#[test]
fn another_principal_can_neither_use_nor_close_a_session() {
    let sessions = with_slots(10);
    let bob = Principal::user("bob");
    let bob = Owner { principal: &bob, ..alice() };
    sessions.begin(&request(0, 0, &[(0, 5)]), VERSION, alice(), 0, 77).unwrap();
    assert_eq!(
        refusal(sessions.begin(&request(77, 1, &[]), VERSION, bob, 0, 0)),
        Some(ErrorCode::FetchSessionIdNotFound)
    );
    sessions.begin(&request(77, -1, &[]), VERSION, bob, 0, 0).unwrap();
    assert_eq!(offsets(&sessions.begin(&request(77, 1, &[]), VERSION, alice(), 0, 0).unwrap()), [(0, 5)]);
}

#[test]
fn a_change_of_the_acls_ends_the_parking() {
    let sessions = with_slots(10);
    let watches = Arc::new(());
    fetch_idle(&sessions, &request(0, 0, &[(0, 5)]), &watches);
    let plans: Vec<_> =
        (1..30).map(|epoch| offsets(&fetch_idle(&sessions, &request(77, epoch, &[]), &watches))).collect();
    assert_eq!(plans.last(), Some(&Vec::new()));
    let changed = Owner { acl_fingerprint: 1, ..alice() };
    assert_eq!(offsets(&sessions.begin(&request(77, 30, &[]), VERSION, changed, 0, 0).unwrap()), [(0, 5)]);
}

#[test]
fn a_session_that_outgrows_its_room_ends_and_frees_its_bytes() {
    let sessions = with_slots(10);
    let many = Vec::from_iter((0..5_000).map(|number| (number, 0)));
    assert_eq!(sessions.begin(&request(0, 0, &many), VERSION, alice(), 0, 77).unwrap().session_id, 0);
    assert_eq!(sessions.begin(&request(0, 0, &many[..9]), VERSION, alice(), 0, 77).unwrap().session_id, 77);
    let grown = sessions.begin(&request(77, 1, &many), VERSION, alice(), 0, 0);
    assert_eq!(refusal(grown), Some(ErrorCode::FetchSessionIdNotFound));
    assert_eq!(sessions.table.ledger.lock().bytes(), 0);
}
