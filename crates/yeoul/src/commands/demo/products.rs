//! The topic `products`, which shows a schema and an upsert table.

use std::time::Duration;

use client::{Producer, ProducerOptions, ProducerRecord};
use formats::Schema;
use formats::decoder::Part;
use formats::remote::Client;
use registry::wire::SchemaId;
use registry::{Format, Source};
use yeoul_tools::terminal::failure::Failure;

use super::shop;
use super::trade::{connect, create_topic, send_all};

const TOPIC: &str = "products";
const SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("yeoul.table.enable", "true"), ("yeoul.table.mode", "upsert")];
const SCHEMA: &str = r#"{"type": "record", "name": "Product", "namespace": "shop", "fields": [
    {"name": "sku", "type": "string"},
    {"name": "name", "type": "string"},
    {"name": "category", "type": "string"},
    {"name": "price", "type": "long", "doc": "In won"}
]}"#;
/// The registry first creates its topic.
const REGISTRY_WAIT: Duration = Duration::from_secs(30);

/// Creates the topic, registers its schema, and writes each product as Avro, with this timestamp.
pub async fn publish(address: &str, timestamp: i64) -> Result<(), Failure> {
    let mut cluster = connect(address, "shop").await?;
    create_topic(&mut cluster, TOPIC, &SETTINGS).await?;

    let source = Source { format: Format::Avro, text: SCHEMA.to_owned(), references: Vec::new() };
    let schema = Schema::parse(&source).map_err(Failure::Failed)?;
    let registry = Client::of_cluster(&cluster).retrying(REGISTRY_WAIT);
    let id = registry.register(&Part::Value.subject(TOPIC), &source).await.map_err(Failure::failed)?;

    let producer = Producer::new(cluster, ProducerOptions::default());
    let mut records = Vec::new();
    for (sku, json) in shop::products() {
        let encoded = schema.encode(&json).map_err(Failure::Failed)?;
        let key = Some(sku.into());
        let value = Some([SchemaId::Number(id).prefix(), encoded].concat().into());
        let record = ProducerRecord { topic: TOPIC.into(), key, value, timestamp, ..ProducerRecord::default() };
        records.push(record);
    }
    send_all(&producer, records).await.map_err(Failure::failed)
}
