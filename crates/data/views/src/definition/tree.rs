//! The tree of a SELECT, as `json_serialize_sql` of DuckDB 2 returns it.
//!
//! The tree is not bound: it does not mark aggregates, and does not say whether a name is a column or an alias.

use serde_json::Value;

use super::Reason;

/// Returns the root of the only statement.
pub(super) fn parse(json: &str) -> Result<Value, Reason> {
    let mut parsed: Value = serde_json::from_str(json).map_err(|_| Reason::TooComplex)?;
    if let Some(root) = parsed.pointer_mut("/statements/0/node") {
        return Ok(root.take());
    }
    match Node(&parsed).text("error_type") {
        "parser" => Err(Reason::Syntax(Node(&parsed).text("error_message").to_owned())),
        _ => Err(Reason::NoSelect),
    }
}

/// A part of a tree. A part that does not exist has no fields.
#[derive(Clone, Copy)]
pub(super) struct Node<'a>(pub &'a Value);

impl<'a> Node<'a> {
    pub fn get(self, field: &str) -> Node<'a> {
        Node(&self.0[field])
    }

    /// Returns the empty text for a missing field.
    pub fn text(self, field: &str) -> &'a str {
        self.0[field].as_str().unwrap_or_default()
    }

    pub fn list(self, field: &str) -> Vec<Node<'a>> {
        self.0[field].as_array().into_iter().flatten().map(Node).collect()
    }

    /// Returns a list of names in lower case.
    pub fn texts(self, field: &str) -> Vec<String> {
        self.list(field).iter().filter_map(|item| item.0.as_str()).map(str::to_ascii_lowercase).collect()
    }

    /// Returns the names that a part of FROM gives to its table and its columns, in lower case.
    pub fn given_names(self) -> Vec<String> {
        let tables = ["alias", "table_name"].map(|field| self.text(field).to_ascii_lowercase());
        [&tables[..], &self.texts("column_name_alias")].concat()
    }

    /// Returns whether a field is present, and neither false nor empty.
    pub fn has(self, field: &str) -> bool {
        match &self.0[field] {
            Value::Null | Value::Bool(false) => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            _ => true,
        }
    }

    /// Returns this node and all nodes below it. It knows no field, so it misses none of a newer DuckDB.
    pub fn all(self) -> Vec<Node<'a>> {
        let mut found = Vec::new();
        let mut pending = vec![self.0];
        while let Some(value) = pending.pop() {
            match value {
                Value::Array(items) => pending.extend(items.iter().rev()),
                Value::Object(fields) => {
                    found.push(Node(value));
                    pending.extend(fields.values());
                }
                _ => {}
            }
        }
        found
    }

    /// Returns the name of the function, the operator or the window that this node calls, in lower case.
    pub fn function(self) -> Option<String> {
        self.has("function_name").then(|| self.text("function_name").to_ascii_lowercase())
    }

    /// Returns the parts of the column's name in lower case. `a.b.abs()` has the column `a.b` in place of a schema.
    pub fn column(self) -> Vec<String> {
        let mut parts = match self.text("class") {
            "FUNCTION" => ["catalog", "schema"].map(|field| self.text(field).to_ascii_lowercase()).into(),
            "COLUMN_REF" => self.texts("column_names"),
            _ => Vec::new(),
        };
        parts.retain(|part| !part.is_empty());
        parts
    }

    /// Returns the name in lower case, if this node is a name of one part.
    pub fn bare_name(self) -> Option<String> {
        let [name] = <[String; 1]>::try_from(self.column()).ok()?;
        (self.text("class") == "COLUMN_REF").then_some(name)
    }

    /// Returns the arguments of a call, without their names.
    pub fn arguments(self) -> Vec<Node<'a>> {
        self.list("arguments").into_iter().map(|argument| argument.get("expression")).collect()
    }

    /// Returns the text of a constant of this kind: `STRING`, `INTEGER` or `NUMERIC`.
    pub fn constant(self, kind: &str) -> Option<&'a str> {
        let literal = self.get("literal");
        (literal.text("kind") == kind).then(|| literal.text("text"))
    }

    pub fn calls_of_now(self) -> usize {
        self.all().into_iter().filter_map(Node::function).filter(|name| name == "now").count()
    }

    /// Returns whether two expressions differ only in their aliases, and in their positions in the text.
    pub fn is_same(self, other: Node) -> bool {
        match (self.0, other.0) {
            (Value::Object(own), Value::Object(others)) => {
                let fields = own.keys().chain(others.keys());
                let mut meaningful = fields.filter(|it| *it != "alias" && !it.starts_with("query_location"));
                meaningful.all(|it| self.get(it).is_same(other.get(it)))
            }
            (Value::Array(own), Value::Array(others)) => {
                own.len() == others.len() && own.iter().zip(others).all(|(a, b)| Node(a).is_same(Node(b)))
            }
            (own, other) => own == other,
        }
    }
}
