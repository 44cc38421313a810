//! Buyers that race for a small stock. Each broker has its own buyers, so that a former leader also gets puts.

mod oracle;
mod tests;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::{PutValuesRequest, PutValuesResponse, PutWrite};
use tracing::debug;

use super::clients::{Clients, Phase};
use super::connections::Connections;
use super::events::Event;
use super::features::Features;
use super::lookups::{self, get};
pub use oracle::Puts;

pub const SHOP_TOPIC: &str = "shop";
/// A topic with puts also needs `cleanup.policy=compact`.
pub const SETTINGS: [(&str, &str); 2] = [lookups::ENABLE, ("yeoul.put.enable", "true")];
/// Only additions change these keys.
const ITEMS: [&str; 3] = ["pen", "ink", "pad"];
/// Few orders, so that buyers repeat and cancel those of others.
const ORDERS: u64 = 12;

pub fn creatable(partitions: i32, settings: &[(&str, &str)]) -> CreatableTopic {
    Features::compaction().topic(SHOP_TOPIC, partitions, &[&SETTINGS[..], settings].concat())
}

pub fn add(item: &str, addend: i64) -> PutWrite {
    PutWrite { is_addition: true, addend, ..delete(item) }
}

fn set(key: &str, value: &str) -> PutWrite {
    PutWrite { value: Some(Bytes::from(value.to_owned())), ..delete(key) }
}

fn delete(key: &str) -> PutWrite {
    PutWrite { key: key.to_owned(), ..PutWrite::default() }
}

fn order(key: &str, value: &str) -> PutWrite {
    PutWrite { if_absent: true, ..set(key, value) }
}

pub async fn run(mut connections: Connections<'_>, broker: i32) {
    let clients = connections.clients;
    while clients.continues_after(600).await {
        if clients.random.below(6) == 0 {
            look_up(&mut connections, broker, clients.any_of(&ITEMS)).await;
        } else {
            send(&mut connections, broker, any_basket(clients)).await;
        }
    }

    if clients.layout.staying_brokers().any(|id| id == broker) {
        connections.retry(async |connections| write(connections, broker, vec![add("pen", 1)]).await).await;
    }
}

fn any_basket(clients: &Clients) -> Vec<PutWrite> {
    let key = format!("order/{}", clients.random.below(ORDERS));
    let pens = clients.any_of(&[1_i64, 2]);
    let value = format!("{pens} pen");
    match clients.random.below(8) {
        0..=1 => vec![add("pen", pens), add(clients.any_of(&ITEMS[1..]), 1)],
        2..=3 => vec![PutWrite { if_value: Some(value.into()), ..delete(&key) }, add("pen", pens)],
        _ => vec![add("pen", -pens), order(&key, &value), add(clients.any_of(&ITEMS[1..]), -1)],
    }
}

/// Sends a put once, and notes it for the oracle. Returns `None` if the broker is silent.
pub async fn send(connections: &mut Connections<'_>, broker: i32, writes: Vec<PutWrite>) -> Option<PutValuesResponse> {
    let clients = connections.clients;
    let (number, writes) = clients.puts.begin(writes);
    let response = request(connections, broker, writes).await?;
    debug!(broker, number, ?response, "a put ends");

    clients.events.add_if(response.error_code == 0 && clients.phase.get() == Phase::Faults, Event::PutDuringFaults);
    clients.events.add_if(response.refusal.is_some(), Event::RefusedPut);
    clients.puts.end(number, response.clone());
    Some(response)
}

/// Succeeds if the put is written.
pub async fn write(connections: &mut Connections<'_>, broker: i32, writes: Vec<PutWrite>) -> Option<()> {
    (send(connections, broker, writes).await?.error_code == 0).then_some(())
}

/// Sends a put that the oracle does not know.
pub async fn request(
    connections: &mut Connections<'_>,
    broker: i32,
    writes: Vec<PutWrite>,
) -> Option<PutValuesResponse> {
    let response = connections
        .request(broker, &PutValuesRequest { topic: SHOP_TOPIC.to_owned(), writes, ..Default::default() }, 0)
        .await?;
    let explained = [
        ErrorCode::None,
        ErrorCode::PolicyViolation,
        ErrorCode::RequestTimedOut,
        ErrorCode::LeaderNotAvailable,
        ErrorCode::BrokerNotAvailable,
        ErrorCode::MessageTooLarge,
        ErrorCode::ThrottlingQuotaExceeded,
    ];
    let error = ErrorCode::from(response.error_code);
    assert!(explained.contains(&error), "a put at broker {broker} fails, which no fault explains: {response:?}");
    Some(response)
}

/// Returns the value of a key, and notes it for the oracle. An absent key gives an empty text.
async fn look_up(connections: &mut Connections<'_>, broker: i32, key: &'static str) -> Option<String> {
    let puts = &connections.clients.puts;
    let floor = puts.acknowledged_end();
    let value = get(connections, broker, SHOP_TOPIC, key.into()).await?.record.and_then(|record| record.value);

    puts.add_lookup(floor, key, value.clone());
    Some(String::from_utf8_lossy(&value.unwrap_or_default()).into_owned())
}
