//! Links a schema with its imports. An import is built in or a reference, never a file or a URL.

use std::collections::{BTreeMap, BTreeSet};

use data_encoding::BASE64;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor};
use protox::file::File;
use registry::{LEVELS_MAX, SCHEMA_BYTES_MAX};

use super::limits::{self, Limits, NO_EDITIONS, ascii, check_extension_numbers, check_linked_options, check_text};
use super::names;

/// Confluent's name for the file of a schema.
const ROOT: &str = "default";
const META: &str = "confluent/meta.proto";
/// The library follows each path through the public imports, and their number can double with each file.
const PUBLIC_PATHS_MAX: usize = 100_000;

/// Returns `None` for `.proto` text, whose punctuation is no base64.
pub fn descriptor_bytes(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(text.trim().as_bytes()).ok()
}

/// With `drops_options`, custom options need no definition, as in Confluent's registry.
pub fn compile(text: &str, references: &[(String, String)], drops_options: bool) -> Result<FileDescriptor, String> {
    let mut texts = references.iter().map(|(_, text)| text.as_str()).chain([text]);
    // Other texts declare no extension, and those of the built-in files have distinct numbers.
    if texts.any(|text| text.contains("extend") || descriptor_bytes(text).is_some()) {
        check_extension_numbers(link(text, references, drops_options, Pass::Names)?.parent_pool())?;
    }
    let file = link(text, references, drops_options, Pass::Complete)?;
    check_linked_options(file.parent_pool())?;
    Ok(file)
}

/// How much of each file the library gets.
#[derive(Clone, Copy, PartialEq)]
enum Pass {
    /// No options to interpret, because that is safe only after a check of the resolved extensions.
    Names,
    Complete,
}

fn link(
    text: &str,
    references: &[(String, String)],
    drops_options: bool,
    pass: Pass,
) -> Result<FileDescriptor, String> {
    let new_linker = |needs_suffixes| Linker {
        references: references.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect(),
        pool: DescriptorPool::new(),
        limits: Limits::new(drops_options),
        pass,
        open: Vec::new(),
        public_paths: 0,
        needs_suffixes,
    };

    let mut linker = new_linker(false);
    match linker.add_text(ROOT, text) {
        // After an error, the library's pool has wrong extensions.
        Err(_) if linker.needs_suffixes => new_linker(true).add_text(ROOT, text),
        result => result,
    }
}

fn built_in(name: &str) -> Option<String> {
    let (folder, _) = name.rsplit_once('/')?;
    let mut files = include_str!("built_in.txt").lines().filter_map(|line| line.split_once(' '));
    let (_, body) = files.find(|(file, _)| *file == name)?;
    Some(format!("syntax = \"proto3\"; package {}; {body}", folder.replace('/', ".")))
}

fn standard(name: &str) -> Option<FileDescriptorProto> {
    Some(DescriptorPool::global().get_file_by_name(name)?.file_descriptor_proto().clone())
}

/// The debug form of the libraries' errors has the file and the line.
fn located(error: impl std::fmt::Debug) -> String {
    let text: String = format!("{error:?}").chars().take(1000).collect();
    if text.ends_with("found 'edition'") {
        return NO_EDITIONS.to_owned();
    }

    match text.strip_prefix("default:") {
        Some(rest) => rest.strip_prefix(' ').map_or_else(|| format!("line {rest}"), str::to_owned),
        None => text,
    }
}

fn parse(name: &str, text: &str) -> Result<FileDescriptorProto, String> {
    check_text(text)?;
    let error = match File::from_source(name, &ascii(text)) {
        Ok(file) => return Ok(file.into()),
        Err(error) => error,
    };

    let escaped = names::escaped(text);
    if escaped == text {
        return Err(located(error));
    }

    let file = File::from_source(name, &ascii(&escaped)).map_err(|it| names::unescaped(&located(it)))?;
    let file = FileDescriptorProto { source_code_info: None, ..file.into() };
    let bytes = names::edited(&file.encode_to_vec(), names::unescape)?;
    FileDescriptorProto::decode(&*bytes).map_err(located)
}

fn unknown_import(name: &str) -> String {
    format!("the import \"{name}\" is unknown. Register that file, and add a reference with this name")
}

struct Linker<'a> {
    references: BTreeMap<&'a str, &'a str>,
    pool: DescriptorPool,
    limits: Limits,
    pass: Pass,
    /// The files that wait for their imports.
    open: Vec<String>,
    public_paths: usize,
    /// Whether the library has rejected a file, perhaps for similar [`names`].
    needs_suffixes: bool,
}

impl Linker<'_> {
    fn import(&mut self, name: &str) -> Result<FileDescriptor, String> {
        if let Some(file) = self.pool.get_file_by_name(name) {
            return Ok(file);
        }
        if self.open.len() > LEVELS_MAX || self.open.iter().any(|open| open == name) {
            return Err(format!("the import \"{name}\" is in a cycle, or more than {LEVELS_MAX} imports deep"));
        }

        match (standard(name), built_in(name).as_deref().or(self.references.get(name).copied())) {
            (Some(file), _) => self.add(name, file, None),
            (_, Some(text)) => self.add_text(name, text),
            _ => Err(unknown_import(name)),
        }
    }

    fn add_text(&mut self, name: &str, text: &str) -> Result<FileDescriptor, String> {
        if text.trim().is_empty() || text.len() > SCHEMA_BYTES_MAX {
            return Err("the schema is empty, or has more than 1 MiB as text".to_owned());
        }

        let bytes = descriptor_bytes(text);
        let mut file = match bytes.as_deref().map(FileDescriptorProto::decode) {
            Some(file) => file.map_err(|_| "the schema is neither .proto text nor a descriptor in base64")?,
            None => parse(name, text)?,
        };

        // Some clients register descriptor.proto itself. The library works only with its own version.
        if file.package() == "google.protobuf"
            && file.message_type.iter().any(|message| message.name() == "FileDescriptorSet")
            && let Some(own) = standard("google/protobuf/descriptor.proto")
        {
            return self.add(name, own, None);
        }

        self.limits.check(&mut file)?;
        // Confluent's converter for Connect omits this import.
        if self.limits.uses_meta && !file.dependency.iter().any(|import| import == META) {
            file.dependency.push(META.to_owned());
        }

        let dropped = if bytes.is_none() { self.drop_unknown_imports(&mut file) } else { None };
        self.add(name, file, bytes).map_err(|why| match dropped {
            Some(import) => format!("{why}, and {}", unknown_import(&import)),
            None => why,
        })
    }

    /// Confluent's registry ignores an import without a reference, such as `validate/validate.proto`.
    /// Returns the first of them.
    fn drop_unknown_imports(&self, file: &mut FileDescriptorProto) -> Option<String> {
        let is_unknown = |name: &str| {
            name.ends_with(".proto")
                && !self.references.contains_key(name)
                && built_in(name).is_none()
                && DescriptorPool::global().get_file_by_name(name).is_none()
        };
        let first = file.dependency.iter().find(|name| is_unknown(name))?.clone();

        let public = BTreeSet::from_iter(std::mem::take(&mut file.public_dependency));
        let imports = std::mem::take(&mut file.dependency).into_iter().zip(0_i32..);
        for (name, index) in imports.filter(|(name, _)| !is_unknown(name)) {
            if public.contains(&index) {
                file.public_dependency.push(file.dependency.len() as i32);
            }
            file.dependency.push(name);
        }
        file.weak_dependency.clear();
        Some(first)
    }

    /// Only the `bytes` of a descriptor have its custom options.
    fn add(&mut self, name: &str, file: FileDescriptorProto, bytes: Option<Vec<u8>>) -> Result<FileDescriptor, String> {
        self.open.push(name.to_owned());
        let mut visible = file.dependency.iter().map(|import| self.import(import)).collect::<Result<Vec<_>, _>>()?;
        self.open.pop();

        while let Some(import) = visible.pop() {
            visible.extend(import.public_dependencies());
            self.public_paths += 1 + import.dependencies().len() + import.public_dependencies().len();
            if self.public_paths > PUBLIC_PATHS_MAX {
                return Err("the files of the schema import each other in too many ways".to_owned());
            }
        }

        let named = |file| FileDescriptorProto { name: Some(name.to_owned()), source_code_info: None, ..file };
        // An appended field replaces the earlier one.
        let renamed = |bytes| [bytes, named(FileDescriptorProto::default()).encode_to_vec()].concat();
        let mut bytes = match bytes {
            Some(bytes) => names::edited(&renamed(bytes), limits::drop_positions)?,
            None => named(file).encode_to_vec(),
        };

        if self.pass == Pass::Names {
            bytes = names::edited(&bytes, limits::drop_uninterpreted_options)?;
        }
        if self.needs_suffixes {
            bytes = names::edited(&bytes, names::add_suffixes)?;
        }

        let added = self.pool.decode_file_descriptor_proto(&*bytes);
        self.needs_suffixes |= added.is_err();
        added.map_err(located)?;
        self.import(name)
    }
}
