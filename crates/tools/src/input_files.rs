//! Reads the text files that a command line names.

use std::io::{self, BufRead};
use std::path::Path;

use clap::Args;
use config::file::{self, Encoding, FILE_BYTES_MAX, LIST_BYTES_MAX};

use crate::scripts::is_called_as_script;
use crate::terminal::failure::Failure;

/// The flag of each command that reads a text file.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct EncodingFlag {
    /// Encoding of an input without a byte order mark, such as cp949; not for properties files
    #[arg(long, value_name = "NAME", default_value = "utf-8")]
    pub encoding: Encoding,
}

impl EncodingFlag {
    /// Opens a file, or standard input for `-`.
    pub fn open(self, path: &Path, bytes_max: u64) -> io::Result<impl BufRead + use<>> {
        file::open(path, self.encoding, bytes_max)
    }

    /// Returns the text of a file, or of standard input for `-`.
    pub fn read(self, path: &Path) -> Result<String, Failure> {
        self.read_up_to(path, FILE_BYTES_MAX)
    }

    pub(crate) fn read_up_to(self, path: &Path, bytes_max: u64) -> Result<String, Failure> {
        let failure = |error| Failure::Failed(format!("Unable to read file {}: {error}", path.display()));
        self.open(path, bytes_max).and_then(io::read_to_string).map_err(failure)
    }

    /// Parses a list of topics or partitions. An error names the file. Kafka's scripts keep their messages.
    pub fn parse<T>(self, path: &Path, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<T, Failure> {
        let place = if is_called_as_script() { String::new() } else { format!(" (in {})", path.display()) };
        parse(&self.read_up_to(path, LIST_BYTES_MAX)?).map_err(|reason| Failure::Failed(reason + &place))
    }
}
