//! Fetches from segment files. The simulated socket takes less than one read, so the broker also reads bytes again.

use std::path::Path;

use bytes::Bytes;
use host::sim::SimDisk;
use net::Sockets;
use protocol::{ErrorCode, Records};

use crate::support::{Client, batch, fetch, host, produce, sockets, start_on};

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
const BATCHES: usize = 4;

/// Returns `None` if the broker closes the connection.
async fn read(mut client: Client, offset: usize) -> Option<Result<Bytes, i16>> {
    let response = client.try_request(&fetch("t", 0, offset as i64, 0), 12).await?;
    let partition = &response.responses[0].partitions[0];
    Some(match &partition.records {
        Records::Bytes(bytes) if partition.error_code == 0 => Ok(bytes.clone()),
        _ => Err(partition.error_code),
    })
}

/// Flips a bit in a byte of a batch, after the broker has checked all headers.
async fn check_damage(damaged: usize, byte: usize) {
    let (disk, sockets) = (SimDisk::new(), sockets());
    let start = async |seed| start_on(host(&disk, seed), &sockets, Path::new("/data"), 9092).await.expect("a start");
    let connect = async || Client::on(sockets.connect("localhost:9092").await.expect("the broker listens"));
    let (server, batch) = (start(1).await, batch(&"value".repeat(20_000), None));
    let mut client = connect().await;
    assert_eq!(client.create_topic("t", 1).await, 0);
    for _ in 0..BATCHES {
        client.request(&produce("t", 0, batch.clone()), 9).await;
    }
    server.stop().await.expect("the disk works");
    let server = start(2).await;
    let whole = read(connect().await, 0).await.expect("a response").expect("records");
    assert_eq!(whole.len(), BATCHES * batch.len());
    assert!(whole.chunks(batch.len()).all(|stored| stored[16..] == batch[16..]));

    let position = damaged * batch.len();
    disk.flip_bit(Path::new(SEGMENT), 8 * (position + byte) as u64 + 2).expect("the byte exists");
    let (refusal, case) = (Err(ErrorCode::KafkaStorageError.code()), format!("byte {byte} of batch {damaged}"));
    let expected = if damaged == 0 { refusal.clone() } else { Ok(whole.slice(..position)) };
    assert!(read(connect().await, 0).await.is_none_or(|first| first == expected), "{case}");
    assert!(read(connect().await, 0).await == Some(expected), "{case}");
    assert!(read(connect().await, damaged).await == Some(refusal), "{case}");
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
