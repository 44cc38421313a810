//! The input and the output of the API.

use bytes::Bytes;
/// An HTTP request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// Such as `GET`.
    pub method: String,
    /// Such as `/subjects/a%2Fb`, still percent-encoded.
    pub path: String,
    /// The part after `?`, still percent-encoded.
    pub query: String,
    /// JSON, or nothing.
    pub body: String,
}

impl Request {
    /// A request for `target`, which is a path with an optional query.
    pub fn new(method: &str, target: &str, body: impl Into<String>) -> Self {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        Self { method: method.into(), path: path.into(), query: query.into(), body: body.into() }
    }
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// JSON, or the text of a schema.
    pub body: String,
}

impl Response {
    /// The media type of all responses.
    pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

    /// An error with one of Confluent's codes. The first three digits of `code` are the status.
    pub fn error(code: u32, message: impl std::fmt::Display) -> Self {
        let status = u16::try_from(if code < 1000 { code } else { code / 100 }).unwrap_or(500);
        Self { status, body: serde_json::json!({"error_code": code, "message": message.to_string()}).to_string() }
    }
}

/// A permission that a request needs. The names are topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission<'a> {
    /// To read a schema.
    Describe(&'a str),
    /// To register a schema.
    Write(&'a str),
    /// To delete, or to change a level or a mode.
    AlterConfigs(&'a str),
    /// `AlterConfigs` on the cluster, to change a global level or mode, or to start an import.
    AlterClusterConfigs,
}

/// The sender of a request.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// Checks a permission. It also filters lists: only the status 403 means that it denied the request.
    pub allowed: &'a (dyn Fn(Permission<'_>) -> bool + Sync),
    /// Whether the cluster restricts any client.
    pub has_authorizer: bool,
    /// The principal whose share of the memory pays for new records. `None` for a caller with all permissions.
    pub owner: Option<&'a str>,
    /// The unused part of that share.
    pub room_bytes: usize,
}

impl std::fmt::Debug for Caller<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Caller").field("owner", &self.owner).finish_non_exhaustive()
    }
}

/// A record of [`crate::TOPIC`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// JSON.
    pub key: Bytes,
    /// JSON, or nothing in a tombstone.
    pub value: Option<Bytes>,
}

/// The steps that answer a request, in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Save this id durably outside the topic's records.
    pub highest_id: Option<i32>,
    /// Append these records in one append.
    pub records: Vec<Record>,
    /// Send this response.
    pub response: Response,
}
