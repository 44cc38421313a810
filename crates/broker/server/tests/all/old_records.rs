//! Fetches from segment files. The simulated socket takes less than one read, so the broker also reads bytes again.

use std::path::Path;

use bytes::Bytes;
use host::sim::SimDisk;
use net::{SimulatedHost, Sockets};
use protocol::compression::Compression;
use protocol::records::BatchBuilder;
use protocol::{ErrorCode, Records};
use server::Server;

use crate::support::{Client, batch, fetch, host, produce, sockets, start_on};

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
const BATCHES: usize = 4;

/// A broker whose records are only in [`SEGMENT`]. It has served them once, so it has checked all headers.
struct Rig {
    disk: SimDisk,
    sockets: SimulatedHost,
    server: Server,
    /// The intact content of the log.
    whole: Bytes,
}

impl Rig {
    /// Writes the batch [`BATCHES`] times, and restarts the broker.
    async fn start(batch: &Bytes) -> Rig {
        let disk = SimDisk::new();
        let sockets = sockets();
        let start = async |seed| start_on(host(&disk, seed), &sockets, Path::new("/data"), 9092).await;
        let server = start(1).await.expect("a start");
        let mut client = connect(&sockets).await;
        assert_eq!(client.create_topic("t", 1).await, 0);
        for _ in 0..BATCHES {
            client.request(&produce("t", 0, batch.clone()), 9).await;
        }
        server.stop().await.expect("the disk works");
        let server = start(2).await.expect("a start");
        let whole = read(&sockets, 0).await.expect("a response").expect("records");
        assert_eq!(whole.len(), BATCHES * batch.len());
        assert!(whole.chunks(batch.len()).all(|stored| stored[16..] == batch[16..]));
        Rig { disk, sockets, server, whole }
    }
}

async fn connect(sockets: &SimulatedHost) -> Client {
    Client::on(sockets.connect("localhost:9092").await.expect("the broker listens"))
}

/// Returns `None` if the broker closes the connection.
async fn read(sockets: &SimulatedHost, offset: usize) -> Option<Result<Bytes, i16>> {
    read_in_version(sockets, offset, 12).await
}

async fn read_in_version(sockets: &SimulatedHost, offset: usize, version: i16) -> Option<Result<Bytes, i16>> {
    let response = connect(sockets).await.try_request(&fetch("t", 0, offset as i64, 0), version).await?;
    let partition = &response.responses[0].partitions[0];
    Some(match &partition.records {
        Records::Bytes(bytes) if partition.error_code == 0 => Ok(bytes.clone()),
        _ => Err(partition.error_code),
    })
}

/// Flips a bit in a byte of a batch, after the broker has checked all headers.
async fn check_damage(damaged: usize, byte: usize) {
    let batch = batch(&"value".repeat(20_000), None);
    let Rig { disk, sockets, server, whole } = Rig::start(&batch).await;
    let position = damaged * batch.len();
    disk.flip_bit(Path::new(SEGMENT), 8 * (position + byte) as u64 + 2).expect("the byte exists");
    let refusal = Err(ErrorCode::KafkaStorageError.code());
    let case = format!("byte {byte} of batch {damaged}");
    let expected = if damaged == 0 { refusal.clone() } else { Ok(whole.slice(..position)) };
    assert!(read(&sockets, 0).await.is_none_or(|first| first == expected), "{case}");
    assert!(read(&sockets, 0).await == Some(expected), "{case}");
    assert!(read(&sockets, damaged).await == Some(refusal), "{case}");
    let mut client = connect(&sockets).await;
    let begun = tokio::time::Instant::now();
    let response = client.request(&fetch("t", 0, damaged as i64, 5_000), 12).await;
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::KafkaStorageError.code(), "{case}");
    assert!((100..5_000).contains(&begun.elapsed().as_millis()), "a short wait prevents a busy loop: {case}");
    server.stop().await.expect("the disk works");
}

#[sim::test]
async fn damage_ends_one_connection_and_then_a_consumer_gets_the_intact_batches_and_an_error() {
    for damaged in [0, 2, BATCHES - 1] {
        // The base offset, the length, the leader epoch, and the value.
        for byte in [7, 11, 15, 100_000] {
            check_damage(damaged, byte).await;
        }
    }
}

/// Flips the lowest bit of a byte in a batch. Each batch has two records.
/// Returns the number of batches that the first fetch gets.
async fn first_fetch(damaged: usize, byte: usize, offset: usize, version: i16) -> Option<Result<usize, i16>> {
    let builder = BatchBuilder::new(0, Compression::None);
    let batch = builder.append(1_000, None, None, &[]).append(1_000, None, None, &[]).build();
    let Rig { disk, sockets, server, .. } = Rig::start(&batch).await;
    disk.flip_bit(Path::new(SEGMENT), 8 * (damaged * batch.len() + byte) as u64).expect("the byte exists");
    let fetched = read_in_version(&sockets, offset, version).await;
    server.stop().await.expect("the disk works");
    Some(fetched?.map(|bytes| bytes.len() / batch.len()))
}

#[sim::test]
async fn the_response_for_kafka_go_ends_before_the_damage_at_once() {
    assert_eq!(first_fetch(2, 65, 0, 10).await, Some(Ok(2)));
}

#[sim::test]
async fn a_consumer_within_a_batch_does_not_take_its_lowered_last_offset_for_a_gap() {
    for damaged in [1, BATCHES - 1] {
        assert_eq!(first_fetch(damaged, 26, 2 * damaged + 1, 12).await, Some(Err(ErrorCode::KafkaStorageError.code())));
    }
}
