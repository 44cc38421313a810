//! Produces records with a limited number of keys, for a compacted topic.

use std::time::Instant;

use rdkafka::producer::{BaseRecord, Producer};

use crate::Failure;
use crate::arguments::Arguments;
use crate::stream::{FLUSH_TIMEOUT, producer, result, send_record};
use crate::values::Values;

/// Sends records to the first partition, with `keys` different keys, and waits for all acknowledgements.
pub fn keyed(arguments: &Arguments) -> Result<String, Failure> {
    let records: u64 = arguments.number("records")?;
    let bytes: usize = arguments.number("bytes")?;
    let topic: &str = arguments.text("topic")?;
    let keys: u64 = arguments.number("keys")?;
    let (producer, refused) = producer(arguments.text("bootstrap")?, "5")?;
    let values = Values::noise(bytes);
    let begin = Instant::now();
    for index in 0..records {
        // Use an order in which no key repeats soon.
        let key = format!("key-{:012}", index.wrapping_mul(0x9E37_79B9_7F4A_7C15) % keys);
        let record = BaseRecord::to(topic).partition(0).key(key.as_bytes()).payload(values.get(index));
        send_record(&producer, record)?;
    }
    producer.flush(FLUSH_TIMEOUT)?;
    refused.check()?;
    Ok(result(records, records * bytes as u64, begin.elapsed()))
}
