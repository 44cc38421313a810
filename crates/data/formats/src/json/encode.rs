//! Turns the times and decimals that readers print back into the forms of Connect's converter.

use columns::Logical;
use columns::json::{Document, Kind};
use data_encoding::BASE64;

use super::{Id, JsonSchema, ROOT};
use crate::avro::{decimal, time_count};

impl JsonSchema {
    /// Keeps all other text. It fails for a value beyond the limits of the readers.
    pub(super) fn with_connect_forms(&self, text: &str) -> Result<String, &'static str> {
        let mut tokens = Vec::new();
        let mut forms = Vec::new();
        let json = Document::parse_value(text.as_bytes(), &mut tokens)?;
        self.find_forms(&self.alternatives([ROOT]), &json, 0, &mut forms);

        let mut out = String::new();
        let mut copied = 0;
        for (at, form) in forms {
            let token = json.token(at);
            out.push_str(&text[copied..token.start]);
            out.push_str(&form);
            copied = token.end;
        }
        out.push_str(&text[copied..]);
        Ok(out)
    }

    fn find_forms(&self, ids: &[Id], json: &Document, at: usize, forms: &mut Vec<(usize, String)>) {
        match json.token(at).kind {
            Kind::Object => {
                for at in json.members(at) {
                    self.find_forms(&self.member(ids, &json.text(at - 1)), json, at, forms);
                }
            }
            Kind::Array => {
                let items = self.items(ids);
                for at in json.elements(at) {
                    self.find_forms(&items, json, at, forms);
                }
            }
            _ => forms.extend(self.form(ids, &json.text(at)).map(|form| (at, form))),
        }
    }

    fn form(&self, ids: &[Id], text: &str) -> Option<String> {
        match self.connect_type(ids)?.logical()? {
            Logical::VariableDecimal => {
                let (unscaled, scale) = decimal(text, None, usize::MAX)?;
                Some(format!(r#"{{"scale":{scale},"value":"{}"}}"#, BASE64.encode(&unscaled)))
            }
            time => Some(time_count(time, text)?.to_string()),
        }
    }
}
