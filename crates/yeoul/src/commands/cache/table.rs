//! Formats the contents of a broker's caches as tables. Pure.

use serde::Deserialize;
use serde_json::Value;
use yeoul_tools::terminal::columns::aligned;
use yeoul_tools::terminal::units::size;

/// The part of the broker's response that the tables show.
#[derive(Debug, Deserialize)]
pub struct View {
    window_seconds: u64,
    partitions: Vec<Partition>,
    readers: Vec<Reader>,
}

#[derive(Debug, Deserialize)]
struct Partition {
    topic: String,
    partition: i32,
    bytes: u64,
    tail_bytes: u64,
    page_cache_bytes: Option<u64>,
    disk_only_bytes: Option<u64>,
    recent: Sources,
}

#[derive(Debug, Deserialize)]
struct Reader {
    client_id: String,
    address: Option<String>,
    groups: Vec<String>,
    recent: Sources,
    partitions: Vec<ReadPartition>,
}

#[derive(Debug, Deserialize)]
struct ReadPartition {
    topic: String,
    partition: i32,
    recent: Sources,
}

#[derive(Debug, Deserialize)]
struct Sources {
    tail_bytes: u64,
    page_cache_bytes: u64,
    disk_bytes: u64,
    disk_wait_us: u64,
    responses: u64,
}

impl View {
    /// Parses the broker's JSON.
    pub fn deserialize_from(view: Value) -> Result<View, serde_json::Error> {
        serde_json::from_value(view)
    }
}

/// Returns three tables: the partitions, the consumers, and the consumers of each partition.
pub fn tables(view: &View) -> String {
    let seconds = view.window_seconds;
    let (internal, own): (Vec<_>, Vec<_>) =
        view.partitions.iter().partition(|partition| partition.topic.starts_with("__"));
    // `__consumer_offsets` alone has 50 partitions, and most of them are empty in a small cluster.
    let partitions =
        own.into_iter().chain(internal.into_iter().filter(|partition| partition.bytes > 0)).map(Partition::row);
    let readers = view.readers.iter().map(Reader::row);
    let read = view.readers.iter().flat_map(Reader::rows_of_partitions);

    format!(
        "Partitions, with the sources of reads in the last {seconds} s:\n{}\n\
         Consumers in the last {seconds} s:\n{}\n\
         Consumers by partition in the last {seconds} s:\n{}",
        table(&["TOPIC", "PARTITION", "BYTES", "TAIL", "PAGE-CACHE", "DISK-ONLY"], partitions),
        table(&["CLIENT", "ADDRESS", "GROUPS", "RESPONSES"], readers),
        table(&["TOPIC", "PARTITION", "CLIENT", "ADDRESS", "RESPONSES"], read),
    )
}

impl Partition {
    fn row(&self) -> Vec<String> {
        let sizes = [
            self.topic.clone(),
            self.partition.to_string(),
            size(self.bytes),
            size(self.tail_bytes),
            known(self.page_cache_bytes),
            known(self.disk_only_bytes),
        ];
        sizes.into_iter().chain(sources(&self.recent)).collect()
    }
}

impl Reader {
    fn client(&self) -> String {
        if self.client_id.is_empty() { "-".to_owned() } else { self.client_id.clone() }
    }

    fn address(&self) -> String {
        self.address.clone().unwrap_or_else(|| "others".to_owned())
    }

    fn row(&self) -> Vec<String> {
        let groups = if self.groups.is_empty() { "-".to_owned() } else { self.groups.join(",") };
        let client = [self.client(), self.address(), groups, self.recent.responses.to_string()];
        client.into_iter().chain(sources(&self.recent)).collect()
    }

    fn rows_of_partitions(&self) -> impl Iterator<Item = Vec<String>> {
        let read = self.partitions.iter().filter(|read| read.recent.responses > 0);
        read.map(|read| {
            let cells = [
                read.topic.clone(),
                read.partition.to_string(),
                self.client(),
                self.address(),
                read.recent.responses.to_string(),
            ];
            cells.into_iter().chain(sources(&read.recent)).collect()
        })
    }
}

/// The last columns of each table.
const SOURCES: [&str; 4] = ["FROM-TAIL", "FROM-CACHE", "FROM-DISK", "DISK-WAIT"];

fn sources(recent: &Sources) -> [String; 4] {
    let wait = format!("{:.1}ms", recent.disk_wait_us as f64 / 1e3);
    [size(recent.tail_bytes), size(recent.page_cache_bytes), size(recent.disk_bytes), wait]
}

fn known(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "?".to_owned(), size)
}

/// Formats a table whose last columns are the sources.
fn table(titles: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    aligned(titles.iter().copied().chain(SOURCES), rows)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn cells_are_aligned_with_their_titles() {
        let sources = json!({
            "tail_bytes": 2048, "page_cache_bytes": 0, "disk_bytes": 1_500_000, "disk_wait_us": 1500, "responses": 3,
        });
        let view = json!({
            "window_seconds": 60,
            "partitions": [{
                "topic": "flights", "partition": 1, "bytes": 3000, "tail_bytes": 512, "page_cache_bytes": null,
                "disk_only_bytes": null, "recent": sources,
            }],
            "readers": [{
                "client_id": "", "address": "::1", "groups": ["a", "b"], "recent": sources,
                "partitions": [{"topic": "flights", "partition": 1, "recent": sources}],
            }],
        });
        let text = tables(&View::deserialize_from(view).unwrap());
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines[2],
            "flights  1          2.9KiB  512B  ?           ?          2.0KiB     0B          1.4MiB     1.5ms"
        );
        assert_eq!(lines[1].find("FROM-DISK"), lines[2].find("1.4MiB"));
        assert_eq!(lines[6], "-       ::1      a,b     3          2.0KiB     0B          1.4MiB     1.5ms");
        assert_eq!(
            lines[10],
            "flights  1          -       ::1      3          2.0KiB     0B          1.4MiB     1.5ms"
        );
    }

    #[test]
    fn internal_topics_come_last_and_only_if_they_have_records() {
        let partition = |topic, bytes| {
            let recent =
                json!({"tail_bytes": 0, "page_cache_bytes": 0, "disk_bytes": 0, "disk_wait_us": 0, "responses": 0});
            json!({"topic": topic, "partition": 0, "bytes": bytes, "tail_bytes": 0, "recent": recent})
        };
        let partitions = [partition("__empty", 0), partition("__used", 9), partition("flights", 0)];
        let text = tables(
            &View::deserialize_from(json!({"window_seconds": 60, "partitions": partitions, "readers": []})).unwrap(),
        );
        let topics: Vec<_> = text.lines().skip(2).map_while(|line| line.split_whitespace().next()).collect();
        assert_eq!(topics, ["flights", "__used"]);
    }
}
