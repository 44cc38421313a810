//! The metrics of a client, in the format of Kafka's tools. Contains only the metrics that Yeoul's client has. Pure.

use std::collections::BTreeMap;

/// The value of a metric: a measurement or a text.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Measured(f64),
    Text(String),
}

/// The metrics of one client by their names.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    values: BTreeMap<String, Value>,
}

impl Metrics {
    /// Creates the metrics of a client that started at this time, in milliseconds since 1970.
    pub fn of_client(client_id: &str, start_ms: i64) -> Metrics {
        let mut metrics = Metrics::default();
        let tags = [("client-id", client_id)];
        metrics.add("app-info", "start-time-ms", &tags, Value::Text(start_ms.to_string()));
        metrics.add("app-info", "version", &tags, Value::Text(env!("CARGO_PKG_VERSION").to_owned()));
        metrics
    }

    /// Creates the metrics of a consumer. `group` is the name of the group of its fetch metrics.
    pub fn of_consumer(client_id: &str, start_ms: i64, group: &str, records: u64) -> Metrics {
        let mut metrics = Metrics::of_client(client_id, start_ms);
        metrics.add(group, "records-consumed-total", &[("client-id", client_id)], Value::Measured(records as f64));
        metrics
    }

    /// Adds a metric. The tags must be in alphabetical order.
    pub fn add(&mut self, group: &str, name: &str, tags: &[(&str, &str)], value: Value) {
        let tags: Vec<_> = tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
        self.values.insert(format!("{group}:{name}:{{{}}}", tags.join(", ")), value);
    }

    /// Formats the table. It starts with an empty line, and the last line has no line break.
    pub fn table(&self) -> String {
        let width = self.values.keys().map(|name| name.chars().count()).max().unwrap_or(0);
        let row = |(name, value): (&String, &Value)| match value {
            Value::Measured(number) => format!("\n{name:width$} : {number:.3}"),
            Value::Text(text) => format!("\n{name:width$} : {text}"),
        };
        let rows: String = self.values.iter().map(row).collect();
        format!("\n{:width$}   Value{rows}", "Metric Name")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_kafkas_format() {
        let mut metrics = Metrics::of_client("me", 7);
        metrics.add("producer-metrics", "record-send-total", &[("client-id", "me")], Value::Measured(20.0));
        let tags = [("client-id", "me"), ("topic", "t")];
        metrics.add("producer-topic-metrics", "record-send-total", &tags, Value::Measured(20.0));
        let version = env!("CARGO_PKG_VERSION");
        let expected = format!(
            "
Metric Name                                                        Value
app-info:start-time-ms:{{client-id=me}}                            : 7
app-info:version:{{client-id=me}}                                  : {version}
producer-metrics:record-send-total:{{client-id=me}}                : 20.000
producer-topic-metrics:record-send-total:{{client-id=me, topic=t}} : 20.000"
        );
        assert_eq!(metrics.table(), expected);
    }
}
