//! The columns of a table, in the JSON form of Iceberg's metadata.

pub use columns::Primitive;
use serde::{Deserialize, Serialize};

/// The field ids of the columns that do not come from the value's fields. They are the same in all tables.
pub mod id {
    pub const PARTITION: i32 = 1;
    pub const OFFSET: i32 = 2;
    pub const TIMESTAMP: i32 = 3;
    pub const KEY: i32 = 4;
    pub const HEADERS: i32 = 5;
    pub const HEADER: i32 = 6;
    pub const HEADER_KEY: i32 = 7;
    pub const HEADER_VALUE: i32 = 8;
    pub const REST: i32 = 9;
    pub const VALUE: i32 = 10;
    pub const ERROR: i32 = 11;
    pub const KEY_BYTES: i32 = 12;
    pub const SCHEMA_ID: i32 = 13;
    pub const SCHEMA_NAME: i32 = 14;
    pub const SCHEMA_GUID: i32 = 15;
    /// `_value` while all values are UTF-8. Otherwise, it has the id [`VALUE`].
    pub const TEXT_VALUE: i32 = 16;
    /// The [columns of puts](columns::PUT_COLUMNS) have this id and the next three.
    pub const PUT: i32 = 17;
    /// The value's fields have higher ids.
    pub const RESERVED_MAX: i32 = 20;
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Type {
    Primitive(#[serde(with = "columns::type_name")] Primitive),
    Nested(Nested),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "kebab-case")]
pub enum Nested {
    Struct { fields: Vec<Field> },
    List { element_id: i32, element: Box<Type>, element_required: bool },
    Map { key_id: i32, key: Box<Type>, value_id: i32, value: Box<Type>, value_required: bool },
}

impl Type {
    pub fn structure(fields: Vec<Field>) -> Type {
        Type::Nested(Nested::Struct { fields })
    }

    pub fn list(element_id: i32, element: Type) -> Type {
        Type::Nested(Nested::List { element_id, element: Box::new(element), element_required: false })
    }

    /// Returns a map whose keys are strings.
    pub fn map(key_id: i32, value_id: i32, value: Type) -> Type {
        let key = Box::new(Type::Primitive(Primitive::String));
        Type::Nested(Nested::Map { key_id, key, value_id, value: Box::new(value), value_required: false })
    }
}

/// A named field. The lake writes only optional fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    pub id: i32,
    pub name: String,
    required: bool,
    #[serde(rename = "type")]
    pub kind: Type,
}

impl Field {
    pub fn new(id: i32, name: &str, kind: Type) -> Field {
        Field { id, name: name.to_owned(), required: false, kind }
    }

    pub fn primitive(id: i32, name: &str, kind: Primitive) -> Field {
        Field::new(id, name, Type::Primitive(kind))
    }

    /// Returns the column for the unchanged value.
    pub fn raw_value() -> Field {
        Field::primitive(id::VALUE, "_value", Primitive::Binary)
    }

    /// Returns the column for the unchanged value, if all values are UTF-8.
    pub fn text_value() -> Field {
        Field::primitive(id::TEXT_VALUE, "_value", Primitive::String)
    }

    /// Returns the column for the unchanged bytes of decoded keys. An erasure knows only their hash.
    pub fn key_bytes() -> Field {
        Field::primitive(id::KEY_BYTES, "_key_bytes", Primitive::Binary)
    }

    /// Whether the column holds a field of the value.
    pub fn is_from_value(&self) -> bool {
        self.id > id::RESERVED_MAX
    }
}

/// The columns of a table: the value's fields first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "struct")]
pub struct Schema {
    #[serde(rename = "schema-id")]
    pub id: i32,
    pub fields: Vec<Field>,
}

impl Schema {
    /// Returns the first schema of a topic's table.
    pub fn of_records() -> Schema {
        Schema::with([Field::primitive(id::REST, "_rest", Primitive::String)])
    }

    /// Returns the schema of an error table.
    pub fn of_errors() -> Schema {
        Schema::with([Field::raw_value(), Field::primitive(id::ERROR, "_error", Primitive::String)])
    }

    /// Renames the column with the Kafka partition, because Spark cannot read a column named `_partition`.
    pub fn with_partition_name(mut self, name: &str) -> Schema {
        for field in self.fields.iter_mut().filter(|field| field.id == id::PARTITION) {
            field.name = name.to_owned();
        }
        self
    }

    /// Returns these columns, followed by those that all tables have.
    pub fn with(first: impl IntoIterator<Item = Field>) -> Schema {
        let header = vec![
            Field::primitive(id::HEADER_KEY, "key", Primitive::String),
            Field::primitive(id::HEADER_VALUE, "value", Primitive::String),
        ];
        let fields = [
            Field::primitive(id::PARTITION, "_partition", Primitive::Int),
            Field::primitive(id::OFFSET, "_offset", Primitive::Long),
            Field::primitive(id::TIMESTAMP, "_timestamp", Primitive::Timestamptz),
            Field::primitive(id::KEY, "_key", Primitive::String),
            Field::new(id::HEADERS, "_headers", Type::list(id::HEADER, Type::structure(header))),
        ];
        Schema { id: 0, fields: first.into_iter().chain(fields).collect() }
    }

    /// Whether the table has the column `_value`.
    pub fn has_raw_value(&self) -> bool {
        self.has(id::VALUE) || self.has(id::TEXT_VALUE)
    }

    /// Whether the table has the top-level column with this id.
    pub fn has(&self, id: i32) -> bool {
        self.fields.iter().any(|field| field.id == id)
    }
}
