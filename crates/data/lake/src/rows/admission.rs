//! Finds the earlier values of a newly declared field that had exceeded the limits for names.
//! Only `_rest` has these values.

use std::collections::HashSet;

use bytes::Bytes;
use columns::json::Document;
use parquet::errors::Result;
use parquet::file::reader::{FileReader, SerializedFileReader};

use super::evolution::Columns;
use super::rewrite::{Source, malformed};

/// A scan of all files. It must end before the declarations apply.
pub struct Admission {
    /// The profile has all values of these fields. In `_rest`, they lack the types of their Connect schema.
    known: HashSet<String>,
}

impl Admission {
    /// Returns `None` if the declarations need no scan.
    pub fn begin(columns: &mut Columns, declarations: &str) -> Option<Admission> {
        if columns.declarations == declarations || !columns.admit(declarations) {
            return None;
        }
        Some(Admission { known: columns.profile.names().map(str::to_owned).collect() })
    }

    /// Adds the declared fields in a file to the profile.
    pub fn scan(&self, columns: &mut Columns, file: Bytes) -> Result<()> {
        let reader = SerializedFileReader::new(file)?;
        for index in 0..reader.num_row_groups() {
            for rest in Source::new(reader.get_row_group(index)?)?.rest()?.into_iter().flatten() {
                self.observe(columns, &rest).map_err(|_| malformed())?;
            }
        }

        columns.in_rest.extend(columns.profile.names().skip(self.known.len()).map(str::to_owned));
        Ok(())
    }

    fn observe(&self, columns: &mut Columns, rest: &str) -> Result<(), &'static str> {
        let mut tokens = Vec::new();
        let rest = Document::parse(rest.as_bytes(), &mut tokens)?;
        let omitted: Vec<usize> = rest.members(0).filter(|it| !self.known.contains(&*rest.text(it - 1))).collect();
        if let Some(omitted) = rest.excerpt(&omitted) {
            columns.profile.observe(&Document::parse(omitted.as_bytes(), &mut tokens)?, &mut |_, _| {});
        }
        Ok(())
    }
}
