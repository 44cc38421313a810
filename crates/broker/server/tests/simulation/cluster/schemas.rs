//! Clients of the schema registry. No id may name two schemas, and every broker must show each acknowledged
//! registration.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use protocol::messages::CallRegistryRequest;
use registry::{ParsedSchema, Parser, ParserError, Role, Source};
use serde_json::{Value, json};
use tracing::debug;

use super::connections::Connections;

/// Accepts each text.
pub struct LenientParser;

#[registry::async_trait]
impl Parser for LenientParser {
    async fn parse(&self, source: &Source, _: bool) -> Result<ParsedSchema, ParserError> {
        // Other requests can overtake a request that waits for a child process.
        tokio::task::yield_now().await;
        Ok(ParsedSchema { text: source.text.clone(), identity: source.text.clone(), flaws: Vec::new() })
    }

    async fn incompatibilities(&self, _: &Source, _: &Source, _: Role) -> Result<Vec<String>, ParserError> {
        Ok(Vec::new())
    }

    async fn serialized(&self, source: &Source) -> Result<String, ParserError> {
        Ok(source.text.clone())
    }
}

/// Each schema is a number, and has the subject of the same name.
#[derive(Default)]
pub struct Schemas {
    next: Cell<u32>,
    /// The schema of each id that a response has contained.
    by_id: RefCell<BTreeMap<i64, u32>>,
    /// The acknowledged schemas that no client deletes, with their ids.
    kept: RefCell<Vec<(u32, i64)>>,
}

impl Schemas {
    /// Creates `_schemas` before a broker is drained.
    pub async fn begin(&self, mut connections: Connections<'_>) {
        connections.retry(async |connections| self.add(connections).await).await;
    }

    /// Registers a schema that no client deletes.
    pub async fn add(&self, connections: &mut Connections<'_>) -> Option<()> {
        let registered = self.register(connections).await?;
        self.kept.borrow_mut().push(registered);
        Some(())
    }

    /// Whether a subject is acknowledged, and no client deletes it.
    pub fn keeps(&self, subject: &str) -> bool {
        self.kept.borrow().iter().any(|(schema, _)| subject.parse() == Ok(*schema))
    }

    /// Abandons failed registrations, so that their records meet other requests.
    pub async fn write(&self, mut connections: Connections<'_>) {
        let clients = connections.clients;
        while clients.continues_after(400).await {
            let Some((schema, id)) = self.register(&mut connections).await else { continue };
            if clients.random.below(4) == 0 {
                delete(&mut connections, schema).await;
            } else {
                self.kept.borrow_mut().push((schema, id));
            }
        }
    }

    pub async fn read(&self, mut connections: Connections<'_>) {
        let clients = connections.clients;
        while clients.continues_after(100).await {
            let newest = *self.kept.borrow().last().expect("the first registration precedes all readers");
            expect_schema(&mut connections, clients.any_broker(), newest).await;
        }
    }

    /// Checks that each broker has all kept schemas, and that the registry accepts a new one.
    pub async fn check(&self, mut connections: Connections<'_>) {
        connections.retry(async |connections| self.register(connections).await).await;
        for broker in connections.clients.layout.staying_brokers() {
            let (_, listed) = connections.retry(async |it| call(it, broker, "GET /schemas", Value::Null).await).await;
            let pair = |it: &Value| Some((it["subject"].as_str()?.parse().ok()?, it["id"].as_i64()?));
            let listed: Vec<_> =
                listed.as_array().and_then(|all| all.iter().map(pair).collect()).expect("it lists schemas");
            for pair in listed.iter() {
                self.note(*pair);
            }
            assert_eq!(
                self.kept.borrow().iter().find(|kept| !listed.contains(kept)),
                None,
                "broker {broker} has lost a schema"
            );
        }
    }

    async fn register(&self, connections: &mut Connections<'_>) -> Option<(u32, i64)> {
        let schema = self.next.replace(self.next.get() + 1);
        let broker = connections.clients.any_broker();
        let line = format!("POST /subjects/{schema}/versions");
        let body = json!({"schema": schema.to_string()});
        let (_, response) = call(connections, broker, &line, body).await?;
        let id = response["id"].as_i64().unwrap_or_else(|| panic!("no fault explains {response}"));
        self.note((schema, id));
        Some((schema, id))
    }

    fn note(&self, (schema, id): (u32, i64)) {
        assert_eq!(*self.by_id.borrow_mut().entry(id).or_insert(schema), schema, "two schemas have the id {id}");
    }
}

async fn expect_schema(connections: &mut Connections<'_>, broker: i32, (schema, id): (u32, i64)) -> Option<()> {
    let line =
        connections.clients.any_of(&[format!("GET /schemas/ids/{id}"), format!("GET /subjects/{schema}/versions/1")]);
    let (_, found) = call(connections, broker, &line, Value::Null).await?;
    assert_eq!(found["schema"], schema.to_string(), "broker {broker} answers {line} with {found}");
    Some(())
}

async fn delete(connections: &mut Connections<'_>, schema: u32) -> Option<()> {
    for (method, rest, expected) in
        [("DELETE", "", 200), ("DELETE", "?permanent=true", 200), ("GET", "/versions?deleted=true", 404)]
    {
        let line = format!("{method} /subjects/{schema}{rest}");
        let broker = connections.clients.any_broker();
        let (status, found) = call(connections, broker, &line, Value::Null).await?;
        assert_eq!(status, expected, "broker {broker} answers {line} with {found}");
    }
    Some(())
}

/// Returns `None` if the outcome is unknown.
async fn call(connections: &mut Connections<'_>, broker: i32, line: &str, body: Value) -> Option<(u16, Value)> {
    let (method, target) = line.split_once(' ').expect("a line has a method");
    let registry::Request { method, path, query, body } = registry::Request::new(method, target, body.to_string());
    let response =
        connections.request(broker, &CallRegistryRequest { method, path, query, body: body.into() }, 0).await?;
    debug!(broker, line, ?response, "the schema registry answers");
    (response.status < 500)
        .then(|| (response.status, serde_json::from_slice(&response.body).expect("the response is JSON")))
}
