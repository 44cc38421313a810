//! The topic settings `yeoul.table.*` (pure).

use config::keys::topic::*;

use crate::iceberg::metadata::Maintenance;
use crate::iceberg::partition::Period;

pub const ENABLE: &str = YEOUL_TABLE_ENABLE.name;
const FORMAT: &str = YEOUL_TABLE_FORMAT.name;
const COLUMNS: &str = YEOUL_TABLE_COLUMNS.name;
const ENVELOPE: &str = YEOUL_TABLE_ENVELOPE.name;
const MODE: &str = YEOUL_TABLE_MODE.name;
const PARTITION_BY: &str = YEOUL_TABLE_PARTITION_BY.name;
const MAINTENANCE: &str = YEOUL_TABLE_MAINTENANCE.name;
const RETENTION: &str = YEOUL_TABLE_RETENTION_MS.name;

/// The setting in which a restored topic names its sources.
pub const ORIGINS: &str = YEOUL_RESTORE_ORIGINS.name;
/// All settings of a table.
pub const KEYS: [&str; 8] = [ENABLE, MODE, FORMAT, COLUMNS, ENVELOPE, RETENTION, PARTITION_BY, MAINTENANCE];
/// The other settings of a topic that its table depends on.
pub const TOPIC_KEYS: [&str; 3] = [CLEANUP_POLICY.name, DELETE_RETENTION_MS.name, YEOUL_PUT_ENABLE.name];

/// How the lake reads values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// The first records decide whether values that are not JSON objects are errors.
    #[default]
    Auto,
    Json,
    Raw,
}

/// Which rows a table has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// See [`Settings::wants_upsert`].
    #[default]
    Auto,
    Append,
    Upsert,
}

/// The settings of a topic's table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub is_enabled: bool,
    pub format: Format,
    /// A valid value of `yeoul.table.columns`.
    pub declarations: String,
    pub keeps_envelopes: bool,
    pub mode: Mode,
    pub is_debezium: bool,
    pub is_compacted: bool,
    pub has_puts: bool,
    pub tombstone_retention_ms: i64,
    /// `None` keeps all rows.
    pub retention_ms: Option<i64>,
    /// The partitions of new rows.
    pub period: Option<Period>,
    pub maintenance: Maintenance,
    /// The id that a restored topic had before its first restore.
    pub first_topic_id: Option<String>,
}

impl Settings {
    /// Changes a setting. The error names the valid values.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        if KEYS.contains(&key) {
            config::validate_topic_config(key, value)?;
        }

        let value = value.trim();
        match key {
            ENABLE => self.is_enabled = value.eq_ignore_ascii_case("true"),
            FORMAT if value == "json" => self.format = Format::Json,
            FORMAT if value == "raw" => self.format = Format::Raw,
            FORMAT => self.format = Format::Auto,
            COLUMNS => self.declarations = value.to_owned(),
            MODE if value == "append" => self.mode = Mode::Append,
            MODE if value == "upsert" => self.mode = Mode::Upsert,
            MODE => self.mode = Mode::Auto,
            ENVELOPE => {
                self.keeps_envelopes = value == "none";
                self.is_debezium = value == "debezium";
            }
            PARTITION_BY => self.period = value.strip_suffix("(_timestamp)").and_then(Period::of_transform),
            MAINTENANCE if value == "external" => self.maintenance = Maintenance::External,
            MAINTENANCE => self.maintenance = Maintenance::Lake,
            RETENTION => self.retention_ms = value.parse().ok().filter(|millis| *millis >= 0),
            _ => return Err(format!("`{key}` is not a setting of a table. The settings are {}", KEYS.join(", "))),
        }
        Ok(())
    }

    /// Whether the table should be an upsert table. `is_upsert` is `None` until it has rows.
    pub fn wants_upsert(&self, is_upsert: Option<bool>) -> bool {
        let needs_append =
            self.retention_ms.is_some() || self.period.is_some() || self.maintenance == Maintenance::External;
        match self.mode {
            Mode::Auto => !needs_append && is_upsert.unwrap_or(self.is_compacted),
            mode => mode == Mode::Upsert,
        }
    }

    /// Checks the combination of the settings. The broker cannot, because it does not know `--topic-config`.
    pub fn check(&self) -> Result<(), String> {
        if self.mode == Mode::Upsert {
            config::validate_upsert_table(self.period.is_some(), self.maintenance == Maintenance::External)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_table_of_a_compacted_topic_defaults_to_upsert() {
        let compacted = Settings { is_compacted: true, ..Settings::default() };
        assert_eq!([None, Some(false), Some(true)].map(|it| compacted.wants_upsert(it)), [true, false, true]);
        assert_eq!([None, Some(true)].map(|it| Settings::default().wants_upsert(it)), [false, true]);

        let of_append =
            [(MODE, "append"), (RETENTION, "1"), (PARTITION_BY, "day(_timestamp)"), (MAINTENANCE, "external")];
        for (key, value) in of_append {
            let mut settings = compacted.clone();
            settings.set(key, value).unwrap();
            assert!(!settings.wants_upsert(None), "{key}");
        }
    }

    #[test]
    fn declared_columns_need_a_known_type() {
        let mut settings = Settings::default();
        settings.set(COLUMNS, "a:b:long, c : date").unwrap();
        assert!(settings.set(COLUMNS, "a:long,b:float").is_err_and(|why| why.contains("b:float")));
        assert!(settings.set("format", "json").is_err_and(|why| why.contains(FORMAT)));
    }
}
