//! Checks the style rules of CONTRIBUTING.md that a program can check.

use std::fs;
use std::path::PathBuf;

use crate::repository::{root, rust_files};

const FILE_LINES_MAX: usize = 1000;
/// The `max_width` of `rustfmt.toml`, which rustfmt does not apply to comments.
const COLUMNS_MAX: usize = 120;

/// Returns all Rust files of the crates, the fuzzer and the benchmark driver.
fn sources() -> Vec<(PathBuf, String)> {
    let found = ["crates", "fuzz", "bench/driver"].map(|folder| rust_files(&root().join(folder))).concat();
    assert!(!found.is_empty());
    found.iter().map(|path| (path.clone(), fs::read_to_string(path).expect("sources are text"))).collect()
}

/// Fails if a file contains the word. The word is split in two, so that this file does not contain it.
fn assert_absent(first: &str, second: &str) {
    let word = format!("{first}{second}");
    let files: Vec<PathBuf> =
        sources().into_iter().filter(|(_, text)| text.contains(&word)).map(|(path, _)| path).collect();
    assert!(files.is_empty(), "`{word}` in {files:?}");
}

#[test]
fn no_file_has_1000_lines() {
    for (path, text) in sources() {
        let lines = text.lines().count();
        assert!(lines < FILE_LINES_MAX, "{} has {lines} lines", path.display());
    }
}

/// Returns the comment lines that are too wide. A code block, a row of a table and a single word cannot be wrapped.
fn wide_comments(text: &str) -> Vec<&str> {
    let mut wide = Vec::new();
    let mut is_code = false;
    for line in text.lines() {
        let Some(comment) = line.trim_start().strip_prefix("//") else { continue };
        let comment = comment.trim_start_matches(['/', '!', ' ']);
        if comment.starts_with("```") {
            is_code = !is_code;
        }
        let can_wrap = !is_code && !comment.starts_with('|') && comment.contains(' ');
        if can_wrap && line.chars().count() > COLUMNS_MAX {
            wide.push(line);
        }
    }
    wide
}

#[test]
fn comments_keep_the_line_width() {
    for (path, text) in sources() {
        // A JSON schema copies the comments of its type into the OpenAPI document, with their line breaks.
        let items = text.split("\n\n").filter(|item| !item.contains("JsonSchema)]"));
        let wide: Vec<&str> = items.flat_map(wide_comments).collect();
        assert!(wide.is_empty(), "wrap these comments of {} at {COLUMNS_MAX} columns: {wide:#?}", path.display());
    }
}

#[test]
fn no_test_is_ignored() {
    assert_absent("#[ign", "ore");
}

#[test]
fn no_crate_allows_unsafe_code() {
    assert_absent("allow(unsafe", "_code");
}

#[test]
fn no_code_is_unfinished() {
    assert_absent("todo", "!(");
    assert_absent("unimplemented", "!(");
}

/// Returns each page of the documentation that a text names, with its anchor.
fn named_pages(text: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    let words = text.split(|it: char| !it.is_ascii_alphanumeric() && !"/.-#".contains(it));
    let links = words.map(|word| word.trim_end_matches('.')).filter(|word| word.starts_with("docs/"));
    let pages = links.map(|link| link.split_once('#').map_or((link, None), |(page, anchor)| (page, Some(anchor))));
    pages.filter(|(page, _)| page.ends_with(".md"))
}

/// Returns the anchors that GitHub and mdBook derive from the headings of a page.
fn anchors(page: &str) -> Vec<String> {
    let headings = page.lines().filter_map(|line| line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' '));
    let is_dropped = |it: char| !it.is_alphanumeric() && !" -_".contains(it);
    headings.map(|heading| heading.to_lowercase().replace(is_dropped, "").replace(' ', "-")).collect()
}

#[test]
fn messages_and_comments_name_existing_pages_and_anchors() {
    let sources = sources();
    let pages = Vec::from_iter(sources.iter().flat_map(|(path, text)| named_pages(text).map(move |page| (path, page))));
    assert!(pages.iter().any(|(_, (_, anchor))| anchor.is_some()));

    for (path, (page, anchor)) in pages {
        let Ok(text) = fs::read_to_string(root().join(page)) else {
            panic!("{} names {page}, which does not exist", path.display());
        };
        if let Some(anchor) = anchor {
            let exists = anchors(&text).iter().any(|it| it == anchor);
            assert!(exists, "{} names {page}#{anchor}, but that page has no such heading", path.display());
        }
    }
}
