use serde_json::Value;

use super::*;
use crate::iceberg::metadata::Progress;
use crate::iceberg::partition::Period;
use crate::table::Table;
use crate::table::names::Names;

fn table() -> Table {
    Table::new(Schema::of_records(), Names::new("/t".into(), 7, 0), String::new())
}

fn list_of(table: &Table) -> Vec<u8> {
    let stored = Vec::from_iter(table.manifests.iter().map(|it| Manifest { bytes: 1, ..it.clone() }));
    encode_list(table.metadata.snapshot().unwrap(), &stored)
}

fn file(partition: Partition) -> DataFile {
    let columns = vec![ColumnStatistics { id: 2, bytes: 9, nulls: Some(0), lower: Some(vec![1]), upper: None }];
    DataFile { path: format!("{partition:?}"), rows: 1, columns, partition, ..DataFile::default() }
}

#[test]
fn manifests_keep_partitions_and_field_ids_and_each_cut_is_refused() {
    let mut table = table();
    let partitions = [Period::Day.partition(Some(-1)), Period::Day.partition(None), Period::Hour.partition(Some(0))];
    assert_eq!(partitions.map(|it| it.number), [Some(-1), None, Some(0)]);
    table.append(partitions.into_iter().chain([Partition::default()]).map(file).collect(), Progress::default(), 0);
    let listed = decode_list(&list_of(&table)).unwrap();
    assert_eq!(listed.len(), 3);
    for (mut read, written) in listed.into_iter().zip(&table.manifests) {
        let content = written.encode(table.metadata.schema());
        assert_eq!(avro::header(&content, "avro.schema"), Some(entry_schema(&written.spec)));
        assert!((content.len() - 150..content.len()).all(|end| read.clone().decode_entries(&content[..end]).is_none()));
        read.decode_entries(&content).unwrap();
        assert!(read.files == written.files && read.spec == written.spec);
    }
}

#[test]
fn a_foreign_manifest_passes_on_its_numbers_and_an_append_keeps_it() {
    let mut table = table();
    table.append(vec![file(Period::Hour.partition(Some(0)))], Progress::default(), 0);
    let written = &mut table.manifests[0];
    written.path = "/t/metadata/other-m0.avro".into();
    let mut added = written.entry(ADDED, &written.files[0]);
    (added.snapshot_id, added.sequence_number, added.file_sequence_number) = (None, None, None);
    let deleted = written.entry(DELETED, &file(Partition::default()));
    let spec = json!(written.spec.fields).to_string().replace(r#""hour""#, r#""bucket[4]""#);
    let content = avro::write(&entry_schema(&written.spec), &[("partition-spec", spec)], [added, deleted].iter());

    table.manifests = decode_list(&list_of(&table)).unwrap();
    let read = &mut table.manifests[0];
    read.decode_entries(&content).unwrap();
    let [only] = &read.files[..] else { panic!("a deleted entry is no file") };
    assert_eq!((only.sequence_number, only.snapshot_id, only.partition), (1, read.snapshot_id, Partition::default()));
    let listing = json!(read.listing);
    table.append(vec![file(Partition::default())], Progress::default(), 0);
    assert_eq!(json!(decode_list(&list_of(&table)).unwrap()[0].listing), listing);
    table.erase(&[], Vec::new(), 0);
    assert!(table.files().count() == 2 && table.manifests.iter().all(|it| it.deleted.is_empty()));
}

#[test]
fn files_that_expand_without_limit_are_refused() {
    let nulls = |count| avro::write(&json!({"type": "array", "items": "null"}), &[], [vec![(); count]].iter());
    assert!(avro::read::<Value>(&nulls(10)).is_some());
    assert!(avro::read::<Value>(&nulls(500_000)).is_none());
    let inner = json!({"type": "record", "name": "b", "fields": []});
    let outer = json!({"type": "record", "name": "a", "fields": [{"name": "b", "type": inner, "default": {}}]});
    assert!(avro::read::<Value>(&avro::write(&outer, &[], std::iter::empty::<()>())).is_none());
}
