//! Manifests, which list data files, and manifest lists, which list the manifests of a snapshot.

mod records;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::json;

use super::avro;
use super::metadata::Snapshot;
use super::partition::{Partition, Spec};
use super::schema::{Schema, id};
use records::{Binary, ByField, Entry, FieldSummary, File, Listing, Pair, PartitionValue, entry_schema, list_schema};

/// The status of a manifest entry.
const EXISTING: i32 = 0;
const ADDED: i32 = 1;
const DELETED: i32 = 2;
const FORMAT: &str = "PARQUET";
/// No file has this many rows or bytes. Sums of larger numbers could overflow.
const SIZE_MAX: i64 = 1 << 40;

/// A Parquet file of a table.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct DataFile {
    pub path: String,
    pub rows: i64,
    pub bytes: i64,
    pub columns: Vec<ColumnStatistics>,
    pub partition: Partition,
    /// The snapshot that added the file.
    pub snapshot_id: i64,
    pub sequence_number: i64,
    /// The sequence number of that snapshot, if another program's compaction has given the rows an older number.
    pub file_sequence_number: Option<i64>,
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
    pub spec: Spec,
    /// The record in the list from which the manifest was read. Later lists repeat it.
    pub listing: Option<Listing>,
    pub files: Vec<Arc<DataFile>>,
    /// The files that this snapshot removed.
    pub deleted: Vec<Arc<DataFile>>,
}

impl Manifest {
    fn entries(&self) -> impl Iterator<Item = (i32, &DataFile)> {
        let status = |file: &DataFile| if file.snapshot_id == self.snapshot_id { ADDED } else { EXISTING };
        let files = self.files.iter().map(move |file| (status(file), &**file));
        files.chain(self.deleted.iter().map(|file| (DELETED, &**file)))
    }

    pub fn encode(&self, schema: &Schema) -> Vec<u8> {
        let metadata = [
            ("schema", json!(schema).to_string()),
            ("schema-id", schema.id.to_string()),
            ("partition-spec", json!(self.spec.fields).to_string()),
            ("partition-spec-id", self.spec.spec_id.to_string()),
            ("format-version", "2".to_owned()),
            ("content", if self.lists_deletes { "deletes" } else { "data" }.to_owned()),
        ];
        avro::write(&entry_schema(&self.spec), &metadata, self.entries().map(|(status, file)| self.entry(status, file)))
    }

    fn entry(&self, status: i32, file: &DataFile) -> Entry {
        let names = self.spec.fields.iter().map(|field| field.name.clone());
        Entry {
            status,
            snapshot_id: Some(if status == DELETED { self.snapshot_id } else { file.snapshot_id }),
            sequence_number: Some(file.sequence_number),
            file_sequence_number: file.file_sequence_number.or(Some(file.sequence_number)),
            data_file: File {
                content: self.lists_deletes.into(),
                file_path: file.path.clone(),
                file_format: FORMAT.to_owned(),
                partition: names.zip([PartitionValue::Number(file.partition.number)]).collect(),
                record_count: file.rows,
                file_size_in_bytes: file.bytes,
                column_sizes: to_pairs(file, |column| Some(column.bytes)),
                value_counts: to_pairs(file, |column| column.nulls.and(Some(file.rows))),
                null_value_counts: to_pairs(file, |column| column.nulls),
                lower_bounds: to_pairs(file, |column| column.lower.clone().map(Binary)),
                upper_bounds: to_pairs(file, |column| column.upper.clone().map(Binary)),
            },
        }
    }

    /// Fills a manifest from [`decode_list`] with its entries. `None` if it is damaged, or a file is not Parquet.
    pub fn decode_entries(&mut self, file: &[u8]) -> Option<()> {
        self.spec.fields = avro::header(file, "partition-spec")?;
        for entry in avro::read::<Entry>(file)? {
            let is_deleted = entry.status == DELETED;
            let file = Arc::new(self.data_file(entry)?);
            if is_deleted { self.deleted.push(file) } else { self.files.push(file) }
        }

        // Avro does not notice missing blocks.
        let listing = self.listing.as_ref()?;
        let listed = listing.added_files_count.checked_add(listing.existing_files_count)?;
        if usize::try_from(listed) != Ok(self.files.len()) {
            return None;
        }
        Some(())
    }

    fn data_file(&self, entry: Entry) -> Option<DataFile> {
        let file = entry.data_file;
        let has_valid_sizes = [file.record_count, file.file_size_in_bytes].iter().all(|it| (0..SIZE_MAX).contains(it));
        if !has_valid_sizes || !file.file_format.eq_ignore_ascii_case(FORMAT) {
            return None;
        }

        let partition = match (self.spec.period(), file.partition.into_values().next()) {
            (None, _) => Partition::default(),
            (period, Some(PartitionValue::Number(number))) => Partition { period, number },
            _ => return None,
        };

        let nulls = from_pairs(file.null_value_counts);
        let mut lower = from_pairs(file.lower_bounds);
        let mut upper = from_pairs(file.upper_bounds);
        let columns = file.column_sizes.into_iter().flatten().map(|Pair { key: id, value: bytes }| ColumnStatistics {
            id,
            bytes,
            nulls: nulls.get(&id).copied().filter(|count| (0..=file.record_count).contains(count)),
            lower: lower.remove(&id).map(|bound| bound.0),
            upper: upper.remove(&id).map(|bound| bound.0),
        });

        let inherited = (entry.status == ADDED).then_some(self.sequence_number);
        let sequence_number = entry.sequence_number.or(inherited)?;
        Some(DataFile {
            path: file.file_path,
            rows: file.record_count,
            bytes: file.file_size_in_bytes,
            columns: columns.collect(),
            partition,
            snapshot_id: entry.snapshot_id.unwrap_or(self.snapshot_id),
            sequence_number,
            file_sequence_number: entry.file_sequence_number.or(inherited).filter(|it| *it != sequence_number),
        })
    }

    fn new_listing(&self) -> Listing {
        let rows = |wanted| self.entries().filter(move |(status, _)| *status == wanted).map(|(_, file)| file.rows);
        let numbers = || self.entries().map(|(_, file)| file.partition.number);
        let bound = |number: i32| Binary(number.to_le_bytes().to_vec());
        let summaries = self.spec.fields.iter().map(|_| FieldSummary {
            contains_null: numbers().any(|number| number.is_none()),
            contains_nan: Some(false),
            lower_bound: numbers().flatten().min().map(bound),
            upper_bound: numbers().flatten().max().map(bound),
        });

        Listing {
            manifest_path: self.path.clone(),
            manifest_length: self.bytes,
            partition_spec_id: self.spec.spec_id,
            content: self.lists_deletes.into(),
            sequence_number: self.sequence_number,
            min_sequence_number: self.files.iter().map(|it| it.sequence_number).min().unwrap_or(self.sequence_number),
            added_snapshot_id: self.snapshot_id,
            added_files_count: rows(ADDED).count() as i32,
            existing_files_count: rows(EXISTING).count() as i32,
            deleted_files_count: rows(DELETED).count() as i32,
            added_rows_count: rows(ADDED).sum(),
            existing_rows_count: rows(EXISTING).sum(),
            deleted_rows_count: rows(DELETED).sum(),
            partitions: Some(summaries.collect()),
        }
    }
}

fn to_pairs<T>(file: &DataFile, value: impl Fn(&ColumnStatistics) -> Option<T>) -> ByField<T> {
    Some(file.columns.iter().filter_map(|column| Some(Pair { key: column.id, value: value(column)? })).collect())
}

fn from_pairs<T>(pairs: ByField<T>) -> BTreeMap<i32, T> {
    pairs.into_iter().flatten().map(|pair| (pair.key, pair.value)).collect()
}

/// Returns the manifest list of a snapshot.
pub fn encode_list(snapshot: &Snapshot, manifests: &[Manifest]) -> Vec<u8> {
    let metadata = [
        ("snapshot-id", snapshot.snapshot_id.to_string()),
        ("parent-snapshot-id", json!(snapshot.parent_snapshot_id).to_string()),
        ("sequence-number", snapshot.sequence_number.to_string()),
        ("format-version", "2".to_owned()),
    ];
    let listings = manifests.iter().map(|it| it.listing.clone().unwrap_or_else(|| it.new_listing()));
    avro::write(&list_schema(), &metadata, listings)
}

/// Returns the manifests of a manifest list, without their entries. `None` if the list is damaged.
pub fn decode_list(file: &[u8]) -> Option<Vec<Manifest>> {
    let listings: Vec<Listing> = avro::read(file)?;
    let paths = BTreeSet::from_iter(listings.iter().map(|listing| &listing.manifest_path));
    if paths.len() < listings.len() || listings.iter().any(|listing| listing.manifest_length <= 0) {
        return None;
    }

    let manifests = listings.into_iter().map(|listing| Manifest {
        path: listing.manifest_path.clone(),
        bytes: listing.manifest_length,
        snapshot_id: listing.added_snapshot_id,
        sequence_number: listing.sequence_number,
        lists_deletes: listing.content == 1,
        spec: Spec { spec_id: listing.partition_spec_id, fields: Vec::new() },
        listing: Some(listing),
        ..Manifest::default()
    });
    Some(manifests.collect())
}
