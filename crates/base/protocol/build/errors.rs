//! Generates methods that visit the error codes of a message.

use crate::field;
use crate::schema::{Field, Kind, Message, StructDef, Type};

/// Generates the method that visits all error codes in a struct of a response. Empty if there are none.
pub fn visitor(message: &Message, def: &StructDef) -> String {
    if message.kind != Kind::Response {
        return String::new();
    }
    let statements: String = def.fields.iter().map(|field| statement(message, field)).collect();
    if statements.is_empty() {
        return String::new();
    }
    format!("fn visit_errors(&self, visit: &mut impl FnMut(i16)) {{\n{statements}}}\n")
}

fn statement(message: &Message, field: &Field) -> String {
    let name = field::identifier(&field.name);
    match &field.ty {
        Type::I16 if name == "error_code" => format!("visit(self.{name});\n"),
        Type::Struct(inner) if has_errors(message, inner) => {
            if field::is_option(field) {
                format!("if let Some(part) = &self.{name} {{ part.visit_errors(visit); }}\n")
            } else {
                format!("self.{name}.visit_errors(visit);\n")
            }
        }
        Type::Array(element) => match &**element {
            Type::Struct(inner) if has_errors(message, inner) => {
                let parts = if field::is_option(field) { ".iter().flatten()" } else { ".iter()" };
                format!("for part in self.{name}{parts} {{ part.visit_errors(visit); }}\n")
            }
            _ => String::new(),
        },
        _ => String::new(),
    }
}

/// Whether a struct contains an error code. Visits each struct once, because structs may be recursive.
fn has_errors(message: &Message, name: &str) -> bool {
    let mut found = vec![name];
    let mut index = 0;
    while let Some(name) = found.get(index).copied() {
        index += 1;
        let Some(def) = message.structs.iter().find(|def| def.name == name) else { continue };
        for field in &def.fields {
            match inner(&field.ty) {
                Type::I16 if field.name == "error_code" => return true,
                Type::Struct(part) if !found.contains(&part.as_str()) => found.push(part),
                _ => {}
            }
        }
    }
    false
}

fn inner(ty: &Type) -> &Type {
    match ty {
        Type::Array(element) => inner(element),
        _ => ty,
    }
}
