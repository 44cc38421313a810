//! Produces records at a constant rate and measures the time from the scheduled send of each record until it is
//! consumed.

use std::time::{Duration, Instant};

use rdkafka::consumer::BaseConsumer;
use rdkafka::message::Message;
use rdkafka::producer::{Producer, ThreadedProducer};
use rdkafka::topic_partition_list::Offset;

use crate::Failure;
use crate::arguments::Arguments;
use crate::latency::Latencies;
use crate::stream::{Refused, consumer, producer, send};
use crate::values::noise;

const TICK: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(60);

/// The schedule, shared by producer and consumer.
#[derive(Clone, Copy)]
struct Pace {
    begin: Instant,
    rate: u64,
    records: u64,
}

impl Pace {
    /// Returns when a record is due. All records of a tick are due at the same time.
    fn due(&self, index: u64) -> Instant {
        let tick = index * 1_000 / self.rate;
        self.begin + TICK * tick as u32
    }
}

/// Produces at the given rate and consumes at the same time. Prints a line when both clients are connected.
pub fn paced(arguments: &Arguments) -> Result<String, Failure> {
    let rate = arguments.number("rate")?;
    let seconds: u64 = arguments.number("seconds")?;
    let consumer = consumer(arguments, Offset::End)?;
    let (producer, refused) = producer(arguments.text("bootstrap")?, arguments.text("linger")?)?;
    wait_for_the_end(&producer, &consumer, arguments)?;
    println!("ready");
    let pace = Pace { begin: Instant::now() + Duration::from_millis(200), rate, records: rate * seconds };
    let latencies = std::thread::scope(|scope| {
        let reader = scope.spawn(|| receive(&consumer, pace).map_err(|error| error.to_string()));
        write(&producer, arguments, pace)?;
        refused.check()?;
        Ok::<_, Failure>(reader.join().map_err(|_| "the reader panicked")??)
    })?;
    Ok(format!(r#"{{"records": {}, "seconds": {seconds}, {}}}"#, pace.records, latencies.fields()))
}

/// Waits until the consumer has resolved the end of every partition. A record from each partition shows that it has.
fn wait_for_the_end(
    producer: &ThreadedProducer<Refused>,
    consumer: &BaseConsumer,
    arguments: &Arguments,
) -> Result<(), Failure> {
    let topic: &str = arguments.text("topic")?;
    let partitions: i32 = arguments.number("partitions")?;
    let mut seen = vec![false; partitions as usize];
    let begin = Instant::now();
    while seen.contains(&false) {
        for partition in (0..partitions).filter(|partition| !seen[*partition as usize]) {
            send(producer, topic, partition, b"hello")?;
        }
        producer.flush(TIMEOUT)?;
        while let Some(message) = consumer.poll(Duration::from_millis(50)) {
            seen[message?.partition() as usize] = true;
        }
        if begin.elapsed() > TIMEOUT {
            return Err("the consumer did not receive the first records in time".into());
        }
    }
    Ok(())
}

/// Sends the records. Each value starts with the number of the record.
fn write(producer: &ThreadedProducer<Refused>, arguments: &Arguments, pace: Pace) -> Result<(), Failure> {
    let topic: &str = arguments.text("topic")?;
    let partitions: u64 = arguments.number("partitions")?;
    let mut value = noise(arguments.number("bytes")?);
    for index in 0..pace.records {
        std::thread::sleep(pace.due(index).saturating_duration_since(Instant::now()));
        value[..8].copy_from_slice(&index.to_be_bytes());
        send(producer, topic, (index % partitions) as i32, &value)?;
    }
    Ok(producer.flush(TIMEOUT)?)
}

/// Receives all records and measures their latencies.
fn receive(consumer: &BaseConsumer, pace: Pace) -> Result<Latencies, Failure> {
    let mut latencies = Latencies::with_capacity(pace.records as usize);
    for count in 0..pace.records {
        let message = loop {
            let message = consumer.poll(TIMEOUT).ok_or_else(|| format!("no more records after {count}"))??;
            if message.payload_len() > 8 {
                break message;
            }
        };
        let number = message.payload().and_then(|value| value.first_chunk()).copied().ok_or("an empty record")?;
        latencies.add(Instant::now().saturating_duration_since(pace.due(u64::from_be_bytes(number))));
    }
    Ok(latencies)
}
