//! Manifests, which list data files, and manifest lists, which list the manifests of a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};

use super::avro::{Decoder, Encoder, read_file};
use super::metadata::Snapshot;
use super::schema::{Schema, id};

/// The status of a manifest entry.
const EXISTING: i64 = 0;
const ADDED: i64 = 1;
const DELETED: i64 = 2;

/// A Parquet file of a table.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct DataFile {
    pub path: String,
    pub rows: i64,
    pub bytes: i64,
    pub columns: Vec<ColumnStatistics>,
    /// The snapshot that added the file.
    pub snapshot_id: i64,
    pub sequence_number: i64,
}

/// The statistics with which engines skip a file. The bounds contain values of records.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ColumnStatistics {
    pub id: i32,
    /// The compressed size of the column.
    pub bytes: i64,
    /// `None` in lists and maps, where the number of values is also unknown.
    pub nulls: Option<i64>,
    pub lower: Option<Vec<u8>>,
    pub upper: Option<Vec<u8>>,
}

impl DataFile {
    /// Returns the number of rows in which a top-level column is not null. `None` if the file lacks the column.
    pub fn values(&self, id: i32) -> Option<i64> {
        Some(self.rows - self.columns.iter().find(|column| column.id == id)?.nulls?)
    }

    /// Returns the newest `_timestamp` in milliseconds since 1970.
    pub fn timestamp_max_ms(&self) -> Option<i64> {
        let upper = self.columns.iter().find(|column| column.id == id::TIMESTAMP)?.upper.as_deref()?;
        Some(i64::from_le_bytes(upper.try_into().ok()?) / 1000)
    }
}

/// A manifest with its entries.
#[derive(Clone, Default)]
pub struct Manifest {
    pub path: String,
    /// The size of the file; 0 until it is encoded.
    pub bytes: i64,
    /// The snapshot that wrote the manifest.
    pub snapshot_id: i64,
    pub sequence_number: i64,
    /// Whether the files are position delete files.
    pub lists_deletes: bool,
    pub files: Vec<Arc<DataFile>>,
    /// The files that this snapshot removed.
    pub deleted: Vec<Arc<DataFile>>,
}

impl Manifest {
    fn entries(&self) -> impl Iterator<Item = (i64, &DataFile)> {
        let status = |file: &DataFile| if file.snapshot_id == self.snapshot_id { ADDED } else { EXISTING };
        let files = self.files.iter().map(move |file| (status(file), &**file));
        files.chain(self.deleted.iter().map(|file| (DELETED, &**file)))
    }

    pub fn encode(&self, schema: &Schema) -> Vec<u8> {
        let mut records = Encoder::default();
        for (status, file) in self.entries() {
            records.long(status);
            records.present().long(if status == DELETED { self.snapshot_id } else { file.snapshot_id });
            records.present().long(file.sequence_number);
            records.present().long(file.sequence_number);
            records.long(self.lists_deletes);
            encode_file(&mut records, file);
        }
        let metadata = [
            ("schema", &*json!(schema).to_string()),
            ("schema-id", &*schema.id.to_string()),
            ("partition-spec", "[]"),
            ("partition-spec-id", "0"),
            ("format-version", "2"),
            ("content", if self.lists_deletes { "deletes" } else { "data" }),
        ];
        records.into_file(&entry_schema().to_string(), &metadata, self.entries().count())
    }

    /// Fills a manifest from [`decode_list`] with its entries.
    pub fn decode_entries(&mut self, file: &[u8]) -> Option<()> {
        for (status, file) in read_file(file, decode_entry)? {
            (if status == DELETED { &mut self.deleted } else { &mut self.files }).push(Arc::new(file));
        }
        Some(())
    }
}

fn encode_file(out: &mut Encoder, file: &DataFile) {
    out.bytes(&file.path);
    out.bytes("PARQUET");
    out.long(file.rows);
    out.long(file.bytes);
    let columns = file.columns.iter();
    let counts: [fn(&ColumnStatistics, i64) -> Option<i64>; 3] =
        [|column, _| Some(column.bytes), |column, rows| column.nulls.and(Some(rows)), |column, _| column.nulls];
    for count in counts {
        let pairs = columns.clone().filter_map(|column| Some((column.id, count(column, file.rows)?)));
        out.present().array(pairs, |out, (id, count)| {
            out.long(id);
            out.long(count);
        });
    }
    for is_lower in [true, false] {
        let pairs = columns.clone().filter_map(|c| Some((c.id, if is_lower { &c.lower } else { &c.upper }.as_ref()?)));
        out.present().array(pairs, |out, (id, bound)| {
            out.long(id);
            out.bytes(bound);
        });
    }
}

fn decode_entry(input: &mut Decoder) -> Option<(i64, DataFile)> {
    let status = input.long()?;
    let snapshot_id = input.present()?.long()?;
    let sequence_number = input.present()?.long()?;
    let _file_sequence_number = input.present()?.long()?;
    let _content = input.long()?;
    let path = input.string()?;
    let _format = input.bytes()?;
    let rows = input.long()?;
    let bytes = input.long()?;
    let mut counts = || input.present()?.array(|input| Some((input.long()?, input.long()?)));
    let sizes = counts()?;
    let _values = counts()?;
    let nulls = BTreeMap::from_iter(counts()?);
    let mut bounds = || input.present()?.array(|input| Some((input.long()?, input.bytes()?.to_vec())));
    let mut lower = BTreeMap::from_iter(bounds()?);
    let mut upper = BTreeMap::from_iter(bounds()?);
    let column = |(id, bytes): (i64, i64)| {
        let nulls = nulls.get(&id).copied();
        let lower = lower.remove(&id);
        let upper = upper.remove(&id);
        Some(ColumnStatistics { id: id.try_into().ok()?, bytes, nulls, lower, upper })
    };
    let columns = sizes.into_iter().map(column).collect::<Option<_>>()?;
    Some((status, DataFile { path, rows, bytes, columns, snapshot_id, sequence_number }))
}

/// Returns the manifest list of a snapshot.
pub fn encode_list(snapshot: &Snapshot, manifests: &[Manifest]) -> Vec<u8> {
    let mut out = Encoder::default();
    for manifest in manifests {
        out.bytes(&manifest.path);
        out.long(manifest.bytes);
        out.long(0); // The only partition spec.
        out.long(manifest.lists_deletes);
        out.long(manifest.sequence_number);
        out.long(manifest.files.iter().map(|file| file.sequence_number).min().unwrap_or(manifest.sequence_number));
        out.long(manifest.snapshot_id);
        let with = |wanted| manifest.entries().filter(move |(status, _)| *status == wanted);
        for status in [ADDED, EXISTING, DELETED] {
            out.count(with(status).count());
        }
        for status in [ADDED, EXISTING, DELETED] {
            out.long(with(status).map(|(_, file)| file.rows).sum::<i64>());
        }
        out.present().long(0); // No summaries of partitions.
    }
    let metadata = [
        ("snapshot-id", &*snapshot.snapshot_id.to_string()),
        ("parent-snapshot-id", &*json!(snapshot.parent_snapshot_id).to_string()),
        ("sequence-number", &*snapshot.sequence_number.to_string()),
        ("format-version", "2"),
    ];
    out.into_file(&list_schema().to_string(), &metadata, manifests.len())
}

/// Returns the manifests of a manifest list, without their entries.
pub fn decode_list(file: &[u8]) -> Option<Vec<Manifest>> {
    read_file(file, |input| {
        let path = input.string()?;
        let bytes = input.long()?;
        let _spec = input.long()?;
        let content = input.long()?;
        let sequence_number = input.long()?;
        let _oldest = input.long()?;
        let snapshot_id = input.long()?;
        // The six counts follow from the entries.
        for _ in 0..6 {
            input.long().map(drop)?;
        }
        input.present()?.long()?;
        Some(Manifest { path, bytes, snapshot_id, sequence_number, lists_deletes: content == 1, ..Manifest::default() })
    })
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

fn entry_schema() -> Value {
    let file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", &[])),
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

fn list_schema() -> Value {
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
