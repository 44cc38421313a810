//! Checks the layers of `server` and `storage`, which the tables in their `lib.rs` define.
//! The rules apply to unit tests too.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

const SERVER: Crate =
    Crate { name: "server", upper_entries: &["monitoring", "api", "lifecycle", "broker.rs", "lib.rs"] };
const STORAGE: Crate = Crate { name: "storage", upper_entries: &["lib.rs"] };
/// The folders of `server` that use `Broker`, from the lowest on.
const BROKER_FOLDERS: [&str; 3] = ["monitoring", "api", "lifecycle"];
/// The folders of `partitions/tier` in `server`, from the lowest on.
const TIER_FOLDERS: [&str; 3] = ["read", "start", "upload"];
/// The limit for the files of one folder, without its `mod.rs` and its subfolders.
const FILES_MAX: usize = 20;

/// A crate of `crates/broker` whose folders are layers.
struct Crate {
    name: &'static str,
    /// The entries of `src` above the numbered layers.
    upper_entries: &'static [&'static str],
}

impl Crate {
    fn path(&self, relative: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(self.name).join(relative)
    }

    /// Returns the numbered folders of the table in `lib.rs`, from the lowest on.
    fn layers(&self) -> Vec<String> {
        let text = read(&self.path("src/lib.rs"));
        let folder = |number: usize| text.split_once(&format!("\n//! | {number} |"))?.1.split('`').nth(1);
        (1..).map_while(folder).map(str::to_owned).collect()
    }

    /// Returns all files below a folder of `src`.
    fn sources_in(&self, folder: &str) -> Vec<Source> {
        let src = self.path("src");
        let source = |file: &PathBuf| Source::new(file.strip_prefix(&src).expect("the file is in src"), &read(file));
        files_below(&src.join(folder)).iter().map(source).collect()
    }

    /// Lists the files of a folder that use other names of the crate's root. Its re-exports count as such names.
    fn forbidden_uses(&self, folder: &str, allowed: &[String]) -> Vec<String> {
        let mut found = Vec::new();
        for source in self.sources_in(folder) {
            for root in source.used_roots().iter().filter(|root| !allowed.contains(root)) {
                found.push(format!("{}: {} uses crate::{root}", self.name, source.path.display()));
            }
        }
        found
    }

    /// Lists the files that add methods to a type of another layer.
    fn foreign_methods(&self) -> Vec<String> {
        let layers = self.layers();
        let sources = self.sources_in("");
        let mut owners: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for source in &sources {
            for name in source.names_after(&["struct", "enum"]) {
                owners.entry(name).or_default().insert(source.folder());
            }
        }
        let mut found = Vec::new();
        for source in &sources {
            for (name, folders) in source.extended_types().filter_map(|name| owners.get_key_value(name)) {
                let is_in_layer = folders.iter().any(|folder| layers.contains(folder));
                if is_in_layer && !folders.contains(&source.folder()) {
                    found.push(format!("{}: {} adds methods to {name}", self.name, source.path.display()));
                }
            }
        }
        found
    }
}

/// A source file as words, `::` and single signs, without comments and literals.
struct Source {
    /// Relative to `src`.
    path: PathBuf,
    tokens: Vec<String>,
}

impl Source {
    fn new(path: impl Into<PathBuf>, mut text: &str) -> Source {
        let mut tokens = Vec::new();
        while !text.is_empty() {
            let skipped = comment_bytes(text).or_else(|| literal_bytes(text));
            let (token, rest) = text.split_at(skipped.unwrap_or_else(|| token_bytes(text)));
            if skipped.is_none() {
                tokens.push(token.to_owned());
            }
            text = rest.trim_start();
        }
        Source { path: path.into(), tokens }
    }

    fn module(&self) -> Vec<String> {
        let path = self.path.with_extension("");
        let names = path.iter().map(|name| name.to_string_lossy().into_owned());
        names.filter(|name| name != "mod" && name != "lib").collect()
    }

    /// Returns the first part of the module's path. Empty for `lib.rs`.
    fn folder(&self) -> String {
        self.module().into_iter().next().unwrap_or_default()
    }

    fn contains(&self, tokens: &[&str]) -> bool {
        self.tokens.windows(tokens.len()).any(|window| window == tokens)
    }

    /// Returns the names in the crate's root through which the paths of this file lead. The root itself is `crate`.
    fn used_roots(&self) -> BTreeSet<String> {
        let root = |path: Vec<String>| path.into_iter().next().unwrap_or_else(|| "crate".to_owned());
        self.used_paths().into_iter().map(root).collect()
    }

    /// Returns the paths of this file that stay in the crate, each from the crate's root on.
    fn used_paths(&self) -> BTreeSet<Vec<String>> {
        let mut module = self.module();
        let mut paths = BTreeSet::new();
        // For each open brace, whether it belongs to an inline module.
        let mut braces = Vec::new();
        let mut rest = &self.tokens[..];
        loop {
            let names: Vec<&str> = rest.iter().take(3).map(String::as_str).collect();
            let mut length = 1;
            match names[..] {
                [] => return paths,
                ["pub", "(", "crate" | "super" | "in"] => {
                    length += rest.iter().take_while(|token| *token != ")").count()
                }
                ["mod", name, "{"] => {
                    module.push(name.to_owned());
                    braces.push(true);
                    length = 3;
                }
                ["{", ..] => braces.push(false),
                ["}", ..] => {
                    module.truncate(module.len() - usize::from(braces.pop().expect("the braces are balanced")))
                }
                ["crate" | "super", ..] | ["self", "::", _] => length = follow(rest, module.clone(), &mut paths),
                _ => {}
            }
            rest = &rest[length..];
        }
    }

    /// Returns the word after each of these keywords.
    /// The parameters of `impl<T>` and a path before the word are skipped.
    fn names_after(&self, keywords: &[&str]) -> impl Iterator<Item = &str> {
        let starts = (0..self.tokens.len()).filter(|index| keywords.contains(&self.tokens[*index].as_str()));
        starts.filter_map(|index| type_name(&self.tokens[index + 1..]))
    }

    /// Returns the types of the `impl` blocks that implement no trait.
    fn extended_types(&self) -> impl Iterator<Item = &str> {
        let starts_item = |index: usize| index == 0 || ["{", "}", ";", "]"].contains(&self.tokens[index - 1].as_str());
        let starts = (0..self.tokens.len()).filter(move |index| self.tokens[*index] == "impl" && starts_item(*index));
        starts.filter_map(|index| {
            let block = &self.tokens[index + 1..];
            let mut head = block.iter().take_while(|token| *token != "{" && *token != "where");
            if head.any(|token| token == "for") { None } else { type_name(block) }
        })
    }
}

fn comment_bytes(text: &str) -> Option<usize> {
    let end = if text.starts_with("/*") { "*/" } else { text.starts_with("//").then_some("\n")? };
    Some(text.find(end).map_or(text.len(), |index| index + end.len()))
}

/// Returns the length of the string or character at the start. A lifetime is none.
fn literal_bytes(text: &str) -> Option<usize> {
    if let Some(raw) = text.strip_prefix("r").or_else(|| text.strip_prefix("br")) {
        let content = raw.trim_start_matches('#').strip_prefix('"')?;
        let end = format!("\"{}", "#".repeat(raw.len() - content.len() - 1));
        return Some(text.len() - content.len() + content.find(&end)? + end.len());
    }
    let is_character = text.starts_with("'\\") || (text.starts_with('\'') && text.chars().nth(2) == Some('\''));
    let quote = if is_character { '\'' } else { text.starts_with('"').then_some('"')? };
    let mut signs = text.char_indices().skip(1);
    loop {
        match signs.next()? {
            (_, '\\') => drop(signs.next()),
            (index, sign) if sign == quote => return Some(index + 1),
            _ => {}
        }
    }
}

fn token_bytes(text: &str) -> usize {
    match text.find(|sign: char| !sign.is_alphanumeric() && sign != '_').unwrap_or(text.len()) {
        0 if text.starts_with("::") => 2,
        0 => text.ceil_char_boundary(1),
        word_bytes => word_bytes,
    }
}

/// Follows the path or the tree of imports at the start from a module, and notes where it leads.
/// Returns the number of its tokens.
fn follow(tokens: &[String], mut path: Vec<String>, paths: &mut BTreeSet<Vec<String>>) -> usize {
    match tokens[0].as_str() {
        "{" => {
            let mut length = 1;
            while tokens[length] != "}" {
                length += match tokens[length].as_str() {
                    "," => 1,
                    "as" => 2,
                    _ => follow(&tokens[length..], path.clone(), paths),
                };
            }
            return length + 1;
        }
        "crate" => path.clear(),
        "super" => drop(path.pop()),
        "self" => {}
        name => path.push(name.to_owned()),
    }
    if tokens[1] == "::" {
        return 2 + follow(&tokens[2..], path, paths);
    }
    paths.insert(path);
    1
}

fn type_name(tokens: &[String]) -> Option<&str> {
    let mut depth = 0;
    let is_parameter = |token: &&String| {
        let was_inside = depth > 0;
        depth += i32::from(*token == "<") - i32::from(*token == ">");
        was_inside || depth > 0
    };
    let path = &tokens[tokens.iter().take_while(is_parameter).count()..];
    path.as_chunks::<2>().0.iter().find(|pair| pair[1] != "::").map(|pair| pair[0].as_str())
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).expect("the file is text")
}

fn entries(folder: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder can be listed");
    entries.map(|entry| entry.expect("a folder can be listed").path()).collect()
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() {
        entries(path).iter().flat_map(|entry| files_below(entry)).collect()
    } else {
        vec![path.to_owned()]
    }
}

#[track_caller]
fn assert_none(violations: &[String]) {
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn each_module_is_in_a_folder_of_the_table() {
    for checked in [SERVER, STORAGE] {
        let src = checked.path("src");
        let layers = checked.layers().into_iter().map(|layer| src.join(layer));
        let upper = checked.upper_entries.iter().map(|entry| src.join(entry));
        assert_eq!(entries(&src), layers.chain(upper).collect());
    }
}

#[test]
fn a_layer_uses_only_lower_layers() {
    let mut violations = Vec::new();
    for checked in [SERVER, STORAGE] {
        let layers = checked.layers();
        for (index, layer) in layers.iter().enumerate() {
            violations.extend(checked.forbidden_uses(layer, &layers[..=index]));
        }
    }
    assert_none(&violations);
}

#[test]
fn a_folder_with_the_broker_uses_only_lower_folders() {
    let mut allowed = SERVER.layers();
    allowed.push("Broker".to_owned());

    let mut violations = Vec::new();
    for folder in BROKER_FOLDERS {
        allowed.push(folder.to_owned());
        violations.extend(SERVER.forbidden_uses(folder, &allowed));
    }
    assert_none(&violations);
}

#[test]
fn a_folder_of_the_tier_uses_only_lower_folders() {
    let tier = SERVER.path("src/partitions/tier");
    let expected = TIER_FOLDERS.iter().chain(&["errors.rs", "mod.rs"]).map(|entry| tier.join(entry));
    assert_eq!(entries(&tier), expected.collect());

    let mut violations = Vec::new();
    for (index, folder) in TIER_FOLDERS.iter().enumerate() {
        for source in SERVER.sources_in(&format!("partitions/tier/{folder}")) {
            let paths = source.used_paths();
            for higher in &TIER_FOLDERS[index + 1..] {
                let prefix = ["partitions", "tier", *higher].map(str::to_owned);
                if paths.iter().any(|path| path.starts_with(&prefix)) {
                    violations.push(format!("{} uses tier::{higher}", source.path.display()));
                }
            }
        }
    }
    assert_none(&violations);
}

/// A field or a method of `Broker` leads there without any path.
#[test]
fn monitoring_does_not_reach_the_apis_through_the_broker() {
    for source in SERVER.sources_in("monitoring") {
        let uses: [&[&str]; 2] = [&["broker", ".", "api"], &["let", "Broker"]];
        assert_eq!(uses.iter().find(|tokens| source.contains(tokens)), None, "{}", source.path.display());
    }

    for source in ["api", "lifecycle"].iter().flat_map(|folder| SERVER.sources_in(folder)) {
        assert!(!source.extended_types().any(|name| name == "Broker"), "{}", source.path.display());
    }
}

/// A layer could call such a method without any path to the folder that contains it.
#[test]
fn no_folder_adds_methods_to_a_type_of_a_lower_layer() {
    assert_none(&[SERVER.foreign_methods(), STORAGE.foreign_methods()].concat());
}

#[test]
fn no_code_reaches_another_folder_without_a_path() {
    let shortcuts: [&[&str]; 4] = [&["[", "path", "="], &["include", "!"], &["extern", "crate"], &["macro_use"]];
    for source in [SERVER, STORAGE].iter().flat_map(|checked| checked.sources_in("")) {
        assert_eq!(shortcuts.iter().find(|tokens| source.contains(tokens)), None, "{}", source.path.display());
    }
}

#[test]
fn no_folder_has_too_many_files_side_by_side() {
    let roots = [SERVER.path("src"), STORAGE.path("src"), STORAGE.path("tests/all")];
    let mut counts: BTreeMap<PathBuf, usize> = BTreeMap::new();
    for file in roots.iter().flat_map(|root| files_below(root)).filter(|file| !file.ends_with("mod.rs")) {
        *counts.entry(file.with_file_name("")).or_default() += 1;
    }
    counts.retain(|_, count| *count > FILES_MAX);
    assert!(counts.is_empty(), "group the files of these folders by topic: {counts:?}");
}

#[test]
fn architecture_md_draws_each_layer_of_storage() {
    let page = read(&STORAGE.path("../../../ARCHITECTURE.md"));
    for (number, layer) in (1..).zip(STORAGE.layers()) {
        assert!(page.contains(&format!(" {number}  {layer} ")), "the drawing lacks `{layer}` as layer {number}");
    }
}

#[test]
fn the_picture_draws_each_layer_of_server() {
    let picture = read(&SERVER.path("../../../docs/images/architecture.svg"));
    for (number, layer) in (1..).zip(SERVER.layers()) {
        let is_its_row = |row: &str| row.contains(&format!(">{number}<")) && row.contains(&format!(">{layer}<"));
        assert!(picture.lines().any(is_its_row), "the picture lacks `{layer}` as layer {number}");
    }
}

#[test]
fn only_a_block_without_a_trait_extends_a_type() {
    let code = "impl Log {} impl<L: Member> crate::Context<L> { fn f(_: impl Entry) {} } impl<T> Entry for Segment {}";
    assert_eq!(Vec::from_iter(Source::new("log/mod.rs", code).extended_types()), ["Log", "Context"]);
}

#[test]
fn each_spelling_of_a_path_is_found() {
    let cases: [(&str, &[&str]); 12] = [
        ("use crate::api::Call;", &["api"]),
        ("use crate::{node::{self, Node as N}, api};", &["api", "node"]),
        ("use super::super::api;", &["api"]),
        ("use self::super::{Node, super::{api::Call}};", &["api", "node"]),
        ("use {std::fs, crate::Broker};", &["Broker"]),
        ("use crate::*;", &["*"]),
        ("use crate::{self as root};", &["crate"]),
        ("use super::super as root;", &["crate"]),
        ("fn f() { crate::api::run::<u8>(); }", &["api"]),
        ("mod tests { fn f() { '}'; } use super::super::Node; } use super::super::api;", &["api", "node"]),
        ("pub(crate) fn f<'a>(_: &'a str) { \"crate::api \\\" // \"; crate::meters::f(); } // crate::api", &["meters"]),
        ("const TEXT: &str = r#\"\"crate::api\"#; pub(in crate::node) struct S;", &[]),
    ];
    for (code, expected) in cases {
        assert_eq!(Vec::from_iter(Source::new("node/inbox.rs", code).used_roots()), expected, "{code}");
    }
}
