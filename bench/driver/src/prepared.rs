//! Sends the same batch repeatedly. The client then needs almost no CPU time, as if it ran on another machine.

use std::io::Write;
use std::net::TcpStream;
use std::time::Instant;

use crate::Failure;
use crate::arguments::Arguments;
use crate::first::now_ms;
use crate::stream::result;
use crate::values::noise;
use crate::wire::{ACKS_ALL, await_acknowledgement, batch_of, connect, produce};

/// The values of a batch. With their headers, they are about as large as a full batch of librdkafka.
const VALUES_BYTES: usize = 980_000;
/// The limit of idempotent producers.
pub const IN_FLIGHT_MAX: usize = 5;

/// Sends at least this many records on a single connection, round-robin to all partitions.
pub fn prepared(arguments: &Arguments) -> Result<String, Failure> {
    let records: usize = arguments.number("records")?;
    let bytes: usize = arguments.number("bytes")?;
    let topic = arguments.text("topic")?;
    let batch_records = (VALUES_BYTES / bytes).max(1);
    let batch = batch_of(&vec![&noise(bytes)[..]; batch_records], now_ms());
    let partitions = 0..arguments.number("partitions")?;
    let requests: Vec<_> = partitions.map(|partition| produce(topic, partition, ACKS_ALL, &batch)).collect();
    let mut stream = connect(arguments.text("bootstrap")?)?;
    let count = records.div_ceil(batch_records);
    let begin = Instant::now();
    send_all(&mut stream, &requests, count)?;
    let sent = (count * batch_records) as u64;
    Ok(result(sent, sent * bytes as u64, begin.elapsed()))
}

fn send_all(stream: &mut TcpStream, requests: &[Vec<u8>], count: usize) -> Result<(), Failure> {
    for (sent, request) in requests.iter().cycle().take(count).enumerate() {
        if sent >= IN_FLIGHT_MAX {
            await_acknowledgement(stream)?;
        }
        stream.write_all(request)?;
    }
    (0..count.min(IN_FLIGHT_MAX)).try_for_each(|_| await_acknowledgement(stream))
}
