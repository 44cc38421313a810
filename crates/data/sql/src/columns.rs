//! The columns for the fields of a topic's values (pure).

use std::collections::{HashMap, HashSet};

use super::json_type::{FIELDS_MAX, Fields, JsonType, NAME_BYTES_MAX};

/// The names of the record's own parts, in the files and in the view.
const RESERVED: [&str; 9] =
    ["_partition", "_offset", "_timestamp", "_key", "_key:base64", "_headers", "_value", "_value:base64", "_rest"];
/// The maximum number of fields and lists inside all columns. A column that exceeds it gets the type JSON.
const NESTED_MAX: usize = 1000;

/// The columns of the values, in the order of their first appearance.
#[derive(Clone, Debug, Default)]
pub struct Columns {
    /// The names and types of the columns.
    columns: Fields,
    /// The column of each field.
    indexes: HashMap<String, usize>,
    /// The columns that have the name of their field.
    unchanged: Fields,
    /// The names of the columns in lower case.
    taken: HashSet<String>,
    /// The sum of [`JsonType::nested`].
    nested: usize,
}

impl Columns {
    /// Returns the name and the type of each column.
    pub fn list(&self) -> &[(String, JsonType)] {
        &self.columns.list
    }

    /// Returns whether the text is a JSON object that DuckDB can read into these columns without a change.
    pub fn accept(&self, text: &str) -> bool {
        self.unchanged.accept(text)
    }

    /// Adds or widens the column of a field, and returns its name. Returns `None` if the field gets no column.
    pub fn widen(&mut self, field: &str, value: &str) -> Option<&str> {
        let index = self.indexes.get(field).copied().or_else(|| self.add(field))?;
        let (name, known) = &mut self.columns.list[index];
        self.nested -= known.nested();
        known.widen(value);
        if self.nested + known.nested() > NESTED_MAX {
            *known = JsonType::Json;
        }
        self.nested += known.nested();
        if let Some(index) = self.unchanged.index(field).filter(|index| self.unchanged.list[*index].1 != *known) {
            self.unchanged.list[index].1 = known.clone();
        }
        Some(name)
    }

    fn add(&mut self, field: &str) -> Option<usize> {
        if self.list().len() == FIELDS_MAX || field.len() > NAME_BYTES_MAX {
            return None;
        }
        let name = self.free_name(field)?;
        if name == field {
            self.unchanged.add(name.clone());
        }
        self.taken.insert(name.to_ascii_lowercase());
        let index = self.columns.add(name);
        self.indexes.insert(field.to_owned(), index);
        Some(index)
    }

    /// Returns the field's name, with the suffix `_1`, `_2` and so on if it is taken. DuckDB ignores case.
    fn free_name(&self, field: &str) -> Option<String> {
        let base = field.replace(char::is_control, "_");
        let is_free = |name: &String| {
            let name = name.to_ascii_lowercase();
            !name.is_empty() && !RESERVED.contains(&name.as_str()) && !self.taken.contains(&name)
        };
        std::iter::once(base.clone()).chain((1..).map(|number| format!("{base}_{number}"))).find(is_free)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_whose_name_is_taken_gets_a_suffix() {
        let mut columns = Columns::default();
        let fields = ["id", "ID", "ID_1", "_Offset", "", "a\nb", "ID"];
        let names = fields.map(|field| columns.widen(field, "1").unwrap().to_owned());
        assert_eq!(names, ["id", "ID_1", "ID_1_1", "_Offset_1", "_1", "a_b", "ID_1"]);
        assert!(columns.accept(r#"{"id":2}"#));
        assert!(!columns.accept(r#"{"ID_1":2}"#), "DuckDB would read it into the column of `ID`");
    }

    #[test]
    fn columns_and_their_nested_fields_are_limited() {
        let mut columns = Columns::default();
        for number in 0..FIELDS_MAX {
            columns.widen(&number.to_string(), r#"{"a":1,"b":2,"c":3,"d":4}"#).unwrap();
        }
        assert_eq!(columns.widen("another", "1"), None);
        let structs = columns.list().iter().filter(|(_, known)| *known != JsonType::Json);
        assert_eq!(structs.count(), NESTED_MAX / 4);
    }
}
