//! The file of `--offsets`: CSV with a header, as `yeoul sql` writes it, or plain lines. Errors quote nothing, because
//! a line can contain the data that must vanish.

use std::io::BufRead;

use admin::erasure::{Offsets, RECORDS_MAX, Refusal};
use chrono::DateTime;
use protocol::records::NO_TIMESTAMP;

/// The rows of `select *` also contain the values, which the parser does not keep.
pub const BYTES_MAX: u64 = 1 << 30;
const FORMS: &str =
    "expected `partition,offset`, `topic,partition,offset`, or `yeoul sql --output csv` with _partition and _offset";

/// The positions of the cells in a row.
#[derive(Clone, Copy)]
struct Columns {
    count: usize,
    topic: Option<usize>,
    partition: usize,
    offset: usize,
    timestamp: Option<usize>,
}

/// Reads a whole file. `topic` is the value of `--topic`. An error names the line on which the bad row starts.
pub fn parse(text: impl BufRead, topic: Option<&str>) -> Result<Offsets, String> {
    let mut offsets = Offsets::new();
    let mut header = None;
    let mut rows = 0;
    for row in config::table::rows(text, b',') {
        let row = row?;
        if rows == 0
            && header.is_none()
            && let Some(columns) = Columns::of_header(&row.cells, topic.is_some())
        {
            header = Some(columns);
            continue;
        }

        let cells = if header.is_some() { &row.cells } else { row.filled_cells() };
        let columns = header.or(Columns::plain(cells.len())).ok_or(FORMS);
        columns.and_then(|columns| columns.add(cells, topic, &mut offsets)).map_err(|why| row.error(why))?;
        rows += 1;
        if rows > RECORDS_MAX {
            return Err(Refusal::TooMany.to_string());
        }
    }

    // A query without rows still writes its header. A query that fails writes nothing.
    if rows == 0 && header.is_none() { Err(format!("the input is empty: {FORMS}")) } else { Ok(offsets) }
}

impl Columns {
    /// Next to `_offset`, the names `offset` and `timestamp` are fields of the records' values.
    fn of_header(cells: &[String], has_topic: bool) -> Option<Columns> {
        let find = |name: &str| cells.iter().position(|cell| cell.eq_ignore_ascii_case(name));
        let prefix = if find("_offset").or(find("_partition")).is_some() { "_" } else { "" };
        let own = |name| find(&format!("{prefix}{name}"));
        let topic = find("_topic").or(find("topic"));
        let timestamp = find("_timestamp").or(own("timestamp"));

        // `select *` can also have a field `topic`. The timestamps still reject the rows of another topic.
        let topic = if has_topic && prefix == "_" && timestamp.is_some() { None } else { topic };
        Some(Columns { count: cells.len(), topic, partition: own("partition")?, offset: own("offset")?, timestamp })
    }

    fn plain(count: usize) -> Option<Columns> {
        match count {
            2 => Some(Columns { count, topic: None, partition: 0, offset: 1, timestamp: None }),
            3 => Some(Columns { count, topic: Some(0), partition: 1, offset: 2, timestamp: None }),
            _ => None,
        }
    }

    fn add(self, cells: &[String], flag: Option<&str>, offsets: &mut Offsets) -> Result<(), &'static str> {
        if cells.len() != self.count {
            return Err("the row has another number of cells than the header");
        }

        let partition = cells[self.partition].parse().ok().filter(|it| *it >= 0);
        let partition =
            partition.ok_or("the partition is not a number from 0 on. A header needs _partition and _offset")?;
        let offset =
            cells[self.offset].parse().ok().filter(|it| *it >= 0).ok_or("the offset is not a number from 0 on")?;
        let timestamp = self.timestamp.map(|at| timestamp(&cells[at])).transpose()?;

        let topic = self.topic.map(|at| cells[at].as_str()).or(flag).filter(|topic| !topic.is_empty());
        let topic = topic.ok_or("the row names no topic. Add --topic")?;
        if flag.is_some_and(|flag| flag != topic) {
            return Err("the row names another topic than --topic");
        }

        offsets.entry(topic.to_owned()).or_default().entry(partition).or_default().insert((offset, timestamp));
        Ok(())
    }
}

/// An empty cell is the NULL of a record without a timestamp.
fn timestamp(cell: &str) -> Result<i64, &'static str> {
    // A year with five digits needs a sign.
    let time = || {
        DateTime::parse_from_str(&format!("+{}", cell.replace('T', " ")), "%Y-%m-%d %H:%M:%S%.f%#z")
            .ok()
            .map(|time| time.timestamp_millis())
    };
    let number = if cell.is_empty() { Some(NO_TIMESTAMP) } else { cell.parse().ok().filter(|ms| *ms >= NO_TIMESTAMP) };
    number.or_else(time).ok_or(
        "the timestamp is neither milliseconds since 1970 nor a time with a zone, such as 2026-01-01 10:00:00.5+09",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, topic: Option<&str>) -> String {
        parse(text.as_bytes(), topic).map_or_else(|error| error, |offsets| format!("{offsets:?}"))
    }

    #[test]
    fn plain_lines_can_name_topics_and_repeat() {
        assert_eq!(read("a,0,5\n\nb, 1, 6\na,0,5", None), r#"{"a": {0: {(5, None)}}, "b": {1: {(6, None)}}}"#);
        assert_eq!(read("\"0\",\"5\"\n", Some("a")), r#"{"a": {0: {(5, None)}}}"#);
    }

    #[test]
    fn the_fields_of_a_value_select_nothing() {
        let text = "offset,timestamp,note,_partition,_offset\n9,9,\"a \"\"b\"\",\n9,9,c,9,9\n\",1,2\n9,,\"\",1,3\n";
        assert_eq!(read(text, Some("a")), r#"{"a": {1: {(2, None), (3, None)}}}"#);
        assert!(read(&format!("{text}1,4\n"), Some("a")).starts_with("line 6: "));
    }

    #[test]
    fn the_timestamps_of_duckdb_are_exact_in_each_zone() {
        for cell in
            ["2023-11-15 03:43:20.12+05:30", "2023-11-14 14:13:20.12-08", "2023-11-14T22:13:20.120Z", "1700000000120"]
        {
            assert_eq!(timestamp(cell), Ok(1_700_000_000_120), "{cell}");
        }
        let text = "_partition,_offset,_timestamp,topic\n0,1,1970-01-01 00:00:01+00,news\n0,2,,\n";
        assert_eq!(timestamp("10000-01-01 00:00:00+00"), Ok(253_402_300_800_000));
        assert_eq!(read(text, Some("a")), r#"{"a": {0: {(1, Some(1000)), (2, Some(-1))}}}"#);
        assert!(timestamp("2023-11-14 22:13:20").is_err() && timestamp(&i64::MIN.to_string()).is_err());
    }

    #[test]
    fn one_malformed_line_rejects_the_file() {
        let long = format!("0,{}1", "0".repeat(40_000));
        for line in
            ["7", "0,x", "0,-1", "0,", "b,0,1", "a,0,1,2", "0,\"1", "0,\"1\"2", "0,1\"\"", "partition,offset", &long]
        {
            assert!(read(&format!("0,1\n{line}\n0,2\n"), Some("a")).starts_with("line 2: "), "{line}");
        }
        assert!(read("0,1", None).contains("--topic"));
        assert!(read("", Some("a")).contains("empty"));
        assert_eq!(read("_partition,_offset\n", Some("a")), "{}");
    }
}
