//! Confluent's REST API: the routes, the parameters and the permissions.

mod aliases;
mod compatibility;
mod deletion;
mod reading;
mod registration;
mod settings;

use std::collections::BTreeSet;
use std::fmt::Display;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};

use crate::records::{KeyType, OWNER, RESERVATION};
use crate::schema::LATEST;
use crate::state::{Version, memory_bytes};
use crate::subject::{self, DEFAULT_CONTEXT, topic_of};
use crate::{BODY_BYTES_MAX, Caller, Outcome, Parser, ParserError, Permission, Record, Request, Response, State};

const SUBJECT_BYTES_MAX: usize = 1024;
const LIST_BYTES_MAX: usize = 64 << 20;
/// The limit for the JSON values in a request. Each needs many times the memory of its text.
const BODY_VALUES_MAX: usize = 20_000;

/// Confluent's error codes.
#[derive(Clone, Copy)]
enum Code {
    BadRequest = 400,
    NoRoute = 404,
    WrongMethod = 405,
    Incompatible = 409,
    Denied = 40301,
    NoSubject = 40401,
    NoVersion = 40402,
    NoSchema = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidConfig = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    InvalidRules = 42210,
    ContextNotEmpty = 42211,
    Unavailable = 50001,
}

impl Code {
    fn because(self, message: impl Display) -> Response {
        Response::error(self as u32, message)
    }
}

type Answer<T = Outcome> = Result<T, Response>;

impl From<ParserError> for Response {
    fn from(error: ParserError) -> Self {
        match error {
            ParserError::Invalid(reason) => invalid_schema(reason),
            ParserError::Unavailable(reason) => Code::Unavailable.because(reason),
        }
    }
}

impl From<Response> for Outcome {
    fn from(response: Response) -> Self {
        Self { highest_id: None, records: Vec::new(), response }
    }
}

/// Answers a request. It changes nothing, so the caller can drop or repeat it.
///
/// The records of the outcome are valid only directly after `state`.
pub async fn answer(state: &State, request: &Request, caller: Caller<'_>, parser: &dyn Parser) -> Outcome {
    let (context, path) = request.route();
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    let call = Call { state, request, caller, parser, context };
    call.route(&path).await.unwrap_or_else(Outcome::from)
}

impl Request {
    /// Whether the outcome can have records. A lookup and a compatibility check use POST, but only read.
    pub fn is_write(&self) -> bool {
        let registers = matches!(&self.route().1[..], [first, _, _] if first == "subjects");
        matches!((self.method.as_str(), registers), ("PUT" | "DELETE", _) | ("POST", true))
    }

    /// The context from a prefix `/contexts/NAME`, and the decoded segments after it.
    fn route(&self) -> (String, Vec<String>) {
        let segments = self.path.split('/').filter(|segment| !segment.is_empty());
        let mut path: Vec<String> = segments.take(8).map(decode).collect();
        match &path[..] {
            [first, context, _, ..] if first == "contexts" => (context_named(context), path.split_off(2)),
            _ => (DEFAULT_CONTEXT.into(), path),
        }
    }
}

struct Call<'a> {
    state: &'a State,
    request: &'a Request,
    caller: Caller<'a>,
    parser: &'a dyn Parser,
    context: String,
}

impl<'a> Call<'a> {
    async fn route(&self, path: &[&str]) -> Answer {
        match (self.request.method.as_str(), path) {
            ("GET" | "POST", []) => reply("{}"),
            ("GET", ["schemas"]) => self.list_schemas(),
            ("GET", ["schemas", "types"]) => reply(json!(["JSON", "PROTOBUF", "AVRO"])),
            ("GET", ["schemas", kind @ ("ids" | "guids"), id, part @ ..]) => self.by_id(kind, id, part).await,
            ("GET", ["subjects"]) => self.list_subjects(),
            (method, ["subjects", name, rest @ ..]) => self.route_name(method, name, rest).await,
            ("POST", ["compatibility", "subjects", name, "versions", number @ ..]) if number.len() < 2 => {
                self.test_compatibility(&self.subject(name), number.first().copied()).await
            }
            (method, [kind @ ("config" | "mode"), scope @ ..]) if scope.len() < 2 => {
                let keytype = if *kind == "mode" { KeyType::Mode } else { KeyType::Config };
                self.route_setting(method, keytype, &subject::qualify(&self.context, &scope.concat()))
            }
            ("GET", ["contexts"]) => self.list_contexts(),
            ("DELETE", ["contexts", name]) => self.delete_context(&context_named(name)),
            (_, [] | ["schemas" | "subjects" | "contexts"]) => Err(wrong_method()),
            // This includes `/associations`. Serializers continue after 404, but fail after 403.
            _ => Err(no_route()),
        }
    }

    async fn route_subject(&self, method: &str, subject: &str, path: &[&str]) -> Answer {
        match (method, path) {
            ("POST", []) => self.look_up(subject).await,
            ("DELETE", []) => self.delete_subject(subject),
            ("GET", ["metadata"]) => self.by_metadata(subject).await,
            ("GET", ["versions"]) => self.list_versions(subject),
            ("POST", ["versions"]) => self.register(subject).await,
            ("GET", ["versions", number, part @ ..]) => self.by_version(subject, version_number(number)?, part).await,
            ("DELETE", ["versions", number]) => self.delete_version(subject, version_number(number)?),
            (_, [] | ["versions"] | ["versions", _]) => Err(wrong_method()),
            _ => Err(no_route()),
        }
    }

    fn parameters(&self, name: &str) -> impl Iterator<Item = String> {
        let pairs = self.request.query.split('&').filter_map(|pair| pair.split_once('='));
        pairs.filter(move |(key, _)| *key == name).map(|(_, value)| decode(&value.replace('+', " ")))
    }

    fn parameter(&self, name: &str) -> Option<String> {
        self.parameters(name).next()
    }

    fn flag(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    fn body(&self) -> Answer<Map<String, Value>> {
        let body = &self.request.body;
        if body.len() > BODY_BYTES_MAX || count_values(body) > BODY_VALUES_MAX {
            let limits = format!("{BODY_BYTES_MAX} bytes or {BODY_VALUES_MAX} JSON values");
            return Err(Code::TooLarge.because(format!("The request has more than {limits}.")));
        }
        serde_json::from_str(body)
            .map_err(|error| Code::BadRequest.because(format!("The body must be a JSON object: {error}.")))
    }

    /// The part of a list that `offset` and `limit` select.
    fn page<T>(&self, items: impl IntoIterator<Item = T>, show: impl Fn(T) -> Value) -> Answer {
        let number = |name| self.parameter(name)?.parse::<usize>().ok();
        let limit = number("limit").filter(|&limit| limit > 0).unwrap_or(usize::MAX);

        let mut body = String::from("[");
        for item in items.into_iter().skip(number("offset").unwrap_or(0)).take(limit) {
            if body.len() > 1 {
                body.push(',');
            }
            body.push_str(&show(item).to_string());
            if body.len() > LIST_BYTES_MAX {
                return Err(
                    Code::TooLarge.because("The list is too long. Read it in parts, with `offset` and `limit`.")
                );
            }
        }
        Ok(Response { status: 200, body: body + "]" }.into())
    }

    fn require(&self, permission: Permission<'_>) -> Answer<()> {
        if (self.caller.allowed)(permission) { Ok(()) } else { Err(denied(permission)) }
    }

    fn sees(&self, subject: &str) -> bool {
        (self.caller.allowed)(Permission::Describe(topic_of(subject)))
    }

    /// Whether the caller sees a subject that contains one of `versions`, or references it through any chain.
    fn may_read(&self, versions: impl IntoIterator<Item = &'a Version>) -> bool {
        let mut pending: Vec<&Version> = versions.into_iter().collect();
        let mut visited = BTreeSet::new();
        while let Some(version) = pending.pop() {
            if self.sees(&version.subject) {
                return true;
            }
            let referrers = self.state.referrers(version).iter().map(|referrer| &**referrer);
            for referrer in referrers {
                if visited.insert((&referrer.subject, referrer.number)) {
                    pending.push(referrer);
                }
            }
        }
        false
    }

    /// A caller without the permission does not learn whether the subject or the versions exist.
    fn require_read(&self, subject: &str, versions: impl IntoIterator<Item = &'a Version>) -> Answer<()> {
        if self.may_read(versions) { Ok(()) } else { self.require(Permission::Describe(topic_of(subject))) }
    }

    /// The field that charges a record to the caller.
    fn ownership(&self) -> Map<String, Value> {
        self.caller.owner.iter().map(|owner| (OWNER.to_owned(), json!(owner))).collect()
    }

    /// Checks the limits for a record that adds to the state. An unreadable record would lose its id.
    fn admit(&self, record: Record) -> Answer<Record> {
        if record.key.len() + record.value.as_ref().map_or(0, |value| value.len()) > BODY_BYTES_MAX {
            return Err(Code::TooLarge.because(format!("The record would have more than {BODY_BYTES_MAX} bytes.")));
        }

        let fields = serde_json::from_slice(record.value.as_deref().unwrap_or_default()).map_err(invalid_schema)?;
        if let Some(limit) = self.state.memory_bytes_max
            && self.state.memory_bytes() > limit
        {
            return Err(Code::NotPermitted.because(format!(
                "The registry is full: it has {} MiB, its share of the broker's memory. Delete unused subjects permanently.",
                limit >> 20
            )));
        }

        if let Some(owner) = self.caller.owner
            && memory_bytes(&fields) > self.caller.room_bytes
        {
            return Err(Code::NotPermitted.because(format!(
                "The share of {owner} in the registry's memory is full: it has {} KiB. Delete unused subjects permanently, \
                 or raise yeoul.state.principal.percent.",
                self.state.memory_bytes_of(owner) >> 10
            )));
        }
        Ok(record)
    }
}

fn reply(body: impl Display) -> Answer {
    write(Vec::new(), body)
}

fn write(records: Vec<Record>, body: impl Display) -> Answer {
    Ok(Outcome { highest_id: None, records, response: Response { status: 200, body: body.to_string() } })
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// An upper bound for the values inside a JSON text.
fn count_values(json: &str) -> usize {
    let mut bytes = json.bytes();
    let mut quoted = false;
    let mut count = 0;
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => quoted = !quoted,
            b',' | b'[' | b'{' if !quoted => count += 1,
            _ => {}
        }
    }
    count
}

fn context_named(name: &str) -> String {
    format!(".{}", name.trim_matches(':').trim_start_matches('.'))
}

fn version_number(text: &str) -> Answer<i32> {
    let number = if text.eq_ignore_ascii_case("latest") { Some(LATEST) } else { text.parse().ok() };
    number.filter(|&number| number > 0 || number == LATEST).ok_or_else(|| {
        Code::InvalidVersion.because(format!("'{text}' is not a version. Use a positive number, or `latest`."))
    })
}

/// Checks the name of a new subject or scope.
fn check_name(subject: &str) -> Answer<()> {
    let name = subject::split(subject).1;
    let reserved = ["__GLOBAL", "__EMPTY", "*", RESERVATION].contains(&name) || name.starts_with(":.");
    // A doubled prefix would give a second subject with the same name and context.
    if reserved || subject.starts_with(":.:") || subject.len() > SUBJECT_BYTES_MAX || subject.contains(char::is_control)
    {
        let faults = format!("is reserved, has a control character, or has more than {SUBJECT_BYTES_MAX} bytes");
        return Err(Code::InvalidSubject.because(format!("The subject's name {faults}. Choose another name.")));
    }
    Ok(())
}

fn denied(permission: Permission<'_>) -> Response {
    let (operation, resource) = match permission {
        Permission::Describe(topic) => ("Describe", format!("topic {topic}")),
        Permission::Write(topic) => ("Write", format!("topic {topic}")),
        Permission::AlterConfigs(topic) => ("AlterConfigs", format!("topic {topic}")),
        Permission::AlterClusterConfigs => ("AlterConfigs", "cluster".into()),
    };
    Code::Denied.because(format!(
        "This request needs the permission {operation} on the {resource}. An administrator can grant it with \
         `yeoul acls --bootstrap-server BROKER --add --allow-principal User:NAME --operation {operation} --{resource}`."
    ))
}

fn invalid_schema(reason: impl Display) -> Response {
    Code::InvalidSchema.because(format!("Invalid schema: {reason}"))
}

fn no_subject(subject: &str) -> Response {
    Code::NoSubject.because(format!("Subject '{subject}' not found."))
}

fn no_version(number: i32) -> Response {
    Code::NoVersion.because(format!("Version {number} not found."))
}

fn no_schema() -> Response {
    Code::NoSchema.because("Schema not found")
}

fn no_route() -> Response {
    Code::NoRoute.because("HTTP 404 Not Found")
}

fn wrong_method() -> Response {
    Code::WrongMethod.because("HTTP 405 Method Not Allowed")
}
