//! The Avro records of manifests and manifest lists, with their schemas: <https://iceberg.apache.org/spec/#manifests>.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::iceberg::partition::{Period, Spec};

/// A record of a manifest. It inherits missing numbers from the manifest.
#[derive(Serialize, Deserialize)]
pub struct Entry {
    pub status: i32,
    pub snapshot_id: Option<i64>,
    pub sequence_number: Option<i64>,
    pub file_sequence_number: Option<i64>,
    pub data_file: File,
}

#[derive(Serialize, Deserialize)]
pub struct File {
    pub content: i32,
    pub file_path: String,
    pub file_format: String,
    pub partition: BTreeMap<String, PartitionValue>,
    pub record_count: i64,
    pub file_size_in_bytes: i64,
    pub column_sizes: ByField<i64>,
    pub value_counts: ByField<i64>,
    pub null_value_counts: ByField<i64>,
    pub lower_bounds: ByField<Binary>,
    pub upper_bounds: ByField<Binary>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub enum PartitionValue {
    Number(Option<i32>),
    #[serde(skip_serializing)]
    Other(IgnoredAny),
}

/// A map whose keys are field ids.
pub type ByField<T> = Option<Vec<Pair<T>>>;

#[derive(Serialize, Deserialize)]
pub struct Pair<T> {
    pub key: i32,
    pub value: T,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Binary(#[serde(with = "apache_avro::serde::bytes")] pub Vec<u8>);

/// A record of a manifest list. Older versions of Iceberg's Java library write the aliases.
#[derive(Clone, Serialize, Deserialize)]
pub struct Listing {
    pub manifest_path: String,
    pub manifest_length: i64,
    pub partition_spec_id: i32,
    pub content: i32,
    pub sequence_number: i64,
    pub min_sequence_number: i64,
    pub added_snapshot_id: i64,
    #[serde(alias = "added_data_files_count")]
    pub added_files_count: i32,
    #[serde(alias = "existing_data_files_count")]
    pub existing_files_count: i32,
    #[serde(alias = "deleted_data_files_count")]
    pub deleted_files_count: i32,
    pub added_rows_count: i64,
    pub existing_rows_count: i64,
    pub deleted_rows_count: i64,
    pub partitions: Option<Vec<FieldSummary>>,
}

/// The values of a partition field in a manifest. Engines skip manifests with it.
#[derive(Clone, Serialize, Deserialize)]
pub struct FieldSummary {
    pub contains_null: bool,
    pub contains_nan: Option<bool>,
    pub lower_bound: Option<Binary>,
    pub upper_bound: Option<Binary>,
}

fn required(id: i32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

fn optional(id: i32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}

fn record(name: &str, fields: &[Value]) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

/// Returns Iceberg's form of a map from field ids to values.
fn by_field(key_id: i32, kind: &str) -> Value {
    let fields = [required(key_id, "key", "int"), required(key_id + 1, "value", kind)];
    json!({"type": "array", "logicalType": "map", "items": record(&format!("k{key_id}_v{}", key_id + 1), &fields)})
}

/// The spec must have a period or no fields.
pub fn entry_schema(spec: &Spec) -> Value {
    let kind =
        if spec.period() == Some(Period::Day) { json!({"type": "int", "logicalType": "date"}) } else { json!("int") };
    let partition = Vec::from_iter(spec.fields.iter().map(|it| optional(it.field_id, &it.name, kind.clone())));
    let file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", &partition)),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        optional(108, "column_sizes", by_field(117, "long")),
        optional(109, "value_counts", by_field(119, "long")),
        optional(110, "null_value_counts", by_field(121, "long")),
        optional(125, "lower_bounds", by_field(126, "bytes")),
        optional(128, "upper_bounds", by_field(129, "bytes")),
    ];
    let entry = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record("r2", &file)),
    ];
    record("manifest_entry", &entry)
}

pub fn list_schema() -> Value {
    let summary = [
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let manifest = [
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(507, "partitions", json!({"type": "array", "element-id": 508, "items": record("r508", &summary)})),
    ];
    record("manifest_file", &manifest)
}
