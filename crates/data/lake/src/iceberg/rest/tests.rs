use super::*;
use crate::iceberg::manifest::DataFile;
use crate::table::Table;
use crate::table::names::Names;

/// Returns a table with the lake's snapshots 1 and 2, each of which adds five rows.
fn committed() -> CatalogTable {
    let mut table = Table::new(Schema::of_records(), Names::new("/t".into(), 0, 0), String::new());
    for _ in 0..2 {
        let file = DataFile { path: table.names.data_file(), rows: 5, ..DataFile::default() };
        table.append(vec![file], Default::default(), 0);
    }
    let checkpoint = Checkpoint { number: 2, snapshot: table.metadata.snapshot().cloned(), ..Checkpoint::default() };
    table.metadata.properties.insert(CHECKPOINT.to_owned(), json!(checkpoint).to_string());
    CatalogTable::deserialize(table.metadata.to_json()).unwrap()
}

fn with_foreign_head(parent: i64, operation: &str, records: &str) -> CatalogTable {
    let mut table = CatalogTable { current_snapshot_id: Some(9), last_sequence_number: 9, ..committed() };
    table.snapshots.push(json!({
        "snapshot-id": 9, "parent-snapshot-id": parent, "sequence-number": 9, "timestamp-ms": 9, "manifest-list": "",
        "summary": {"operation": operation, "total-records": records},
    }));
    table
}

#[test]
fn only_a_compaction_of_the_last_commit_keeps_its_offsets() {
    let refusal = |parent, operation, records| with_foreign_head(parent, operation, records).to_metadata("/t").err();
    let expired = 8;
    assert_eq!(refusal(2, "replace", "10"), None);
    assert_eq!(refusal(expired, "replace", "10"), None);
    for (parent, operation, records) in [(2, "overwrite", "10"), (1, "replace", "10"), (expired, "replace", "9")] {
        assert_eq!(refusal(parent, operation, records), Some(Foreign::Rows(2)));
    }
}

#[test]
fn a_rollback_is_refused() {
    for head in [Some(1), Some(7), None] {
        let table = CatalogTable { current_snapshot_id: head, ..committed() };
        assert_eq!(table.to_metadata("/t").err(), Some(Foreign::Rows(2)));
    }
}

#[test]
fn a_circle_of_parents_ends() {
    assert_eq!(with_foreign_head(9, "replace", "10").lineage().len(), 1);
}

#[test]
fn a_schema_that_returns_gets_its_earlier_id() {
    let schemas = [Schema { id: 5, ..Schema::of_errors() }, Schema { id: 6, ..Schema::of_records() }].map(Arc::new);
    let mut updates = Vec::new();
    assert_eq!(committed().add_schemas(schemas.iter(), &mut updates), HashMap::from([(5, 1), (6, 0)]));
    assert_eq!(updates.len(), 1);
}
