//! Partitions by the day or hour of `_timestamp`, in UTC: <https://iceberg.apache.org/spec/#partitioning>.

use serde::{Deserialize, Serialize};

use super::schema::id;

const HOUR_US: i64 = 3_600_000_000;

/// The time that a partition spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Period {
    Day,
    Hour,
}

impl Period {
    pub fn of_transform(transform: &str) -> Option<Period> {
        [Period::Day, Period::Hour].into_iter().find(|period| period.transform() == transform)
    }

    fn transform(self) -> &'static str {
        if self == Period::Day { "day" } else { "hour" }
    }

    /// No column can have this name.
    fn field_name(self) -> String {
        format!("_timestamp_{}", self.transform())
    }

    /// Returns the partition of a `_timestamp` in microseconds since 1970.
    pub fn partition(self, timestamp_us: Option<i64>) -> Partition {
        let length_us = if self == Period::Day { 24 * HOUR_US } else { HOUR_US };
        // Timestamps end with the year 9999, which is hour 70 million.
        Partition { period: Some(self), number: timestamp_us.map(|it| it.div_euclid(length_us) as i32) }
    }
}

/// The partition of all rows of a file. The default stands for a file that can have any rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub period: Option<Period>,
    /// The periods since 1970. `None` for rows without a timestamp.
    pub number: Option<i32>,
}

/// A way to partition files. Other programs can add specs that the lake never writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Spec {
    pub spec_id: i32,
    pub fields: Vec<SpecField>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct SpecField {
    pub name: String,
    transform: String,
    source_id: i32,
    pub field_id: i32,
}

impl Spec {
    /// `None` unless the only field is a period of `_timestamp`, with the name that the lake gives it.
    pub fn period(&self) -> Option<Period> {
        match &self.fields[..] {
            [field] if field.source_id == id::TIMESTAMP => {
                Period::of_transform(&field.transform).filter(|it| field.name == it.field_name())
            }
            _ => None,
        }
    }
}

/// The fields of a table's metadata that describe its partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Specs {
    pub partition_specs: Vec<Spec>,
    pub default_spec_id: i32,
    pub last_partition_id: i32,
}

impl Default for Specs {
    fn default() -> Specs {
        // Iceberg gives partition fields the ids from 1000.
        Specs { partition_specs: vec![Spec::default()], default_spec_id: 0, last_partition_id: 999 }
    }
}

impl Specs {
    /// Returns the spec of a period, or the spec without fields. A new spec gets the id that a catalog would assign.
    pub fn find_or_add(&mut self, period: Option<Period>) -> Spec {
        let fits = |spec: &&Spec| spec.period() == period && (period.is_some() || spec.fields.is_empty());
        if let Some(spec) = self.partition_specs.iter().find(fits) {
            return spec.clone();
        }

        let spec_id = self.partition_specs.iter().map(|spec| spec.spec_id.saturating_add(1)).max().unwrap_or(0);
        let mut spec = Spec { spec_id, fields: Vec::new() };
        if let Some(period) = period {
            self.last_partition_id = self.last_partition_id.saturating_add(1);
            spec.fields.push(SpecField {
                name: period.field_name(),
                transform: period.transform().to_owned(),
                source_id: id::TIMESTAMP,
                field_id: self.last_partition_id,
            });
        }
        self.partition_specs.push(spec.clone());
        spec
    }
}
