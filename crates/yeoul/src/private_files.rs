//! Files with passwords and keys, which only their owner can read.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

/// Creates a file and its folder. Fails if the file exists.
pub fn create(path: &Path, content: &[u8]) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        create_folder(folder)?;
    }

    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content)?;
    file.sync_all()
}

/// Creates a folder and its parents, unless they exist.
pub fn create_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Returns a line of a properties file, with its line break.
pub fn property_line((key, value): (&str, &str)) -> String {
    format!("{}={}\n", escape(key, br"\=:#! "), escaped(value))
}

/// Escapes a value of a properties file, which Java reads as ISO 8859-1.
pub fn escaped(value: &str) -> String {
    escape(value, br"\")
}

fn escape(text: &str, special: &[u8]) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ b' '..=b'~') if !special.contains(&byte) => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(escape).collect()
}
