//! Translations. The English sentence is the key, and the gettext file `ko.po` has the Korean sentences.
//!
//! | in a sentence | result |
//! |---|---|
//! | `{name}` | the argument `name`, escaped unless it is markup |
//! | `[label](name)` | a link to the argument `name` |
//! | text in backticks | `<code>` |
//! | `**text**` | `<b>` |

use std::collections::HashMap;
use std::sync::LazyLock;

use diagnostics::advice::Phrase;
use maud::{Html, ToHtml};
use text::visible;

use crate::locale::{KOREAN_UNITS, Language};

/// Translates a sentence and fills its placeholders: `t!(cx, "Topic {topic} is empty.", topic = name)`.
macro_rules! t {
    ($locale:expr, $english:literal $(, $name:ident = $value:expr)* $(,)?) => {{
        $crate::texts::translate($locale.language, $english, $english, &[$((stringify!($name), &$value)),*])
    }};
}

/// Like `t!`, for a sentence with the count `{n}`. The plural form is the key of the translation.
/// `amount:` precedes an [`admin::Count`], which can be an upper limit.
macro_rules! tn {
    ($locale:expr, amount: $count:expr, $singular:literal, $plural:literal $(, $name:ident = $value:expr)* $(,)?) => {{
        let count: admin::Count = $count;
        let english = if count.messages == 1 { $singular } else { $plural };
        let amount = $locale.amount(count);
        $crate::texts::translate($locale.language, $plural, english, &[("n", &amount) $(, (stringify!($name), &$value))*])
    }};
    ($locale:expr, $count:expr, $singular:literal, $plural:literal $(, $name:ident = $value:expr)* $(,)?) => {{
        let count = $locale.count($count);
        let english = if count == "1" { $singular } else { $plural };
        $crate::texts::translate($locale.language, $plural, english, &[("n", &count) $(, (stringify!($name), &$value))*])
    }};
}

pub(crate) use {t, tn};

type Arguments<'a> = [(&'a str, &'a dyn ToHtml)];

/// The English and the Korean sentence of each entry in `ko.po`. `build.rs` generates the list.
const KOREAN_ENTRIES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/korean.rs"));

static KOREAN: LazyLock<HashMap<&str, &str>> = LazyLock::new(|| KOREAN_ENTRIES.iter().copied().collect());

/// The implementation of `t!` and `tn!`.
pub(crate) fn translate(language: Language, key: &str, english: &str, arguments: &Arguments) -> Html {
    let sentence = match language {
        Language::English => english,
        Language::Korean => KOREAN.get(key).copied().unwrap_or(english),
    };
    let mut html = String::new();
    fill(sentence, arguments, &mut html);
    Html::from_already_escaped(html)
}

/// Translates a text of a command, or of a broker's report. `None` if this version lacks the sentence.
pub fn in_korean(text: &str, phrases: &[Phrase]) -> Option<String> {
    Some(match phrases.iter().find(|phrase| phrase.text == text) {
        Some(phrase) => phrase.translated(KOREAN.get(phrase.key.as_str())?, KOREAN_UNITS),
        None => (*KOREAN.get(text)?).to_owned(),
    })
}

/// Shows the marks in a text of the program that has no translation, such as the description of a setting.
pub(crate) fn untranslated(text: &str) -> Html {
    translate(Language::English, text, text, &[])
}

fn fill(mut sentence: &str, arguments: &Arguments, html: &mut String) {
    while let Some(start) = sentence.find(['{', '`', '*', '[']) {
        let (text, marked) = sentence.split_at(start);
        html.push_str(&escaped(text));
        sentence = match fill_mark(marked, arguments, html) {
            Some(rest) => rest,
            None => {
                html.push_str(&escaped(&marked[..1]));
                &marked[1..]
            }
        };
    }
    html.push_str(&escaped(sentence));
}

/// Returns the source of a value's HTML.
pub(crate) fn escaped(value: impl ToHtml) -> String {
    value.to_html().into_string()
}

/// Writes the placeholder or element at the start of `marked` and returns the rest.
/// Returns `None` for an ordinary character.
fn fill_mark<'a>(marked: &'a str, arguments: &Arguments, html: &mut String) -> Option<&'a str> {
    let between = |open: &str, close: &str| marked.strip_prefix(open)?.split_once(close);
    let argument = |name: &str| Some(escaped(arguments.iter().find(|(key, _)| *key == name)?.1));

    if let Some((name, rest)) = between("{", "}") {
        html.push_str(&visible(&argument(name)?));
        return Some(rest);
    }

    let (tag, attributes, content, rest) = if let Some((label, rest)) = between("[", "](") {
        let (name, rest) = rest.split_once(')')?;
        ("a", format!(" href=\"{}\"", argument(name)?), label, rest)
    } else if let Some((content, rest)) = between("`", "`") {
        ("code", String::new(), content, rest)
    } else {
        let (content, rest) = between("**", "**")?;
        ("b", String::new(), content, rest)
    };

    html.push_str(&format!("<{tag}{attributes}>"));
    fill(content, arguments, html);
    html.push_str(&format!("</{tag}>"));
    Some(rest)
}

/// Returns the text of markup without its tags, for attributes, titles and JSON.
pub(crate) fn plain(markup: &Html) -> String {
    let source = escaped(markup);
    let mut parts = source.split('<');
    let first = parts.next().unwrap_or_default().to_owned();
    let text = parts.fold(first, |text, part| text + part.split_once('>').map_or("", |(_, after)| after));
    // `&amp;` is last. Otherwise `&amp;lt;` would become `<`.
    text.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use admin::erasure::Receipt;
    use protocol::messages::{DescribedErasure, ErasurePlace};

    use super::*;
    use crate::locale::Locale;

    fn sources(path: &Path) -> Vec<String> {
        match std::fs::read_dir(path) {
            Ok(entries) => entries.flat_map(|entry| sources(&entry.unwrap().path())).collect(),
            Err(_) if path.ends_with("texts.rs") || path.ends_with("advice/text.rs") => Vec::new(),
            Err(_) => vec![std::fs::read_to_string(path).unwrap()],
        }
    }

    /// Returns the first string literal in Rust code, and the code after it.
    fn literal(code: &str) -> (String, &str) {
        let mut text = String::new();
        let mut characters = code.split_once('"').unwrap().1.chars();
        loop {
            match characters.next().unwrap() {
                '"' => return (text, characters.as_str()),
                '\\' => match characters.next().unwrap() {
                    '\n' => characters = characters.as_str().trim_start().chars(),
                    escaped => text.push(escaped),
                },
                character => text.push(character),
            }
        }
    }

    /// Returns the key of each call of `t!`, `tn!` and the advice's `say!` and `say_n!`, with the names of its
    /// arguments.
    fn calls() -> Vec<(String, BTreeSet<String>)> {
        let mut calls = Vec::new();
        let folders =
            ["src", "../../rules/diagnostics/src/advice"].map(|it| Path::new(env!("CARGO_MANIFEST_DIR")).join(it));
        for code in folders.iter().flat_map(|folder| sources(folder)) {
            for (at, _) in code.match_indices("!(") {
                let ((sentence, rest), count) = match last_word(&code[..at]) {
                    "t" | "say" => (literal(&code[at..]), None),
                    "tn" | "say_n" => (literal(literal(&code[at..]).1), Some("n")),
                    _ => continue,
                };
                calls.push((sentence, argument_names(rest).into_iter().chain(count).map(str::to_owned).collect()));
            }
        }
        calls
    }

    fn last_word(code: &str) -> &str {
        code.rsplit(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
    }

    /// Returns the words before ` = `, up to the parenthesis that ends the call.
    fn argument_names(code: &str) -> Vec<&str> {
        let mut depth = 1;
        let end = code.find(|character| {
            depth += i32::from(character == '(') - i32::from(character == ')');
            depth == 0
        });
        code[..end.unwrap()].match_indices(" =").map(|(at, _)| last_word(&code[..at])).collect()
    }

    /// Returns all sentences that a receipt can list as not covered.
    fn limits_of_receipts() -> impl Iterator<Item = String> {
        [
            1,
            ErasurePlace::TIER,
            ErasurePlace::TABLE,
            ErasurePlace::RESTORED,
            ErasurePlace::OTHER_COPIES,
            ErasurePlace::VIEWS,
        ]
        .into_iter()
        .flat_map(|node_id| {
            let (state, strays) = (ErasurePlace::NOT_CHECKED, vec![String::new()]);
            let views = vec![protocol::messages::ErasureView { state, ..Default::default() }];
            let places =
                vec![ErasurePlace { node_id, state, strays, views, keeps_versions: true, ..Default::default() }];
            let mut erasure = DescribedErasure { places, ..Default::default() };
            erasure.request.dead_letter_topics.push(String::new());
            Receipt::new(&erasure, "").not_covered.into_iter().map(str::to_owned)
        })
    }

    fn used_sentences() -> BTreeSet<String> {
        calls().into_iter().map(|(sentence, _)| sentence).chain(limits_of_receipts()).collect()
    }

    /// Returns the code with the texts that only `yeoul lag` and `yeoul status` print. It uses no macro for them.
    fn code_of_commands() -> String {
        let paths = [
            "../server/src/api/report.rs",
            "../server/src/monitoring/checklist/mod.rs",
            "../server/src/monitoring/checklist/fixes.rs",
            "../../yeoul/src/commands/lag/text.rs",
            "../../yeoul/src/commands/status/text.rs",
        ];
        paths.iter().flat_map(|path| sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join(path))).collect()
    }

    fn placeholders(sentence: &str) -> BTreeSet<&str> {
        let names = |open, close| sentence.split(open).skip(1).filter_map(move |rest: &str| rest.split(close).next());
        names("{", '}').chain(names("](", ')')).collect()
    }

    #[test]
    fn each_sentence_has_a_korean_translation() {
        let used = used_sentences();
        let missing: Vec<_> = used.iter().filter(|sentence| !KOREAN.contains_key(sentence.as_str())).collect();
        assert!(used.contains("Skip to content") && missing.is_empty(), "{missing:#?}");
    }

    #[test]
    fn each_translation_is_used() {
        let used = used_sentences();
        let commands = code_of_commands();
        let is_used = |sentence: &str| used.contains(sentence) || commands.contains(sentence);

        let unused: Vec<&str> = KOREAN.keys().copied().filter(|sentence| !is_used(sentence)).collect();
        assert!(unused.is_empty(), "{unused:#?}");
    }

    #[test]
    fn a_translation_has_the_placeholders_of_its_sentence() {
        for (english, korean) in KOREAN_ENTRIES {
            assert_eq!(placeholders(english), placeholders(korean), "{english}");
        }
    }

    #[test]
    fn each_placeholder_has_an_argument() {
        for (sentence, names) in calls() {
            assert!(placeholders(&sentence).iter().all(|name| names.contains(*name)), "{sentence}: {names:?}");
        }
    }

    #[test]
    fn arguments_are_escaped_and_never_read_as_marks() {
        let text = t!(Locale::default(), "**{a}** `x` [go {a}](url) {b} * [", a = "<`{url}`\u{202e}", url = "/?\"");
        let a = "&lt;`{url}`\\u{202e}";
        assert_eq!(text.into_string(), format!("<b>{a}</b> <code>x</code> <a href=\"/?&quot;\">go {a}</a> {{b}} * ["));
    }

    #[test]
    fn only_the_count_1_takes_the_singular() {
        let texts = [0, 1, 1000].map(|count| tn!(Locale::default(), count, "{n} disk", "{n} disks").into_string());
        assert_eq!(texts, ["0 disks", "1 disk", "1,000 disks"]);
    }

    #[test]
    fn plain_text_has_no_tags_and_no_entities() {
        assert_eq!(plain(&t!(Locale::default(), "a `{b}` c", b = "<&lt;\">")), "a <&lt;\"> c");
    }
}
