//! A table as an external REST catalog has it, and the requests that change it (pure).
//! The protocol is <https://iceberg.apache.org/rest-catalog-spec/>.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use columns::PARTITION_ALIAS;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use thiserror::Error;

use super::metadata::{Maintenance, Metadata, Snapshot};
use super::partition::Specs;
use super::schema::{Field, Schema, id};

/// The property with [`Checkpoint`] as JSON.
const CHECKPOINT: &str = "yeoul.commit";
/// The lake leaves all other properties alone.
const PROPERTY_PREFIX: &str = "yeoul.";

/// Why the lake does not continue a table of the catalog.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum Foreign {
    #[error("the catalog has another table with this name. Set another --namespace")]
    Table,
    #[error(
        "the catalog has this table at `{0}`. Check --location, or set another --namespace. If that folder belongs to \
         another topic, the two names collide: only one of them can have a table in this namespace"
    )]
    Location(String),
    #[error("another program has changed its columns or its format version. Undo that, or run `yeoul lake drop`")]
    Schema,
    #[error(
        "another program has changed its rows. Make snapshot {0} the current one again, for example with Spark's \
         `set_current_snapshot`. If it has expired, run `yeoul lake drop`"
    )]
    Rows(i64),
    #[error(
        "another program has rewritten its files. Set yeoul.table.maintenance=external for an append table. \
         Or roll back to the snapshot before that change, or run `yeoul lake drop`"
    )]
    Files,
    #[error(
        "it has the tag or branch `{0}`, whose files the lake would delete. \
         Remove it, or set yeoul.table.maintenance=external"
    )]
    Reference(String),
}

/// The lake's last commit. Other programs can expire or roll back its snapshot, but this property stays.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Checkpoint {
    /// The version in the names of files. 0 before the first commit.
    pub number: u64,
    /// The time of the last snapshot that did more than fence other writers.
    pub changed_ms: i64,
    schema_id: i32,
    snapshot: Option<Snapshot>,
}

/// The metadata in a catalog's response. Schemas and snapshots stay JSON, because other programs can add any kind.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct CatalogTable {
    pub table_uuid: String,
    format_version: u8,
    location: String,
    last_updated_ms: i64,
    last_column_id: i32,
    #[serde(default)]
    last_sequence_number: i64,
    current_schema_id: i32,
    current_snapshot_id: Option<i64>,
    schemas: Vec<Value>,
    #[serde(flatten)]
    specs: Specs,
    #[serde(default)]
    snapshots: Vec<Value>,
    #[serde(default)]
    refs: BTreeMap<String, Value>,
    #[serde(default)]
    properties: BTreeMap<String, String>,
}

/// Returns the body of the request that creates a table.
pub fn create_request(name: &str, location: &str) -> Value {
    let properties = json!({
        "format-version": "2",
        "write.metadata.delete-after-commit.enabled": "true",
        CHECKPOINT: json!(Checkpoint::default()).to_string(),
    });
    // A catalog numbers the fields of a new table anew. These columns get the ids that they have.
    let schema = Schema::with([]).with_partition_name(PARTITION_ALIAS);
    json!({"name": name, "location": location, "schema": schema, "properties": properties})
}

fn parse_schema(json: &Value) -> Option<Schema> {
    Schema::deserialize(json).ok().map(|schema| schema.with_partition_name("_partition"))
}

impl CatalogTable {
    /// Fails unless a lake has created the table for this location.
    pub fn checkpoint(&self, location: &str) -> Result<Checkpoint, Foreign> {
        let checkpoint = self.properties.get(CHECKPOINT).and_then(|text| serde_json::from_str(text).ok());
        let checkpoint = checkpoint.ok_or(Foreign::Table)?;
        let stored = self.location.trim_start_matches("file://").trim_start_matches("file:").trim_end_matches('/');
        if stored == location { Ok(checkpoint) } else { Err(Foreign::Location(self.location.clone())) }
    }

    /// Returns the id of the current snapshot.
    pub fn head(&self) -> Option<i64> {
        self.current_snapshot_id.filter(|id| *id != -1)
    }

    fn fields(&self, schema_id: i32) -> Option<Vec<Field>> {
        Some(parse_schema(self.schemas.iter().find(|it| it["schema-id"] == schema_id)?)?.fields)
    }

    /// Returns the current snapshot and its ancestors, from new to old.
    fn lineage(&self) -> Vec<&Value> {
        let mut by_id: HashMap<_, _> =
            self.snapshots.iter().filter_map(|it| Some((it["snapshot-id"].as_i64()?, it))).collect();
        let head = self.head().and_then(|id| by_id.remove(&id));
        std::iter::successors(head, |child| by_id.remove(&child["parent-snapshot-id"].as_i64()?)).collect()
    }

    /// Fails unless the table has the rows and columns of the lake's last commit.
    pub fn check_content(&self, checkpoint: &Checkpoint) -> Result<(), Foreign> {
        let expected = match checkpoint.snapshot {
            Some(_) => self.fields(checkpoint.schema_id),
            None => Some(Schema::with([]).fields),
        };
        if self.format_version != 2 || expected.is_none() || self.fields(self.current_schema_id) != expected {
            return Err(Foreign::Schema);
        }

        match &checkpoint.snapshot {
            Some(last) if !self.has_rows_of(last) => Err(Foreign::Rows(last.snapshot_id)),
            None if self.head().is_some() => Err(Foreign::Table),
            _ => Ok(()),
        }
    }

    /// Whether only compactions have followed a snapshot. If some have expired, the totals are the only evidence.
    fn has_rows_of(&self, last: &Snapshot) -> bool {
        let is_compaction = |snapshot: &Value| {
            let summary = &snapshot["summary"];
            snapshot["sequence-number"].as_i64() > Some(last.sequence_number)
                && summary["operation"] == "replace"
                && summary["total-records"].as_str() == Some(&last.summary.total_records.to_string())
                && summary["total-delete-files"].as_str().is_none_or(|count| count == "0")
        };

        let lineage = self.lineage();
        !lineage.is_empty()
            && lineage.into_iter().take_while(|it| it["snapshot-id"] != last.snapshot_id).all(is_compaction)
    }

    /// Fails if the lake's own maintenance would destroy the work of another program.
    pub fn check_exclusive(&self, checkpoint: &Checkpoint) -> Result<(), Foreign> {
        if self.head() != checkpoint.snapshot.as_ref().map(|last| last.snapshot_id) {
            return Err(Foreign::Files);
        }
        match self.refs.keys().find(|name| *name != "main") {
            Some(name) => Err(Foreign::Reference(name.clone())),
            None => Ok(()),
        }
    }

    /// Returns the table in the lake's form. A catalog uses the id of an equal schema again, but here the ids increase.
    pub fn to_metadata(&self, location: &str) -> Result<Metadata, Foreign> {
        let checkpoint = self.checkpoint(location)?;
        self.check_content(&checkpoint)?;

        let mut schemas = Vec::<Arc<Schema>>::new();
        let mut renumber = |id| {
            let fields = self.fields(id).ok_or(Foreign::Schema)?;
            if schemas.last().is_none_or(|last| last.fields != fields) {
                schemas.push(Arc::new(Schema { id: schemas.len() as i32, fields }));
            }
            Ok::<_, Foreign>(schemas.len() as i32 - 1)
        };

        let mut snapshots = Vec::new();
        for mut json in self.lineage().into_iter().rev().cloned() {
            // Another program's compaction has no progress. It changes no rows, so it takes the last summary.
            if json["summary"]["yeoul.progress"].is_null() {
                json["summary"] = json!(checkpoint.snapshot.as_ref().map(|last| &last.summary));
                json["summary"]["operation"] = json!("replace");
                json["schema-id"] = json!(self.current_schema_id);
            }
            let snapshot = Snapshot::deserialize(json).map_err(|_| Foreign::Table)?;
            snapshots.push(Arc::new(Snapshot { schema_id: renumber(snapshot.schema_id)?, ..snapshot }));
        }
        renumber(self.current_schema_id)?;

        Ok(Metadata {
            table_uuid: self.table_uuid.clone(),
            location: location.to_owned(),
            last_updated_ms: self.last_updated_ms,
            last_column_id: self.last_column_id.max(id::RESERVED_MAX),
            last_sequence_number: self.last_sequence_number,
            schemas,
            specs: self.specs.clone(),
            snapshots,
            properties: self.own_properties().map(|(key, value)| (key.clone(), value.clone())).collect(),
        })
    }

    fn own_properties(&self) -> impl Iterator<Item = (&String, &String)> {
        self.properties.iter().filter(|(key, _)| key.starts_with(PROPERTY_PREFIX) && *key != CHECKPOINT)
    }

    /// Returns the ids of the snapshots that the catalog must remove to match `next`.
    fn expired(&self, next: &Metadata) -> Vec<i64> {
        if next.maintenance() == Maintenance::External {
            return Vec::new();
        }
        let ids = self.snapshots.iter().filter_map(|it| it["snapshot-id"].as_i64());
        ids.filter(|id| next.snapshots.iter().all(|kept| kept.snapshot_id != *id)).collect()
    }

    /// Returns the body of the request that turns this table into `next`, which must have a new snapshot.
    pub fn commit_request(&self, next: &Metadata, number: u64, changed_ms: i64) -> Value {
        let mut updates = Vec::new();
        let added = Vec::from_iter(next.snapshots.iter().filter(|it| it.sequence_number > self.last_sequence_number));
        let oldest_schema = added.first().map_or(next.schema().id, |first| first.schema_id);
        let schema_ids = self.add_schemas(next.schemas.iter().filter(|it| it.id >= oldest_schema), &mut updates);
        let schema_id = schema_ids[&next.schema().id];
        updates.push(json!({"action": "set-current-schema", "schema-id": schema_id}));

        for spec in next.specs.partition_specs.iter().filter(|spec| !self.specs.partition_specs.contains(spec)) {
            updates.push(json!({"action": "add-spec", "spec": spec}));
        }
        updates.push(json!({"action": "set-default-spec", "spec-id": next.specs.default_spec_id}));

        let mut checkpoint = Checkpoint { number, changed_ms, schema_id, snapshot: None };
        for snapshot in added {
            let snapshot = Snapshot { schema_id: schema_ids[&snapshot.schema_id], ..Snapshot::clone(snapshot) };
            updates.push(json!({"action": "add-snapshot", "snapshot": snapshot}));
            checkpoint.snapshot = Some(snapshot);
        }

        // The branch can have rules for the expiry of snapshots.
        let mut main = self.refs.get("main").filter(|it| it.is_object()).cloned().unwrap_or(json!({"type": "branch"}));
        main["action"] = json!("set-snapshot-ref");
        main["ref-name"] = json!("main");
        main["snapshot-id"] = json!(next.snapshot().map(|head| head.snapshot_id));
        updates.push(main);

        updates.extend(self.expired(next).iter().map(|id| json!({"action": "remove-snapshots", "snapshot-ids": [id]})));

        let mut properties = next.properties.clone();
        properties.insert(CHECKPOINT.to_owned(), json!(checkpoint).to_string());
        let removals = self.own_properties().map(|(key, _)| key).filter(|key| !properties.contains_key(*key));
        updates.push(json!({"action": "remove-properties", "removals": Vec::from_iter(removals)}));
        updates.push(json!({"action": "set-properties", "updates": properties}));

        json!({"requirements": self.requirements(), "updates": updates})
    }

    fn requirements(&self) -> Value {
        json!([
            {"type": "assert-table-uuid", "uuid": self.table_uuid},
            {"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": self.head()},
            {"type": "assert-current-schema-id", "current-schema-id": self.current_schema_id},
            {"type": "assert-last-assigned-field-id", "last-assigned-field-id": self.last_column_id},
            {"type": "assert-default-spec-id", "default-spec-id": self.specs.default_spec_id},
            {"type": "assert-last-assigned-partition-id", "last-assigned-partition-id": self.specs.last_partition_id},
        ])
    }

    /// Adds the schemas that the catalog lacks. Returns the catalog's id for each id of the lake.
    fn add_schemas<'a>(
        &self,
        schemas: impl Iterator<Item = &'a Arc<Schema>>,
        updates: &mut Vec<Value>,
    ) -> HashMap<i32, i32> {
        let mut known = Vec::from_iter(self.schemas.iter().filter_map(parse_schema));
        // Equal schemas can differ in their comments.
        known.sort_by_key(|schema| schema.id != self.current_schema_id);
        let mut last_id = self.schemas.iter().filter_map(|it| it["schema-id"].as_i64()).max().unwrap_or(0) as i32;

        let mut ids = HashMap::new();
        for schema in schemas {
            let catalog_id = match known.iter().find(|it| it.fields == schema.fields) {
                Some(equal) => equal.id,
                None => {
                    last_id = last_id.saturating_add(1);
                    let new = Schema { id: last_id, fields: schema.fields.clone() };
                    known.push(new.clone());
                    updates.push(json!({"action": "add-schema", "schema": new.with_partition_name(PARTITION_ALIAS)}));
                    last_id
                }
            };
            ids.insert(schema.id, catalog_id);
        }
        ids
    }

    /// Whether the catalog has applied a commit as the lake planned it.
    pub fn is_result_of(&self, next: &Metadata) -> bool {
        let is_head =
            |it: &Snapshot| self.head() == Some(it.snapshot_id) && self.last_sequence_number == it.sequence_number;
        next.snapshot().is_some_and(is_head)
            && self.fields(self.current_schema_id).as_ref() == Some(&next.schema().fields)
            && next.specs.partition_specs.iter().all(|spec| self.specs.partition_specs.contains(spec))
            && self.expired(next).is_empty()
    }

    /// Whether both have the same current snapshot, and give the same numbers to the parts of the next commit.
    pub fn has_state_of(&self, other: &CatalogTable) -> bool {
        self.requirements() == other.requirements()
            && self.last_sequence_number == other.last_sequence_number
            && self.schemas == other.schemas
            && self.specs == other.specs
    }
}
