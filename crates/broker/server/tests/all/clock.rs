//! Timeouts depend neither on changes of the system clock nor on the timestamps of clients.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use host::sim::SimDisk;
use host::threads::uptime;
use host::{Clock, Host};
use net::Sockets;
use protocol::ErrorCode;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::{FetchRequest, FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, SyncGroupRequest};

use crate::support::{Client, batch, fetch, host, produce, sockets, start_as};

const HOUR_MS: i64 = 3_600_000;

/// The clock of the simulation, but with an adjustable time of day.
#[derive(Default)]
struct JumpingClock {
    ahead_ms: AtomicI64,
}

impl Clock for JumpingClock {
    fn now_ms(&self) -> i64 {
        1_750_000_000_000 + self.uptime_ms() + self.ahead_ms.load(Ordering::SeqCst)
    }

    fn monotonic(&self) -> Duration {
        uptime()
    }
}

/// The only member of its group.
struct Member {
    client: Client,
    member_id: String,
    generation_id: i32,
}

impl Member {
    async fn join(mut client: Client) -> Member {
        let find = FindCoordinatorRequest { coordinator_keys: vec!["g".to_owned()], ..Default::default() };
        while client.request(&find, 4).await.coordinators[0].error_code != 0 {}
        let protocol = JoinGroupRequestProtocol { name: "range".to_owned(), metadata: b"m"[..].into() };
        let request = JoinGroupRequest {
            group_id: "g".to_owned(),
            session_timeout_ms: 60_000,
            rebalance_timeout_ms: 60_000,
            protocol_type: "consumer".to_owned(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let mut joined = client.request(&request, 3).await;
        while joined.error_code == ErrorCode::CoordinatorLoadInProgress.code() {
            joined = client.request(&request, 3).await;
        }
        assert_eq!(joined.error_code, 0);
        let mut member = Member { client, member_id: joined.member_id, generation_id: joined.generation_id };
        let sync = SyncGroupRequest {
            group_id: "g".to_owned(),
            generation_id: member.generation_id,
            member_id: member.member_id.clone(),
            ..Default::default()
        };
        assert_eq!(member.client.request(&sync, 3).await.error_code, 0);
        member
    }

    async fn heartbeat(&mut self) -> i16 {
        let request = HeartbeatRequest {
            group_id: "g".to_owned(),
            generation_id: self.generation_id,
            member_id: self.member_id.clone(),
            ..Default::default()
        };
        self.client.request(&request, 3).await.error_code
    }
}

#[sim::test]
async fn sessions_members_and_waiting_fetches_are_not_affected_by_clock_jumps() {
    let clock = Arc::new(JumpingClock::default());
    let host = Host { clock: Arc::clone(&clock) as Arc<dyn Clock>, ..host(&SimDisk::new(), 1) };
    let settings = [("group.initial.rebalance.delay.ms", "0"), ("offsets.topic.num.partitions", "1")];
    let sockets = sockets();
    let server = start_as(host, &sockets, Path::new("/data"), 9092, &settings).await.unwrap();
    let connect = async || Client::on(sockets.connect("localhost:9092").await.unwrap());
    let mut client = connect().await;
    assert_eq!(client.create_topic("t", 1).await, 0);
    let mut member = Member::join(connect().await).await;
    let mut session = FetchRequest { session_epoch: 0, ..fetch("t", 0, 0, 0) };
    let made = client.request(&session, 12).await;
    session.session_id = made.session_id;
    session.session_epoch = 0;
    session.topics = Vec::new();
    assert_ne!(session.session_id, 0);
    // A day forward, an hour back, and to a time before the start.
    for (round, ahead_ms) in (0..).zip([24 * HOUR_MS, 23 * HOUR_MS, -100 * HOUR_MS]) {
        let mut waiting = connect().await;
        waiting.send(&fetch("t", 0, round, 500), 12).await;
        clock.ahead_ms.store(ahead_ms, Ordering::SeqCst);
        let waited = waiting.receive::<FetchRequest>(12).await.unwrap();
        assert_eq!(waited.responses[0].partitions[0].error_code, 0);
        assert_eq!(member.heartbeat().await, 0, "{ahead_ms}");
        let produced = client.request(&produce("t", 0, batch("v", None)), 9).await;
        assert_eq!(produced.responses[0].partition_responses[0].base_offset, round);
        session.session_epoch += 1;
        let read = client.request(&session, 12).await;
        assert_eq!((read.error_code, read.responses[0].partitions[0].high_watermark), (0, round + 1));
    }
    server.stop().await.unwrap();
}

/// The producers fill 64 % of their table, and their timestamps are from 1970.
#[sim::test]
async fn a_crowded_table_recognizes_late_retries_with_old_timestamps() {
    let settings =
        [("yeoul.state.producer.ids.bytes.max", "100000"), ("producer.id.expiration.check.interval.ms", "10000")];
    let sockets = sockets();
    let server = start_as(host(&SimDisk::new(), 1), &sockets, Path::new("/data"), 9092, &settings).await.unwrap();
    let connect = async || Client::on(sockets.connect("localhost:9092").await.unwrap());
    assert_eq!(connect().await.create_topic("t", 1).await, 0);
    for silence_seconds in [0, 630] {
        tokio::time::sleep(Duration::from_secs(silence_seconds)).await;
        let mut client = connect().await;
        for producer_id in 0..200 {
            let produced = client.request(&produce("t", 0, batch("v", Some((producer_id, 0)))), 9).await;
            let partition = &produced.responses[0].partition_responses[0];
            assert_eq!((partition.error_code, partition.base_offset), (0, producer_id));
        }
    }
    server.stop().await.unwrap();
}

/// A client's share has room for 234 producers. All timestamps are from 1970.
#[sim::test]
async fn loaded_producers_with_old_timestamps_take_no_share_and_leave_a_crowded_table_after_an_hour() {
    let settings = [("yeoul.state.producer.ids.bytes.max", "100000")];
    let sockets = sockets();
    let disk = SimDisk::new();
    let start = async || start_as(host(&disk, 1), &sockets, Path::new("/data"), 9092, &settings).await.unwrap();
    let connect = async || Client::on(sockets.connect("localhost:9092").await.unwrap());
    let write = async |producer_id: i64| {
        let produced = connect().await.request(&produce("t", 0, batch("v", Some((producer_id, 0)))), 9).await;
        produced.responses[0].partition_responses[0].base_offset
    };
    let server = start().await;
    assert_eq!(connect().await.create_topic("t", 1).await, 0);
    for producer_id in 0..230 {
        assert_eq!(write(producer_id).await, producer_id);
    }
    server.stop().await.unwrap();

    let server = start().await;
    // The first ten batches are retries.
    for producer_id in 220..250 {
        assert_eq!(write(producer_id).await, producer_id);
    }

    tokio::time::sleep(Duration::from_secs(71 * 60)).await;
    assert_eq!(write(0).await, 250);
    server.stop().await.unwrap();
}
