//! Buyers that race for a small stock. Each broker has its own buyers, so that a former leader also gets puts.
//! They also repeat ids, and pay for holds while those expire.

mod ledger_tests;
mod oracle;
mod tests;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::{PutExpiry, PutValuesRequest, PutValuesResponse, PutWrite, StoredWrite};
use tracing::debug;

use super::clients::{Clients, Phase};
use super::connections::Connections;
use super::events::Event;
use super::features::Features;
use super::lookups::{self, get};
pub use oracle::{Puts, is_receipt};

pub const SHOP_TOPIC: &str = "shop";
/// A topic with puts also needs `cleanup.policy=compact`.
pub const SETTINGS: [(&str, &str); 2] = [lookups::ENABLE, ("yeoul.put.enable", "true")];
/// Only additions change these keys.
const ITEMS: [&str; 4] = ["pen", "ink", "pad", "cap"];
/// Few orders, so that buyers repeat and cancel those of others.
const ORDERS: u64 = 12;
const HOLDS: u64 = 3;
const HELD: &str = "held";

pub fn creatable(partitions: i32, settings: &[(&str, &str)]) -> CreatableTopic {
    // Compaction runs, and no jump of the time ends an id.
    let defaults = [("min.compaction.lag.ms", "0"), ("yeoul.put.id.retention.ms", "9000000000000")];
    let defaults = Vec::from_iter(defaults.into_iter().filter(|(name, _)| settings.iter().all(|it| it.0 != *name)));
    Features::compaction().topic(SHOP_TOPIC, partitions, &[&SETTINGS[..], &defaults, settings].concat())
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

/// Takes a cap. Only holds return an item by themselves, and a restored cluster counts the pens.
fn hold(key: &str, after_ms: i64) -> Vec<PutWrite> {
    let stored = |key: &str| StoredWrite { key: key.to_owned(), ..StoredWrite::default() };
    let writes = vec![stored(key), StoredWrite { is_addition: true, addend: 1, ..stored("cap") }];
    vec![PutWrite { expires: Some(PutExpiry { after_ms, writes }), ..order(key, HELD) }, add("cap", -1)]
}

fn payment(key: &str) -> Vec<PutWrite> {
    vec![PutWrite { if_value: Some(HELD.into()), ..delete(key) }]
}

pub async fn run(mut connections: Connections<'_>, broker: i32) {
    let clients = connections.clients;
    while clients.continues_after(600).await {
        let held_key = format!("hold/{}", clients.random.below(HOLDS));
        let number = match clients.random.below(12) {
            0..=1 => {
                look_up(&mut connections, broker, clients.any_of(&ITEMS)).await;
                continue;
            }
            2..=3 => clients.puts.recent_with_id(clients.random.below(4) as usize),
            4..=5 => Some(clients.puts.begin(hold(&held_key, clients.any_of(&[1, 300, 1_000, 2_500])), true)),
            6 => Some(clients.puts.begin(payment(&held_key), true)),
            _ => Some(clients.puts.begin(any_basket(clients), clients.any_of(&[false, true]))),
        };
        if let Some(number) = number {
            send_numbered(&mut connections, broker, number).await;
        }
    }

    if clients.layout.staying_brokers().any(|id| id == broker) {
        connections.retry(async |connections| write(connections, broker, vec![add("pen", 1)]).await).await;
        await_expiries(&mut connections, broker).await;
    }
}

/// A lost expiry keeps its hold for ever. A wrong clock can move a deadline beyond the end of the run.
async fn await_expiries(connections: &mut Connections<'_>, broker: i32) {
    if connections.clients.events.contains(Event::ClockSkew) {
        return;
    }
    for number in 0..HOLDS {
        let has_ended = async |connections: &mut Connections<'_>| {
            let response = get(connections, broker, SHOP_TOPIC, format!("hold/{number}").into()).await?;
            response.record.is_none_or(|record| record.value.is_none()).then_some(())
        };
        connections.retry(has_ended).await;
    }
}

fn any_basket(clients: &Clients) -> Vec<PutWrite> {
    let key = format!("order/{}", clients.random.below(ORDERS));
    let pens = clients.any_of(&[1_i64, 2]);
    let value = format!("{pens} pen");
    match clients.random.below(8) {
        0..=1 => vec![add("pen", pens), add(clients.any_of(&ITEMS[1..3]), 1), add("cap", 1)],
        2..=3 => vec![PutWrite { if_value: Some(value.into()), ..delete(&key) }, add("pen", pens)],
        _ => vec![add("pen", -pens), order(&key, &value), add(clients.any_of(&ITEMS[1..3]), -1)],
    }
}

/// Sends a put once, and notes it for the oracle. Returns `None` if the broker is silent.
pub async fn send(connections: &mut Connections<'_>, broker: i32, writes: Vec<PutWrite>) -> Option<PutValuesResponse> {
    let number = connections.clients.puts.begin(writes, false);
    send_numbered(connections, broker, number).await
}

/// Sends a put that the oracle knows. Only one with an id may be sent again.
async fn send_numbered(connections: &mut Connections<'_>, broker: i32, number: usize) -> Option<PutValuesResponse> {
    let clients = connections.clients;
    let response = send_request(connections, broker, clients.puts.request(number)).await?;
    debug!(broker, number, ?response, "a put ends");

    clients.events.add_if(response.error_code == 0 && clients.phase.get() == Phase::Faults, Event::PutDuringFaults);
    clients.events.add_if(response.refusal.is_some(), Event::RefusedPut);
    clients.events.add_if(response.is_repeated, Event::RepeatedPut);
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
    send_request(connections, broker, PutValuesRequest { writes, ..Default::default() }).await
}

async fn send_request(
    connections: &mut Connections<'_>,
    broker: i32,
    put: PutValuesRequest,
) -> Option<PutValuesResponse> {
    let response = connections.request(broker, &PutValuesRequest { topic: SHOP_TOPIC.to_owned(), ..put }, 1).await?;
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
