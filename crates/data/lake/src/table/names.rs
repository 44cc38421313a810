//! The names of a table's files. Each name contains the version of the commit for which it was written.

pub const DATA: &str = "data";
pub const METADATA: &str = "metadata";
/// A separate folder keeps the listing of metadata files short.
pub const MANIFESTS: &str = "metadata/manifests";
/// Iceberg's removal of orphan files skips names with a leading underscore.
const CLAIM: &str = "_external-catalog";

/// Creates the names for one writer of a table.
pub struct Names {
    location: String,
    /// Distinguishes this table from the dropped tables of its folder.
    table: String,
    /// A random number that distinguishes this writer from all others.
    writer: u64,
    /// The version of the last metadata file, which can belong to a dropped table; 0 in a new folder.
    version: u64,
    files: u64,
}

impl Names {
    pub fn new(location: String, writer: u64, version: u64) -> Names {
        Names { location, table: String::new(), writer, version, files: 0 }
    }

    pub(super) fn of_table(self, table_uuid: &str) -> Names {
        Names { table: table_tag(table_uuid), ..self }
    }

    pub fn location(&self) -> &str {
        &self.location
    }

    pub fn version(&self) -> u64 {
        self.version
    }

    pub fn next_version(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    /// Returns an id that a double can hold, because some JSON parsers have no other numbers.
    pub fn snapshot_id(&self, sequence_number: i64) -> i64 {
        (self.writer >> 12).cast_signed() + sequence_number
    }

    pub fn data_file(&mut self) -> String {
        self.next(DATA, "parquet")
    }

    pub fn delete_file(&mut self) -> String {
        self.next(DATA, "deletes.parquet")
    }

    pub fn manifest(&mut self) -> String {
        self.next(MANIFESTS, "manifest.avro")
    }

    pub fn manifest_list(&mut self) -> String {
        self.next(MANIFESTS, "list.avro")
    }

    fn next(&mut self, folder: &str, extension: &str) -> String {
        self.files += 1;
        let Names { location, table, writer, version, files } = &*self;
        format!("{location}/{folder}/{:010}-{writer:016x}-{files}-t{table}.{extension}", version + 1)
    }

    /// Whether a file was written for the last commit or an earlier commit.
    /// False for names that the lake does not create.
    pub fn is_older(&self, path: &str) -> bool {
        written_for(path).is_some_and(|version| version <= self.version)
    }
}

/// Returns the version for which a data file, a manifest or a temporary file was written.
pub fn written_for(path: &str) -> Option<u64> {
    let name = path.rsplit('/').next().unwrap_or(path);
    let numbered =
        name.split_once('-').filter(|(version, _)| version.len() >= 10).and_then(|(version, _)| version.parse().ok());
    let staged = || version_of(name.split_once('#')?.0);
    numbered.or_else(staged)
}

/// Takes the last digits, because the first digits of a UUID can be a time.
fn table_tag(table_uuid: &str) -> String {
    table_uuid.to_lowercase().chars().rev().filter(char::is_ascii_hexdigit).take(8).collect()
}

pub fn is_of_other_table(path: &str, table_uuid: &str) -> bool {
    tag_of(path).is_some_and(|tag| tag != table_tag(table_uuid))
}

/// `None` for the files of other programs, and of older versions of the lake.
fn tag_of(path: &str) -> Option<&str> {
    written_for(path)?;
    let (stem, _) = path.rsplit('/').next()?.split_once('.')?;
    stem.split('-').nth(3)?.strip_prefix('t')
}

/// Whether a file with one of the lake's names can have values of rows.
pub fn can_have_values(path: &str) -> bool {
    !path.ends_with(".list.avro")
}

/// Whether neither the lake nor an external catalog gives a file this name.
pub fn is_foreign(path: &str) -> bool {
    written_for(path).is_none() && !is_metadata(path)
}

/// Whether a file is a claim or a metadata file of any catalog, finished or not.
pub fn is_metadata(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.starts_with(CLAIM) || name.contains(".metadata.json")
}

/// Returns the file that reserves a folder for a table of an external catalog.
pub fn claim(location: &str) -> String {
    format!("{location}/{METADATA}/{CLAIM}")
}

/// Returns the folder in which each drop of a table leaves a file, whose name is the version of its tombstone.
pub fn drop_notes(lake: &str, location: &str) -> String {
    format!("{lake}/dropped{}", location.strip_prefix(lake).unwrap_or(location))
}

pub fn metadata_file(location: &str, version: u64) -> String {
    format!("{location}/{METADATA}/v{version}.metadata.json")
}

/// Returns the file with which engines find the newest version without a catalog.
pub fn version_hint(location: &str) -> String {
    format!("{location}/{METADATA}/version-hint.text")
}

/// Returns the version of a metadata file.
pub fn version_of(path: &str) -> Option<u64> {
    path.rsplit('/').next()?.strip_prefix('v')?.strip_suffix(".metadata.json")?.parse().ok()
}
