//! A registry with its topic in memory, and a parser for a toy language.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use registry::{Caller, Flaw, ParsedSchema, Parser, ParserError, Permission, Record, Request, Role, Source, State};
use serde_json::{Value, json};

/// A schema is a list of fields. A reader needs all its fields, except those that end with `?`.
#[derive(Default)]
pub struct Words {
    pub parses: AtomicUsize,
}

fn fields(source: &Source) -> Result<Vec<&str>, ParserError> {
    match source.text.as_str() {
        "busy" => Err(ParserError::Unavailable("busy".into())),
        text if text.contains('!') => Err(ParserError::Invalid("unexpected !".into())),
        text => Ok(text.split_whitespace().collect()),
    }
}

#[registry::async_trait]
impl Parser for Words {
    async fn parse(&self, source: &Source, normalize: bool) -> Result<ParsedSchema, ParserError> {
        self.parses.fetch_add(1, Ordering::Relaxed);
        let mut fields = fields(source)?;
        if normalize {
            fields.sort_unstable();
        }
        let invalid = fields.iter().filter(|field| field.contains('~') || !field.is_ascii());
        let flaws = invalid.map(|field| Flaw { reason: (*field).into(), is_common: !field.is_ascii() }).collect();
        Ok(ParsedSchema { flaws, text: fields.join(" "), identity: format!("{fields:?}{:?}", source.references) })
    }

    async fn incompatibilities(&self, reader: &Source, writer: &Source, new: Role) -> Result<Vec<String>, ParserError> {
        let written: BTreeSet<_> = fields(writer)?.iter().map(|field| field.trim_end_matches('?')).collect();
        let missing = fields(reader)?.into_iter().filter(|field| !field.ends_with('?') && !written.contains(field));
        Ok(missing.map(|field| format!("{new:?} {field}")).collect())
    }

    async fn serialized(&self, source: &Source) -> Result<String, ParserError> {
        Ok(source.text.to_uppercase())
    }
}

#[derive(Default)]
pub struct Registry {
    pub state: State,
    pub log: BTreeMap<i64, Record>,
    pub parser: Words,
    pub saved_id: i32,
    /// The caller's permissions, if they are limited.
    pub grants: Option<Vec<Permission<'static>>>,
    /// A principal with a share of 10,000 bytes.
    pub owner: Option<&'static str>,
    end: i64,
}

impl Registry {
    /// The body of the response, or the code of its error.
    pub fn send(&mut self, line: &str, body: Value) -> Value {
        let response = self.respond(line, body.to_string());
        response.get("error_code").cloned().unwrap_or(response)
    }

    pub fn call(&mut self, line: &str) -> Value {
        self.send(line, Value::Null)
    }

    pub fn respond(&mut self, line: &str, body: String) -> Value {
        let (method, target) = line.split_once(' ').expect("a line has a method");
        let request = Request::new(method, target, body);
        let allowed = |needed: Permission<'_>| self.grants.as_ref().is_none_or(|grants| grants.contains(&needed));
        let room_bytes = 10_000_usize.saturating_sub(self.state.memory_bytes_of(self.owner.unwrap_or_default()));
        let caller = Caller { allowed: &allowed, has_authorizer: self.grants.is_some(), owner: self.owner, room_bytes };
        let outcome = finish(registry::answer(&self.state, &request, caller, &self.parser));
        assert!(outcome.records.is_empty() || (request.is_write() && outcome.response.status < 300), "{line}");
        self.saved_id = outcome.highest_id.unwrap_or(self.saved_id);
        for record in outcome.records {
            assert!(self.append(record));
        }
        serde_json::from_str(&outcome.response.body).unwrap_or(outcome.response.body.into())
    }

    /// The id, or the code of the error.
    pub fn post(&mut self, subject: &str, body: Value) -> Value {
        let response = self.send(&format!("POST /subjects/{subject}/versions"), body);
        response.get("id").cloned().unwrap_or(response)
    }

    pub fn register(&mut self, subject: &str, text: &str) -> Value {
        self.post(subject, json!({"schema": text}))
    }

    pub fn refer(&mut self, subject: &str, target: &str) -> Value {
        self.post(
            subject,
            json!({"schema": subject, "references": [{"name": target, "subject": target, "version": -1}]}),
        )
    }

    pub fn purge(&mut self, path: &str) -> Value {
        self.call(&format!("DELETE /subjects/{path}"));
        self.call(&format!("DELETE /subjects/{path}?permanent=true"))
    }

    /// Whether the state accepted the record.
    pub fn append(&mut self, record: Record) -> bool {
        let applied = self.state.apply(self.end, &record.key, record.value.as_deref());
        self.log.insert(self.end, record);
        self.end += 1;
        applied.is_ok()
    }

    /// Compacts all but the last `tail` offsets, and loads the topic without the saved id, as other registries do.
    pub fn compact(&mut self, tail: i64) {
        let end = self.end - tail;
        let newest: BTreeMap<_, _> = self.log.range(..end).map(|(&at, record)| (record.key.clone(), at)).collect();
        self.log.retain(|&at, record| at >= end || (newest[&record.key] == at && record.value.is_some()));
        self.state = State::default();
        for (&offset, record) in &self.log {
            _ = self.state.apply(offset, &record.key, record.value.as_deref());
        }
    }
}

fn finish<T>(future: impl Future<Output = T> + Send) -> T {
    match std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("only a parser can make the API wait"),
    }
}
