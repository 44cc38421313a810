//! Transactional producers.

use std::collections::HashMap;
use std::time::Instant;

use rdkafka::consumer::Consumer;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::consume::{POLL, consumer, patience};
use crate::{Outcome, PATIENCE, Settings};

/// The open producers by name.
pub type Producers = HashMap<String, BaseProducer>;

pub fn answer(settings: &Settings, producers: &mut Producers, name: &str, step: &[&str]) -> Outcome {
    if let ["init", id] = step {
        producers.insert(name.to_owned(), settings.with(&[("transactional.id", id)]).create()?);
    }
    let producer = producers.get(name).ok_or("no such producer")?;
    match step {
        ["init", _] => producer.init_transactions(PATIENCE)?,
        ["begin"] => producer.begin_transaction()?,
        ["send", topic, partition, text] => send(producer, topic, partition.parse()?, text)?,
        ["consume", topic, group] => consume(settings, producer, topic, group)?,
        ["commit"] => producer.commit_transaction(PATIENCE)?,
        ["abort"] => producer.abort_transaction(PATIENCE)?,
        ["close"] => drop(producers.remove(name)),
        _ => return Err(format!("unknown step {step:?}").into()),
    }
    Ok(())
}

fn send(producer: &BaseProducer, topic: &str, partition: i32, text: &str) -> Outcome {
    let record = BaseRecord::<(), str>::to(topic).partition(partition).payload(text);
    producer.send(record).map_err(|(error, _)| error)?;
    Ok(producer.flush(PATIENCE)?)
}

fn consume(settings: &Settings, producer: &BaseProducer, topic: &str, group: &str) -> Outcome {
    let member = consumer(settings, group, &[])?;
    member.subscribe(&[topic])?;
    let begin = Instant::now();
    while member.poll(POLL).transpose()?.is_none() {
        patience(begin)?;
    }
    let metadata = member.group_metadata().ok_or("the consumer has no group")?;
    Ok(producer.send_offsets_to_transaction(&member.position()?, &metadata, PATIENCE)?)
}
