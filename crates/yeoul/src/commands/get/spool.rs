//! Holds an output back until it is complete, so that a failure prints nothing.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek, Write};

use sql::scratch::explain;

use crate::commands::current_values::temporary_file;

/// Further lines go to a temporary file.
const MEMORY_BYTES: usize = 8 << 20;

/// Lines of text, in their order.
#[derive(Default)]
pub(super) struct Spool {
    older: Older,
    newest: Vec<u8>,
}

/// The place of the lines that have left the memory.
#[derive(Default)]
enum Older {
    #[default]
    None,
    File(File),
    /// The command cannot create a file, so all lines stay in memory.
    Unavailable,
}

impl Spool {
    /// The line must have no line break.
    pub(super) fn push(&mut self, line: &str) -> io::Result<()> {
        self.newest.extend_from_slice(line.as_bytes());
        self.newest.push(b'\n');
        if self.newest.len() < MEMORY_BYTES {
            return Ok(());
        }

        if matches!(self.older, Older::None) {
            self.older = temporary_file().map_or(Older::Unavailable, Older::File);
        }
        if let Older::File(file) = &mut self.older {
            file.write_all(&self.newest).map_err(explain)?;
            self.newest.clear();
        }
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self.older, Older::None) && self.newest.is_empty()
    }

    pub(super) fn into_lines(self) -> io::Result<impl Iterator<Item = io::Result<String>>> {
        let older: Box<dyn Read> = match self.older {
            Older::File(mut file) => {
                file.rewind()?;
                Box::new(file)
            }
            Older::None | Older::Unavailable => Box::new(io::empty()),
        };
        Ok(BufReader::new(older.chain(Cursor::new(self.newest))).lines())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_the_file_and_of_the_memory_keep_their_order() {
        let lines = ["a".to_owned(), "여".repeat(MEMORY_BYTES / 3), String::new(), "z".to_owned()];
        let mut spool = Spool::default();
        for line in &lines {
            spool.push(line).unwrap();
        }

        assert!(matches!(spool.older, Older::File(_)));
        assert!(spool.into_lines().unwrap().map(Result::unwrap).eq(lines));
    }
}
