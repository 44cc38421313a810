//! Produces records at a constant rate until the end of the input.
//! Measures the time from each scheduled send until its acknowledgement.

use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use rdkafka::client::ClientContext;
use rdkafka::error::KafkaResult;
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};

use crate::Failure;
use crate::arguments::Arguments;
use crate::latency::Latencies;
use crate::stream::{FLUSH_TIMEOUT, producer_config};
use crate::values::noise;

/// The producer connects and receives its id during these first seconds, which do not count.
const WARM_UP_SECONDS: u64 = 3;

/// Reports the scheduled time and the latency of each record.
struct Deliveries(Sender<KafkaResult<(Instant, Duration)>>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = Box<Instant>;

    fn delivery(&self, result: &DeliveryResult<'_>, due: Box<Instant>) {
        let _ = self.0.send(result.as_ref().map(|_| (*due, due.elapsed())).map_err(|(error, _)| error.clone()));
    }
}

/// Writes to all partitions of the topics in turn. Prints a line when the measurement begins.
pub fn steady(arguments: &Arguments) -> Result<String, Failure> {
    let rate: u64 = arguments.number("rate")?;
    let partitions: i32 = arguments.number("partitions")?;
    let of_topic = |topic| (0..partitions).map(move |partition| (topic, partition));
    let targets = arguments.text("topics")?.split(',').flat_map(of_topic).cycle();
    let (sender, deliveries) = channel();
    let config = producer_config(arguments.text("bootstrap")?, arguments.text("linger")?);
    let producer: ThreadedProducer<_> = config.create_with_context(Deliveries(sender))?;
    let value = noise(arguments.number("bytes")?);
    let begin = Instant::now();
    let input = std::thread::spawn(|| std::io::stdin().lines().count());
    for (index, (topic, partition)) in (0..).zip(targets).take_while(|_| !input.is_finished()) {
        let due = begin + Duration::from_millis(index * 1_000 / rate);
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        let record = BaseRecord::<[u8], _, _>::with_opaque_to(topic, Box::new(due));
        producer.send(record.partition(partition).payload(&value)).map_err(|(error, _)| error)?;
        if index == WARM_UP_SECONDS * rate {
            println!("ready");
        }
    }
    producer.flush(FLUSH_TIMEOUT)?;
    let mut latencies = Latencies::default();
    for delivery in deliveries.try_iter() {
        let (due, latency) = delivery?;
        if (due - begin).as_secs() >= WARM_UP_SECONDS {
            latencies.add(latency);
        }
    }
    Ok(format!("{{{}}}", latencies.fields()))
}
