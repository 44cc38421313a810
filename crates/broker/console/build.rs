//! Turns the gettext file `ko.po` into a list of English and Korean sentences in `OUT_DIR`, for the module `texts`.

use std::path::{Path, PathBuf};
use std::{env, fs};

fn main() {
    let path = Path::new("ko.po");
    println!("cargo::rerun-if-changed={}", path.display());
    let catalog = polib::po_file::parse(path).unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()));

    let mut entries = Vec::new();
    for message in catalog.messages() {
        // As in gettext, an unfinished entry counts as missing.
        if !message.is_translated() || message.is_fuzzy() {
            continue;
        }

        let english = message.msgid();
        let korean = message.msgstr().unwrap_or_else(|_| panic!("{english:?} must have no plural forms"));
        entries.push((english, korean));
    }

    // `Debug` writes strings as Rust literals.
    let code = format!("&{entries:?}");
    let folder = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR"));
    fs::write(folder.join("korean.rs"), code).expect("OUT_DIR is writable");
}
