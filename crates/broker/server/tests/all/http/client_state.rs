//! A client fills a table of the broker, and other clients continue.

use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::{
    DeleteGroupsRequest, FetchRequest, FindCoordinatorRequest, JoinGroupRequest, OffsetCommitRequest, ShareFetchRequest,
};
use protocol::records::BatchBuilder;
use server::Server;

use crate::http::{text, value};
use crate::support::transactor::Transactor;
use crate::support::{self, Client, fetch, produce};

const BYTES_MAX: f64 = 100_000.0;
const SETTINGS: [(&str, &str); 9] = [
    ("yeoul.state.groups.bytes.max", "100000"),
    ("yeoul.state.producer.ids.bytes.max", "100000"),
    ("yeoul.state.transactional.ids.bytes.max", "100000"),
    ("yeoul.state.fetch.sessions.bytes.max", "100000"),
    ("max.incremental.fetch.session.cache.slots", "4"),
    ("group.share.max.share.sessions", "4"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

async fn start(data: &tempfile::TempDir) -> (Server, Client, Client) {
    let server = support::start_with_http(data.path(), &SETTINGS).await;
    let mut hostile = connect(&server, "hostile").await;
    let honest = connect(&server, "honest").await;
    hostile.create_topic("t", 1).await;
    hostile.request(&FindCoordinatorRequest { key: "g".to_owned(), ..Default::default() }, 3).await;
    (server, hostile, honest)
}

async fn connect(server: &Server, client_id: &'static str) -> Client {
    let mut client = Client::connect(server).await;
    client.client_id = client_id;
    client
}

async fn used_bytes(server: &Server, table: &str) -> f64 {
    let metrics = text(server, "/metrics").await.expect("the broker serves metrics");
    value(&metrics, &format!("yeoul_state_used_bytes{{table=\"{table}\"}}"))
}

async fn commit(client: &mut Client, group_id: impl ToString) -> ErrorCode {
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let topics = vec![OffsetCommitRequestTopic { name: "t".to_owned(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: group_id.to_string(), topics, ..Default::default() };
    client.ask(&request, 8).await.err().unwrap_or(ErrorCode::None)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_count_until_their_deletion_and_after_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let (server, mut hostile, mut honest) = start(&data).await;
    for number in 0..50 {
        commit(&mut hostile, number).await;
    }
    assert_eq!(commit(&mut hostile, "new").await, ErrorCode::InvalidCommitOffsetSize);
    hostile.request(&DeleteGroupsRequest { groups_names: vec!["1".to_owned()] }, 2).await;
    assert_eq!(commit(&mut hostile, 1).await, ErrorCode::None);
    assert_eq!([commit(&mut hostile, 0).await, commit(&mut honest, "honest").await], [ErrorCode::None; 2]);
    let bytes = used_bytes(&server, "groups").await;
    assert!((BYTES_MAX / 2.0..BYTES_MAX).contains(&bytes), "{bytes}");
    server.stop().await.unwrap();

    let (server, mut hostile, mut honest) = start(&data).await;
    assert_eq!(commit(&mut honest, "honest").await, ErrorCode::None);
    assert_eq!(commit(&mut hostile, "new").await, ErrorCode::InvalidCommitOffsetSize);
    assert_eq!(used_bytes(&server, "groups").await, bytes);
}

/// Returns the member id. The member's metadata has the given size.
async fn join(client: &mut Client, member_id: String, metadata_bytes: usize) -> Result<String, ErrorCode> {
    let metadata = vec![0; metadata_bytes].into();
    let request = JoinGroupRequest {
        group_id: "members".to_owned(),
        session_timeout_ms: 300_000,
        rebalance_timeout_ms: 300_000,
        member_id,
        protocol_type: "any".to_owned(),
        protocols: vec![JoinGroupRequestProtocol { name: "any".to_owned(), metadata }],
        ..Default::default()
    };
    Ok(client.ask(&request, 3).await?.member_id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn existing_groups_continue_after_many_client_ids_have_filled_the_table() {
    let data = tempfile::tempdir().unwrap();
    let (server, mut hostile, mut honest) = start(&data).await;
    assert_eq!(commit(&mut honest, "honest").await, ErrorCode::None);
    let member_id = join(&mut honest, String::new(), 26_000).await.unwrap();
    for number in 0..50 {
        hostile.client_id = number.to_string().leak();
        commit(&mut hostile, number).await;
    }
    assert!(used_bytes(&server, "groups").await < 0.82 * BYTES_MAX);
    assert_eq!(commit(&mut honest, "new").await, ErrorCode::InvalidCommitOffsetSize);

    let mut transactor = Transactor::init(honest, "honest").await.unwrap();
    for offset in 0..10 {
        assert_eq!([transactor.commit_offset("t", offset).await, transactor.commit().await], [Ok(()); 2]);
    }
    transactor.wait_for_state("CompleteCommit").await.unwrap();
    assert_eq!(join(&mut transactor.client, member_id.clone(), 28_000).await, Ok(member_id.clone()));
    assert_eq!(join(&mut transactor.client, member_id, 50_000).await, Err(ErrorCode::GroupMaxSizeReached));
}

/// Returns the error code and the offset of a producer's batch.
async fn write(client: &mut Client, producer_id: i64, sequence: i32) -> (ErrorCode, i64) {
    let builder = BatchBuilder::new(0, Compression::None).producer(producer_id, 0, sequence);
    let batch = builder.append(host::Host::real().clock.now_ms(), None, None, &[]).build();
    let response = client.request(&produce("t", 0, batch), 9).await.responses.remove(0).partition_responses.remove(0);
    assert_eq!(response.error_code != 0, response.error_message.is_some_and(|text| text.contains("yeoul.state.")));
    (response.error_code.into(), response.base_offset)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_table_rejects_only_new_producers_and_still_recognizes_retries() {
    let data = tempfile::tempdir().unwrap();
    let (server, mut hostile, mut honest) = start(&data).await;
    for producer_id in 0..250 {
        write(&mut hostile, producer_id, 0).await;
    }
    assert_eq!(write(&mut hostile, 500, 0).await.0, ErrorCode::PolicyViolation);
    assert_eq!(write(&mut hostile, 0, 0).await, (ErrorCode::None, 0));
    assert_eq!([write(&mut hostile, 0, 1).await.0, write(&mut honest, 500, 0).await.0], [ErrorCode::None; 2]);
    let bytes = used_bytes(&server, "producer_ids").await;
    server.stop().await.unwrap();

    let (server, mut hostile, _) = start(&data).await;
    assert_eq!(used_bytes(&server, "producer_ids").await, bytes);
    write(&mut hostile, 600, 0).await;
    assert_eq!(write(&mut hostile, 601, 0).await.0, ErrorCode::PolicyViolation);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_producers_free_their_bytes_without_a_request() {
    let data = tempfile::tempdir().unwrap();
    let expiry = [("producer.id.expiration.ms", "1"), ("producer.id.expiration.check.interval.ms", "100")];
    let server = support::start_with_http(data.path(), &expiry).await;
    let mut client = connect(&server, "honest").await;
    client.create_topic("t", 1).await;
    assert_eq!(write(&mut client, 1, 0).await.0, ErrorCode::None);
    while used_bytes(&server, "producer_ids").await > 0.0 {
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_table_rejects_only_new_transactional_ids() {
    let data = tempfile::tempdir().unwrap();
    let (server, _, honest) = start(&data).await;
    let init =
        async |number: i32| Transactor::init(connect(&server, "hostile").await, &format!("{number:05000}")).await;
    for number in 0..4 {
        assert!(init(number).await.is_ok());
    }
    assert_eq!(init(4).await.err(), Some(ErrorCode::PolicyViolation));
    assert_eq!(init(0).await.unwrap().write("t", 0).await, Ok(()));
    assert_eq!(Transactor::init(honest, "honest").await.unwrap().write("t", 0).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_with_all_sessions_loses_a_session_to_another_connection() {
    let data = tempfile::tempdir().unwrap();
    let (server, mut hostile, honest) = start(&data).await;
    let open = async |client: &mut Client, number: usize| {
        let fetched = client.request(&FetchRequest { session_epoch: 0, ..fetch("t", 0, 0, 0) }, 12).await;
        let group_id = Some("g".to_owned());
        let member_id = Some(number.to_string());
        let shared = client.request(&ShareFetchRequest { group_id, member_id, ..Default::default() }, 1).await;
        [fetched.session_id != 0, shared.error_code == 0]
    };
    for number in 0..5 {
        assert_eq!(open(&mut hostile, number).await, [number < 4; 2]);
    }
    let mut others = [connect(&server, "hostile").await, honest];
    for (number, client) in (5..).zip(&mut others) {
        assert_eq!(open(client, number).await, [true; 2]);
    }
}
