mod schemas;
mod shuffled;

use columns::property;
use parquet::file::reader::{FileReader, SerializedFileReader};

use super::file::{FileWriter, is_intact};
use super::*;
use crate::iceberg::manifest::DataFile;

/// A table in memory.
struct Files {
    schema: Schema,
    settings: Settings,
    files: Vec<Bytes>,
    errors: Vec<Rejection>,
    columns: Columns,
}

impl Files {
    fn new(settings: &[(&str, &str)]) -> Files {
        let mut table = Files {
            schema: Schema::of_records(),
            settings: Settings::default(),
            files: vec![],
            errors: vec![],
            columns: Columns { last_id: id::RESERVED_MAX, ..Columns::default() },
        };
        for (key, value) in settings.iter() {
            table.settings.set(key, value).unwrap();
        }
        table
    }

    fn add(self, values: &[&str]) -> Files {
        let row = |(value, offset): (&&str, i64)| {
            let value = Some(Bytes::from(value.to_string())).filter(|value| !value.is_empty());
            let record = Record { offset, timestamp: -1, key: None, value, headers: Vec::new() };
            Row::new(0, 0, record)
        };
        self.add_rows(values.iter().zip(0..).map(row).collect())
    }

    fn add_rows(mut self, mut rows: Vec<Row>) -> Files {
        let converted = convert(&self.schema, &mut self.columns, &self.settings, !self.errors.is_empty(), &mut rows);
        assert_eq!(converted.consumed, rows.len());
        let mut file = FileWriter::new(&converted.schema).unwrap();
        file.write(&converted.group).unwrap();
        self.files.push(file.finish(String::new()).unwrap().0);
        self.errors.extend(rows.iter().filter_map(|row| row.error.clone()));
        Files { schema: converted.schema, ..self }
    }

    fn declare(mut self, declarations: &str) -> Files {
        self.settings.set("yeoul.table.columns", declarations).unwrap();
        if let Some(admission) = admission::Admission::begin(&mut self.columns, declarations) {
            for file in &self.files {
                admission.scan(&mut self.columns, file.clone()).unwrap();
            }
        }
        self.columns.declare(declarations);
        Files { schema: self.columns.schema(&self.schema), ..self }
    }

    fn merged(&self) -> (Bytes, DataFile, Misfits) {
        let mut merged = FileWriter::new(&self.schema).unwrap();
        let mut misfits = Misfits::new();
        for file in &self.files {
            merged.merge(file, None, &self.columns, &mut misfits).unwrap();
        }
        merged.finish(String::new()).map(|(bytes, file)| (bytes, file, misfits)).unwrap()
    }

    /// Restarts, rewrites all files, and publishes the hidden columns. Afterwards, a single file has the final names.
    fn rewrite(mut self) -> Files {
        self.columns = Columns::load(&self.properties()).unwrap();
        let (bytes, file, misfits) = self.merged();
        self.columns.count(misfits);
        self.columns.publish(&[&file]);
        assert_eq!((self.columns.hidden().count(), self.columns.retired.len()), (0, 0));
        let table = Files { schema: self.columns.schema(&self.schema), files: vec![bytes], ..self };
        Files { files: vec![table.merged().0], ..table }
    }

    fn properties(&self) -> BTreeMap<String, String> {
        let mut properties = BTreeMap::new();
        self.columns.save(&[], &mut properties);
        properties
    }

    fn property(&self, key: &str) -> Option<String> {
        self.properties().remove(key)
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
fn json_with_a_byte_order_mark_or_in_utf_16_fills_the_columns() {
    // A long text is a slice of its record, unless the reader has converted it.
    let name = "여울".repeat(1000);
    let json = format!("\u{feff}{{\"name\":\"{name}\"}}");
    for value in [json.encode_utf16().flat_map(u16::to_le_bytes).collect(), Bytes::from(json.clone())] {
        let record = Record { offset: 0, timestamp: -1, key: None, value: Some(value), headers: Vec::new() };
        assert_eq!(Files::new(&[]).add_rows(vec![Row::new(0, 0, record)]).rows(), [format!("name=\"{name}\"")]);
    }
}

#[test]
fn a_wider_value_hides_only_its_column_until_the_rewrite() {
    let table = Files::new(&[]).add(&[r#"{"n":1,"s":"a","l":[]}"#]).add(&["", r#"{"n":0.5,"new":true}"#]);
    assert_eq!(Vec::from_iter(table.schema.fields[..3].iter().map(|it| &it.name)), ["_widening_23", "s", "new"]);
    assert!(table.columns.warnings[0].contains("`n` becomes double, because of the record at offset 1 of partition 0"));
    assert_eq!(table.add(&[r#"{"l":[2]}"#]).rewrite().rows(), [r#"n=1.0 s="a" l=[]"#, "", "n=0.5 new=true", "l=[2]"]);
}

#[test]
fn a_large_row_group_that_widens_again_during_its_rewrite_is_rewritten_again() {
    let mut values = vec![""; 64 << 10];
    values[0] = r#"{"n":[1],"e":7}"#;
    let table = Files::new(&[]).add(&values).add(&[r#"{"n":[0.5]}"#]);
    let (bytes, late, _) = table.merged();
    let mut table = Files { files: vec![bytes], ..table }.add(&[r#"{"n":["x"],"E":8}"#]);
    assert!(table.columns.needs_rewrite()(&late) && table.columns.publish(&[&late]).is_empty());
    let rows = Vec::from_iter(table.rewrite().rows().into_iter().filter(|row| !row.is_empty()));
    assert_eq!(rows, [r#"n=[{text: "1"}] e_c2ec=7"#, r#"n=[{text: "0.5"}]"#, r#"n=[{text: "x"}] E_308b=8"#]);
}

#[test]
fn a_changed_unit_applies_to_the_original_numbers() {
    let table = Files::new(&[]).declare("t:timestamptz(ms)").add(&[r#"{"t":5}"#, r#"{"t":"1970-01-01T00:00:07Z"}"#]);
    let column = table.declare("t:timestamptz(s)").rewrite().merged().1.columns.remove(0);
    assert_eq!([column.lower, column.upper], [5_000_000_i64, 7_000_000].map(|it| Some(it.to_le_bytes().into())));
}

#[test]
fn decimal_bounds_are_signed_and_big_endian_across_row_groups() {
    for precision in [9, 18, 19, 38] {
        let table = Files::new(&[]).declare(&format!("p:decimal({precision},2)"));
        let Files { schema, mut columns, settings, .. } = table;
        let mut file = FileWriter::new(&schema).unwrap();
        for value in [r#"{"p":0.01}"#, r#"{"p":-2.57}"#, r#"{"p":1.28}"#, r#"{"p":-0.01}"#] {
            let record = Record { offset: 0, timestamp: -1, key: None, value: Some(value.into()), headers: Vec::new() };
            let mut rows = [Row::new(0, 0, record)];
            file.write(&convert(&schema, &mut columns, &settings, false, &mut rows).group).unwrap();
        }
        let column = file.finish(String::new()).unwrap().1.columns.remove(0);
        assert_eq!([column.lower, column.upper], [Some(vec![0xfe, 0xff]), Some(vec![0, 0x80])]);
    }
}

#[test]
fn a_string_with_deep_json_does_not_block_a_rewrite() {
    let deep = "[".repeat(128) + &"]".repeat(128);
    let table = Files::new(&[]).add(&[r#"{"a":1}"#, &format!(r#"{{"a":"{deep}"}}"#)]);
    assert_eq!(table.declare("a:string").rewrite().rows()[1], format!(r#"a="{deep}" _rest="{{"a":"{deep}"}}""#));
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
fn the_last_value_of_a_repeated_name_counts() {
    assert_eq!(Files::new(&[]).add(&[r#"{"c":7,"s":{"a":1,"a":2},"c":8}"#]).rows(), ["c=8 s={a: 2}"]);
    assert_eq!(Files::new(&[]).add(&[r#"{"a":[],"a":null}"#]).add(&[r#"{"a":[1]}"#]).rewrite().rows(), ["", "a=[1]"]);
}

#[test]
fn fields_beyond_the_limit_go_to_rest_with_a_warning_until_they_are_declared() {
    let members = Vec::from_iter((0..=500).map(|number| format!("\"f{number}\":{number}")));
    let table = Files::new(&[]).add(&[&format!("{{{}}}", members.join(","))]);
    assert_eq!(table.columns.warnings, [columns::OMITTED_FIELDS]);
    assert!(table.rows()[0].ends_with(r#"f499=499 _rest="{"f500":500}""#));
    assert!(table.declare("f500:long").rewrite().rows()[0].ends_with("f499=499 f500=500"));
}

#[test]
fn a_declaration_finds_nested_fields_and_other_spellings_beyond_the_limit() {
    let members: String = (0..500).map(|number| format!(r#""f{number}":null,"#)).collect();
    let value = format!(r#"{{{members}"Price":1,"l":[{{"p":2,"q":3}}]}}"#);
    let new = || Files::new(&[]);
    let declarations = "price:double,l.p:double";
    for table in [new().add(&[&value]).declare(declarations), new().declare(declarations).add(&[&value])] {
        assert_eq!(table.rewrite().rows(), ["Price=1.0 l=[{p: 2.0, q: 3}]"]);
    }
}

#[test]
fn a_new_field_needs_no_rewrite_after_a_name_that_was_too_long() {
    let table = Files::new(&[]).add(&[&format!(r#"{{"{}":1}}"#, "x".repeat(256))]).add(&[r#"{"a":1}"#]);
    assert_eq!(table.columns.hidden().count(), 0);
}

#[test]
fn a_table_with_rows_ignores_a_change_to_or_from_raw_and_warns_once() {
    for (before, after) in [("auto", "raw"), ("raw", "json")] {
        let value = [r#"{"a":1}"#];
        let mut table = Files::new(&[("yeoul.table.format", before)]).add(&value).rewrite();
        table.settings.set("yeoul.table.format", after).unwrap();
        let table = table.add(&value).add(&value);
        assert_eq!((&table.rows()[2], table.columns.warnings.len()), (&table.rows()[0], 1));
    }
}

#[test]
fn a_timestamp_of_debezium_fits_a_declared_zone_in_old_and_new_rows() {
    let value = [r#"{"schema":{"type":"int64","name":"io.debezium.time.MicroTimestamp"},"payload":5}"#];
    let mut table = Files::new(&[]).add(&value);
    for declarations in ["payload:timestamptz(us)", "payload:timestamptz", ""] {
        table = table.declare(declarations).add(&value).rewrite();
        let column = table.merged().1.columns.remove(0);
        assert_eq!((column.nulls, column.upper), (Some(0), Some(5_i64.to_le_bytes().into())));
    }
}

#[test]
fn a_value_that_is_not_utf_8_makes_the_earlier_texts_binary() {
    let record =
        Record { offset: 1, timestamp: -1, key: None, value: Some(Bytes::from_static(b"\xff")), headers: Vec::new() };
    let files = Files::new(&[]).add(&["x"]).add_rows(vec![Row::new(0, 0, record)]);
    assert_eq!(files.rows(), ["_widening_10=[120]", "_widening_10=[255]"]);
}

#[test]
fn values_that_are_not_json_are_errors_only_in_a_topic_with_json() {
    let json = Files::new(&[]).add(&[""]).add(&["x", r#"{"a":1}"#]).add(&["[1]"]);
    assert_eq!(json.rows(), ["", "a=1"]);
    assert_eq!(json.errors, ["the value is not valid JSON", "the value is not a JSON object"]);
    let mut mixed = Files::new(&[]).add(&["x"]).add(&[r#"{"a":1}"#]);
    assert_eq!(mixed.rows(), [r#"_value="x""#, "a=1"]);
    mixed.settings.set("yeoul.table.format", "json").unwrap();
    assert_eq!(mixed.add(&["y", "{}"]).errors.len(), 1);
    assert_eq!(Files::new(&[("yeoul.table.format", "raw")]).add(&["{}"]).rows(), [r#"_value="{}""#]);
    assert_eq!(Files::new(&[("yeoul.table.format", "json")]).add(&["x", ""]).errors.len(), 1);
}

#[test]
fn declared_columns_have_their_types_and_exact_bounds() {
    let table = Files::new(&[("yeoul.table.columns", "p:double,at:timestamptz(ms),on:date")]);
    let table = table.add(&[r#"{"p":-3,"at":"1970-01-01T09:00:01+09:00","on":"1969-12-31"}"#]);
    let (_, file, _) = table.add(&[r#"{"p":2,"at":2000,"on":"soon"}"#]).merged();
    let bounds = |at: usize| (file.columns[at].lower.clone().unwrap(), file.columns[at].upper.clone().unwrap());
    assert_eq!(bounds(0), ((-3_f64).to_le_bytes().into(), 2_f64.to_le_bytes().into()));
    assert_eq!(bounds(1), (1_000_000_i64.to_le_bytes().into(), 2_000_000_i64.to_le_bytes().into()));
    assert_eq!((bounds(2).1, file.columns[2].nulls), ((-1_i32).to_le_bytes().into(), Some(1)));
    assert!(file.columns.iter().any(|column| column.id == id::TIMESTAMP) && file.timestamp_max_ms().is_none());
}

#[test]
fn a_merge_copies_large_row_groups() {
    let table = Files::new(&[]).add(&[r#"{"a":1}"#]).add(&vec![""; 64 << 10]).add(&[r#"{"a":2}"#]);
    let (bytes, file, _) = table.merged();
    let reader = SerializedFileReader::new(bytes.clone()).unwrap();
    assert_eq!(Vec::from_iter(reader.metadata().row_groups().iter().map(|group| group.num_rows())), [64 << 10, 2]);
    assert!(reader.get_row_iter(None).unwrap().next().unwrap().is_ok());
    assert_eq!((file.bytes, file.columns[0].nulls), (bytes.len() as i64, Some(64 << 10)));
}

#[test]
fn misfits_are_counted_for_each_column_and_again_after_a_new_declaration() {
    let table = Files::new(&[]).add(&[r#"{"n":1.5,"l":[{"p":1.5},{"p":"x"},{"p":null}],"e":{}}"#]);
    let table = table.declare("n:long,l.p:long").add(&[r#"{"n":2.5}"#, r#"{"n":2.0}"#]).rewrite();
    assert_eq!(table.property(property::MISFITS).unwrap(), r#"{"l.element.p":2,"n":2}"#);
    let table = table.declare("n:double,l.p:double").rewrite();
    assert_eq!(table.property(property::MISFITS).unwrap(), r#"{"l.element.p":1}"#);
    assert_eq!(table.rows()[1..], ["n=2.5", "n=2.0"]);
}

#[test]
fn declarations_with_dots_apply_to_nested_fields_and_to_names_with_dots() {
    let table = Files::new(&[("yeoul.table.columns", "s.Age:double,l.p:double,m.element:double,x.y:double")])
        .add(&[r#"{"s":{"Age":1,"n":2},"l":[{"p":3}],"m":[4],"x.y":5}"#]);
    assert_eq!(table.rows(), ["s={Age: 1.0, n: 2} l=[{p: 3.0}] m=[4.0] x.y=5.0"]);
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
    for file in &table.files {
        writer.merge(file, None, &table.columns, &mut Misfits::new()).unwrap();
    }
    let start = writer.take_bytes();
    let mut file = [start, writer.finish(String::new()).unwrap().0].concat();
    assert!(is_intact(&file) && table.files.iter().all(|file| is_intact(file)));
    for at in 0..file.len() {
        file[at] ^= 1;
        assert!(!is_intact(&file), "byte {at}");
        file[at] ^= 1;
    }
}
