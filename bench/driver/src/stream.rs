//! Throughput with librdkafka, on which most clients outside of Java are based.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rdkafka::client::ClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use crate::Failure;
use crate::arguments::Arguments;
use crate::values::Values;

/// Timeout for delivering all queued records.
pub const FLUSH_TIMEOUT: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_secs(60);

/// Counts failed records.
#[derive(Clone, Default)]
pub struct Refused(Arc<AtomicU64>);

impl Refused {
    /// Returns an error if any record failed.
    pub fn check(&self) -> Result<(), Failure> {
        match self.0.load(Ordering::Relaxed) {
            0 => Ok(()),
            count => Err(format!("{count} records failed").into()),
        }
    }
}

impl ClientContext for Refused {}

impl ProducerContext for Refused {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if result.is_err() {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Creates a producer with acks=all, idempotent, without compression.
pub fn producer(bootstrap: &str, linger_ms: &str) -> Result<(ThreadedProducer<Refused>, Refused), Failure> {
    compressing_producer(bootstrap, linger_ms, "none")
}

/// Like [`producer`], with a codec.
fn compressing_producer(
    bootstrap: &str,
    linger_ms: &str,
    codec: &str,
) -> Result<(ThreadedProducer<Refused>, Refused), Failure> {
    let refused = Refused::default();
    let producer =
        producer_config(bootstrap, linger_ms).set("compression.type", codec).create_with_context(refused.clone())?;
    Ok((producer, refused))
}

/// Returns the settings of [`producer`].
pub fn producer_config(bootstrap: &str, linger_ms: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("enable.idempotence", "true").set("acks", "all");
    config.set("linger.ms", linger_ms).set("queue.buffering.max.kbytes", "262144");
    config
}

/// Creates a consumer for all partitions of a topic, from the beginning or from the end.
pub fn consumer(arguments: &Arguments, from: Offset) -> Result<BaseConsumer, Failure> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", arguments.text("bootstrap")?).set("group.id", "bench");
    let consumer: BaseConsumer = config.set("enable.auto.commit", "false").create()?;
    let mut all = TopicPartitionList::new();
    for partition in 0..arguments.number("partitions")? {
        all.add_partition_offset(arguments.text("topic")?, partition, from)?;
    }
    consumer.assign(&all)?;
    Ok(consumer)
}

/// Queues a record, and waits while the queue is full.
pub fn send(producer: &ThreadedProducer<Refused>, topic: &str, partition: i32, value: &[u8]) -> Result<(), Failure> {
    send_record(producer, BaseRecord::to(topic).partition(partition).payload(value))
}

/// Like [`send`], for a prepared record.
pub fn send_record(
    producer: &ThreadedProducer<Refused>,
    mut record: BaseRecord<'_, [u8], [u8]>,
) -> Result<(), Failure> {
    loop {
        match producer.send(record) {
            Ok(()) => return Ok(()),
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), back)) => {
                record = back;
                std::thread::sleep(Duration::from_micros(200));
            }
            Err((error, _)) => return Err(error.into()),
        }
    }
}

/// Sends records round-robin to all partitions and waits for all acknowledgements.
pub fn produce(arguments: &Arguments) -> Result<String, Failure> {
    let records: u64 = arguments.number("records")?;
    let bytes: usize = arguments.number("bytes")?;
    let topic: &str = arguments.text("topic")?;
    let partitions: u64 = arguments.number("partitions")?;
    let codec = arguments.text("codec").unwrap_or("none");
    let (producer, refused) = compressing_producer(arguments.text("bootstrap")?, "5", codec)?;
    let values = if codec == "none" { Values::noise(bytes) } else { Values::half_blank(bytes) };
    let begin = Instant::now();
    for index in 0..records {
        send(&producer, topic, (index % partitions) as i32, values.get(index))?;
    }
    producer.flush(FLUSH_TIMEOUT)?;
    refused.check()?;
    Ok(result(records, records * bytes as u64, begin.elapsed()))
}

/// Reads this many records from the beginning.
pub fn consume(arguments: &Arguments) -> Result<String, Failure> {
    let wanted: u64 = arguments.number("records")?;
    let consumer = consumer(arguments, Offset::Beginning)?;
    let begin = Instant::now();
    let mut records = 0;
    let mut bytes = 0;
    while records < wanted {
        let message = consumer.poll(POLL).ok_or_else(|| format!("no more records after {records}"))??;
        bytes += message.payload_len() as u64;
        records += 1;
    }
    Ok(result(records, bytes, begin.elapsed()))
}

/// Formats the result as a line of JSON.
pub fn result(records: u64, bytes: u64, time: Duration) -> String {
    format!(r#"{{"records": {records}, "bytes": {bytes}, "seconds": {:.4}}}"#, time.as_secs_f64())
}
