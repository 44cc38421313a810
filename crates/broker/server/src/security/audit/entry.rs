//! The lines of the audit trail. `docs/how-to/secure/limits.md` describes their JSON.

use std::collections::BTreeMap;
use std::net::IpAddr;

use protocol::ErrorCode;
use serde::{Deserialize, Serialize};

/// A line of the audit trail.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Line {
    /// A change of a resource, or an attempt.
    Entry(Box<Entry>),
    /// The trail is incomplete before this line.
    Gap {
        /// In the format of [`Origin::time`].
        time: String,
        /// The node that wrote the line.
        node: i32,
        /// The number of requests whose entries are missing or incomplete.
        lost_requests: u64,
    },
}

/// A change of a resource, or an attempt.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The request.
    #[serde(flatten)]
    pub origin: Origin,
    /// The changed resource.
    pub resource: Resource,
    /// The requested change.
    pub change: Change,
    /// The result.
    pub outcome: Outcome,
    /// The name of the error code. Error messages are omitted, because they can quote secret values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The time and the sender of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The arrival of the request: RFC 3339 in UTC, with milliseconds.
    pub time: String,
    /// The node that wrote the line.
    pub node: i32,
    /// The client, such as `User:alice`.
    pub principal: String,
    /// The groups in the client's OAuth token, such as `Group:payments`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// Whether the client logged in with a delegation token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_token: bool,
    /// The address of the client.
    pub address: IpAddr,
    /// The id that the client chose.
    pub client_id: String,
    /// The name of the API.
    pub api: String,
    /// The broker that forwarded the request to this controller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarded_by: Option<Forwarder>,
}

/// A broker that forwarded a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarder {
    /// The principal of the broker.
    pub principal: String,
    /// The address of the broker.
    pub address: IpAddr,
}

/// The result of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The change took effect.
    Succeeded,
    /// The client lacks the permission.
    Denied,
    /// The change was rejected for another reason.
    Failed,
    /// The request timed out or its connection broke. The change may have taken effect.
    Unknown,
}

impl Outcome {
    /// Returns the outcome for the error code of a response, or for a missing response.
    pub(super) fn of(error: Option<ErrorCode>) -> Outcome {
        match error {
            Some(ErrorCode::None) => Outcome::Succeeded,
            None | Some(ErrorCode::RequestTimedOut) => Outcome::Unknown,
            Some(ErrorCode::DelegationTokenOwnerMismatch | ErrorCode::DelegationTokenRequestNotAllowed) => {
                Outcome::Denied
            }
            Some(error) if error.name().ends_with("_AUTHORIZATION_FAILED") => Outcome::Denied,
            Some(_) => Outcome::Failed,
        }
    }
}

/// The subject of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
#[allow(missing_docs, reason = "docs/how-to/secure/limits.md lists the resources and their fields")]
pub enum Resource {
    Cluster,
    Topic { name: String },
    Partition { topic: String, partition: i32 },
    Group { name: String },
    Offset { group: String, topic: String, partition: i32 },
    Broker { name: String },
    BrokerLogger { name: String },
    Controller { name: String },
    ClientMetrics { name: String },
    Feature { name: String },
    User { name: String },
    DelegationToken { name: Option<String> },
    QuotaEntity { entity: BTreeMap<String, Option<String>> },
    Acl(Acl),
    Unknown { name: String },
}

/// An ACL, or a filter for ACLs. The fields have Kafka's names, such as `TOPIC`, `PREFIXED`, `READ` and `ALLOW`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of CreateAcls; `None` in a filter matches all values")]
pub struct Acl {
    pub resource_type: String,
    pub name: Option<String>,
    pub pattern_type: String,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: String,
    pub permission: String,
}

/// A requested change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
#[allow(missing_docs, reason = "docs/how-to/secure/limits.md lists the changes and their fields")]
pub enum Change {
    CreateTopic { partitions: i32, replication_factor: i16, settings: Vec<Setting> },
    DeleteTopic,
    AddPartitions { total: i32 },
    DeleteRecords { before_offset: i64 },
    EraseRecords { id: String, records: usize, reason: String },
    ConfirmTable { id: String, location: String },
    SkipTable { id: String, location: String },
    RegisterTable { location: String },
    DropErasures { count: i32, forgets_tables: bool },
    CompleteErasure { id: String },
    Restore { backup: String, erasure: Option<String> },
    ClaimStore,
    PurgeCopy,
    ChangeSchemas { method: String, path: String, query: String },
    AlterSettings { settings: Vec<Setting> },
    ReplaceSettings { settings: Vec<Setting> },
    CreateAcl,
    DeleteAcl,
    SetCredential { mechanism: String, iterations: i32 },
    DeleteCredential { mechanism: String },
    CreateToken { owner: String, renewers: Vec<String>, lifetime_max_ms: i64 },
    RenewToken { period_ms: i64 },
    ExpireToken { period_ms: i64 },
    AlterQuotas { quotas: BTreeMap<String, Option<f64>> },
    Reassign { replicas: Vec<i32> },
    CancelReassignment,
    MoveReplica { log_dir: String },
    ElectLeader { unclean: bool },
    SetFeature { level: i16 },
    AddVoter { directory_id: String },
    RemoveVoter { directory_id: String },
    Unregister,
    DeleteGroup,
    SetOffset { offset: i64 },
    DeleteOffset,
}

/// The change of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// The key.
    pub name: String,
    /// The kind of change.
    pub operation: SettingOperation,
    /// The requested value. `[hidden]` replaces passwords and the values of unknown settings.
    pub value: Option<String>,
    /// The dynamic value when the request arrived, hidden like `value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<String>,
}

/// An operation of IncrementalAlterConfigs (KIP-339).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum SettingOperation {
    Set,
    Delete,
    Append,
    Subtract,
    Unknown,
}
