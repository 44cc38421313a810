use parquet::file::reader::{FileReader, SerializedFileReader};

use super::file::{FileWriter, is_intact};
use super::*;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::{COLUMNS_MAX, id};

/// A table in memory.
struct Files {
    schema: Schema,
    settings: Settings,
    files: Vec<Bytes>,
    errors: Vec<&'static str>,
    /// The misfits of the last batch.
    misfits: Misfits,
}

impl Files {
    fn new(settings: &[(&str, &str)]) -> Files {
        let mut table = Files {
            schema: Schema::of_records(),
            settings: Settings::default(),
            files: vec![],
            errors: vec![],
            misfits: Misfits::new(),
        };
        settings.iter().for_each(|(key, value)| table.settings.set(key, value).unwrap());
        table
    }

    fn add(mut self, values: &[&str]) -> Files {
        let row = |value: &&str| {
            let value = Some(Bytes::from(value.to_string())).filter(|value| !value.is_empty());
            let record = Record { offset: 0, timestamp: -1, key: None, value, headers: Vec::new() };
            Row { partition: 0, epoch: 0, record, error: None }
        };
        let mut rows = Vec::from_iter(values.iter().map(row));
        let converted = convert(&self.schema, &self.settings, !self.errors.is_empty(), &mut rows);
        assert_eq!(converted.consumed, rows.len());
        let mut file = FileWriter::new(&converted.schema).unwrap();
        file.write(&converted.group).unwrap();
        self.files.push(file.finish(String::new()).unwrap().0);
        self.errors.extend(rows.iter().filter_map(|row| row.error));
        Files { schema: converted.schema, misfits: converted.misfits, ..self }
    }

    fn merged(&self) -> (Bytes, DataFile) {
        let mut merged = FileWriter::new(&self.schema).unwrap();
        self.files.iter().for_each(|file| merged.merge(file).unwrap());
        merged.finish(String::new()).unwrap()
    }

    /// Returns the fields of the value, `_value` and `_rest` of each row, without top-level nulls.
    fn rows(&self) -> Vec<String> {
        let text = |row: parquet::record::Row| {
            let columns = row.get_column_iter().take_while(|(name, _)| *name != "_partition");
            let present = columns.filter(|(_, value)| **value != parquet::record::Field::Null);
            Vec::from_iter(present.map(|(name, value)| format!("{name}={value}"))).join(" ")
        };
        SerializedFileReader::new(self.merged().0)
            .unwrap()
            .get_row_iter(None)
            .unwrap()
            .map(|row| text(row.unwrap()))
            .collect()
    }
}

#[test]
fn the_first_batch_decides_the_types_and_other_values_go_to_rest() {
    let table =
        Files::new(&[]).add(&[r#"{"n":1,"x":1,"s":"a\nb"}"#, r#"{"x":2.5,"n":2,"b":true}"#, r#"{"n":"three"}"#, ""]);
    let table = table.add(&[r#"{"n":4.0,"x":9007199254740993}"#, r#"{"n":4.5,"s":null,"new":null,"none":[]}"#]);
    let expected = [
        "n=1 x=1.0 s=\"a\nb\"",
        "n=2 x=2.5 b=true",
        r#"_rest="{"n":"three"}""#,
        "",
        r#"n=4 _rest="{"x":9007199254740993}""#,
        r#"_rest="{"n":4.5,"none":[]}""#,
    ];
    assert_eq!(table.rows(), expected);
}

#[test]
fn a_merge_fills_new_nested_fields_of_old_rows_with_nulls() {
    let table = Files::new(&[]).add(&[r#"{"l":[{"a":[1,2]},null,{"a":[]}]}"#, r#"{"l":[]}"#, r#"{"s":{"a":1}}"#]);
    let table = table.add(&[r#"{"l":[{"b":[true]}],"s":{"t":{"u":2}},"z":["z"]}"#]);
    let expected = [
        "l=[{a: [1, 2], b: null}, null, {a: [], b: null}]",
        "l=[]",
        "s={a: 1, t: null}",
        r#"l=[{a: null, b: [true]}] s={a: null, t: {u: 2}} z=["z"]"#,
    ];
    assert_eq!(table.rows(), expected);
}

#[test]
fn names_that_engines_would_confuse_go_to_rest() {
    let table = Files::new(&[]).add(&[r#"{"a":{"b":1},"A":2,"a.b":3,"_offset":4,"_file":5,"":6,"c":7,"c":8}"#]);
    assert_eq!(table.rows(), [r#"a={b: 1} c=7 _rest="{"A":2,"a.b":3,"_offset":4,"_file":5,"":6,"c":8}""#]);
}

#[test]
fn fields_beyond_the_limit_go_to_rest() {
    let members = Vec::from_iter((0..=COLUMNS_MAX).map(|number| format!("\"f{number}\":{number}")));
    let table = Files::new(&[]).add(&[&format!("{{{}}}", members.join(","))]);
    assert_eq!(table.schema.value_columns(), COLUMNS_MAX);
    assert!(table.rows()[0].ends_with(r#"f499=499 _rest="{"f500":500}""#));
}

#[test]
fn values_that_are_not_json_are_errors_only_in_a_topic_with_json() {
    let json = Files::new(&[]).add(&[""]).add(&["x", r#"{"a":1}"#]).add(&["[1]"]);
    assert_eq!(json.rows(), ["", "a=1"]);
    assert_eq!(json.errors, ["the value is not valid JSON", "the value is not a JSON object"]);
    let mut mixed = Files::new(&[]).add(&["x"]).add(&[r#"{"a":1}"#]);
    assert_eq!(mixed.rows(), ["_value=[120]", "a=1"]);
    mixed.settings.set("yeoul.table.format", "json").unwrap();
    assert_eq!(mixed.add(&["y", "{}"]).errors.len(), 1);
    assert_eq!(Files::new(&[("yeoul.table.format", "raw")]).add(&["{}"]).rows(), ["_value=[123, 125]"]);
    assert_eq!(Files::new(&[("yeoul.table.format", "json")]).add(&["x", ""]).errors.len(), 1);
}

#[test]
fn declared_columns_have_their_types_and_exact_bounds() {
    let table = Files::new(&[("yeoul.table.columns", "p:double,at:timestamptz,on:date")]);
    let table = table.add(&[r#"{"p":-3,"at":"1970-01-01T09:00:01+09:00","on":"1969-12-31"}"#]);
    let (_, file) = table.add(&[r#"{"p":2,"at":2000,"on":"soon"}"#]).merged();
    let bounds = |at: usize| (file.columns[at].lower.clone().unwrap(), file.columns[at].upper.clone().unwrap());
    assert_eq!(bounds(0), ((-3_f64).to_le_bytes().into(), 2_f64.to_le_bytes().into()));
    assert_eq!(bounds(1), (1_000_000_i64.to_le_bytes().into(), 2_000_000_i64.to_le_bytes().into()));
    assert_eq!((bounds(2).1, file.columns[2].nulls), ((-1_i32).to_le_bytes().into(), Some(1)));
    assert!(file.columns.iter().any(|column| column.id == id::TIMESTAMP) && file.timestamp_max_ms().is_none());
}

#[test]
fn a_merge_copies_large_row_groups() {
    let table = Files::new(&[]).add(&[r#"{"a":1}"#]).add(&vec![""; 64 << 10]).add(&[r#"{"a":2}"#]);
    let (bytes, file) = table.merged();
    let reader = SerializedFileReader::new(bytes.clone()).unwrap();
    assert_eq!(Vec::from_iter(reader.metadata().row_groups().iter().map(|group| group.num_rows())), [64 << 10, 2]);
    assert!(reader.get_row_iter(None).unwrap().next().unwrap().is_ok());
    assert_eq!((file.bytes, file.columns[0].nulls), (bytes.len() as i64, Some(64 << 10)));
}

#[test]
fn the_metadata_columns_of_pyarrow_are_reserved() {
    assert_eq!(Files::new(&[]).add(&[r#"{"__filename":1}"#]).rows(), [r#"_rest="{"__filename":1}""#]);
}

#[test]
fn misfits_are_counted_for_each_column() {
    let table = Files::new(&[]).add(&[r#"{"n":1,"l":[{"p":1}],"s":{"a":1}}"#]);
    let table = table.add(&[r#"{"n":1.5,"l":[{"p":1.5},{"p":"x"},{"p":null}]}"#, r#"{"n":2.0,"s":1,"new":1}"#]);
    assert_eq!(serde_json::json!(table.misfits), serde_json::json!({"n": 1, "l.element.p": 2, "s": 1}));
}

#[test]
fn declarations_with_dots_apply_to_nested_fields_and_to_names_with_dots() {
    let mut table = Files::new(&[("yeoul.table.columns", "s.Age:double,l.p:double,m.element:double,x.y:double")])
        .add(&[r#"{"s":{"Age":1,"n":2},"l":[{"p":3}],"m":[4],"x.y":5}"#]);
    assert_eq!(table.rows(), ["s={Age: 1.0, n: 2} l=[{p: 3.0}] m=[4.0] x.y=5.0"]);
    table.settings.set("yeoul.table.columns", "s.n:double,l.p:double,later:long").unwrap();
    assert_eq!(inference::conflicts(&table.schema, &table.settings), ["s.n"]);
}

#[test]
fn timestamps_have_the_usual_forms_of_iso_8601() {
    let micros = |kind: &str, text: &str| {
        let table =
            Files::new(&[("yeoul.table.columns", &format!("t:{kind}"))]).add(&[&format!(r#"{{"t":"{text}"}}"#)]);
        table.merged().1.columns[0].lower.clone().map(|bound| i64::from_le_bytes(bound.try_into().unwrap()))
    };
    for text in
        ["1970-01-02T09:00:00+0900", "1970-01-02T00:00Z", "1970-01-02 09:00:00.000+09", "1970-01-02T09:00+09:00"]
    {
        assert_eq!((micros("timestamptz", text), micros("timestamp", text)), (Some(86_400_000_000), None), "{text}");
    }
    for text in ["1970-01-02 00:00:00", "1970-01-02T00:00", "1970-01-02"] {
        assert_eq!((micros("timestamp", text), micros("timestamptz", text)), (Some(86_400_000_000), None), "{text}");
    }
}

#[test]
fn the_checksum_covers_each_byte_of_a_file_that_is_written_in_parts() {
    let table = Files::new(&[]).add(&[r#"{"crc32=00000000":"crc32=00000000"}"#]).add(&vec![""; 64 << 10]);
    let mut writer = FileWriter::new(&table.schema).unwrap();
    table.files.iter().for_each(|file| writer.merge(file).unwrap());
    let start = writer.take_bytes();
    let mut file = [start, writer.finish(String::new()).unwrap().0].concat();
    assert!(is_intact(&file) && table.files.iter().all(|file| is_intact(file)));
    for at in 0..file.len() {
        file[at] ^= 1;
        assert!(!is_intact(&file), "byte {at}");
        file[at] ^= 1;
    }
}
