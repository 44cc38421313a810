//! The addresses of the console.
//!
//! A name is one percent-encoded segment of a path. A comma marks the names that cannot be a segment:
//!
//! | name | segment | reason |
//! |---|---|---|
//! | empty, `.`, `..` | `,` `,.` `,..` | browsers remove these segments, also if they are encoded |
//! | `new` | `,new` | `/topics/new` is the form for a new topic |
//! | more than 300 bytes | a comma and its SHA-256 in hexadecimal digits | servers limit the length of an address |

use std::fmt;

use data_encoding::HEXLOWER;
use maud::ToHtml;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sha2::{Digest, Sha256};

/// The start of all paths of the JSON API.
pub(crate) const API: &str = "/api/v1";
const RESERVED_NAMES: [&str; 4] = ["", ".", "..", "new"];
const NAME_BYTES_MAX: usize = 300;
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// An address on this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Url {
    path: String,
    query: Vec<(String, String)>,
    fragment: Option<String>,
}

impl Url {
    /// Returns an address without a query. The path must be encoded.
    pub(crate) fn new(path: &str) -> Url {
        Url { path: path.to_owned(), query: Vec::new(), fragment: None }
    }

    /// Returns the address of a request. Parameters with an empty value count as absent, because forms send all their
    /// fields.
    pub(crate) fn of_request(path: &str, query: &str) -> Url {
        let mut query: Vec<(String, String)> = serde_urlencoded::from_str(query).unwrap_or_default();
        query.retain(|(_, value)| !value.is_empty());
        // Browsers read `//host` and `/\host` as addresses of another server.
        Url { path: format!("/{}", path.trim_start_matches(['/', '\\'])), query, fragment: None }
    }

    /// Appends a fixed word or a setting's name to the path.
    pub(crate) fn join(mut self, segment: &str) -> Url {
        self.path = format!("{}/{}", self.path.trim_end_matches('/'), utf8_percent_encode(segment, ENCODED));
        self
    }

    /// Sets a parameter of the query.
    pub(crate) fn with(self, key: &str, value: impl ToString) -> Url {
        let mut url = self.without(key);
        url.query.push((key.to_owned(), value.to_string()));
        url
    }

    /// Removes a parameter of the query.
    pub(crate) fn without(mut self, key: &str) -> Url {
        self.query.retain(|(other, _)| other != key);
        self
    }

    /// Sets the id of the element that the browser scrolls to.
    pub(crate) fn fragment(self, id: &str) -> Url {
        Url { fragment: Some(utf8_percent_encode(id, ENCODED).to_string()), ..self }
    }

    /// Returns the same address in the JSON API.
    pub(crate) fn api(self) -> Url {
        Url { path: format!("{API}{}", self.path), ..self }
    }

    /// Returns the encoded query, without the question mark.
    pub(crate) fn query(&self) -> String {
        serde_urlencoded::to_string(&self.query).unwrap_or_default()
    }
}

impl fmt::Display for Url {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.path)?;
        if !self.query.is_empty() {
            write!(formatter, "?{}", self.query())?;
        }
        if let Some(id) = &self.fragment {
            write!(formatter, "#{id}")?;
        }
        Ok(())
    }
}

impl ToHtml for Url {
    fn append_html_to(&self, output: &mut maud::Output) {
        output.push(self.to_string());
    }
}

/// Encodes a name as one segment of a path.
pub(crate) fn segment(name: &str) -> String {
    if RESERVED_NAMES.contains(&name) {
        format!(",{name}")
    } else if name.len() > NAME_BYTES_MAX {
        format!(",{}", HEXLOWER.encode(&Sha256::digest(name)))
    } else {
        utf8_percent_encode(name, ENCODED).to_string()
    }
}

/// Whether a segment contains only the digest of a name.
pub(crate) fn is_digest(segment: &str) -> bool {
    segment.strip_prefix(',').is_some_and(|digest| digest.len() == 64)
}

/// Whether `digest` is the segment of this long name.
pub(crate) fn is_digest_of(digest: &str, name: &str) -> bool {
    name.len() > NAME_BYTES_MAX && segment(name) == digest
}

/// Decodes a segment that is not a digest. Returns `None` unless the name is UTF-8.
pub(crate) fn name_in(segment: &str) -> Option<String> {
    match segment.strip_prefix(',').filter(|name| RESERVED_NAMES.contains(name)) {
        Some(name) => Some(name.to_owned()),
        None => Some(percent_decode_str(segment).decode_utf8().ok()?.into_owned()),
    }
}

pub(crate) fn overview() -> Url {
    Url::new("/")
}

pub(crate) fn topics() -> Url {
    Url::new("/topics")
}

pub(crate) fn new_topic() -> Url {
    Url::new("/topics/new")
}

pub(crate) fn topic(name: &str) -> Url {
    Url::new(&format!("/topics/{}", segment(name)))
}

pub(crate) fn groups() -> Url {
    Url::new("/groups")
}

pub(crate) fn group(id: &str) -> Url {
    Url::new(&format!("/groups/{}", segment(id)))
}

pub(crate) fn schemas() -> Url {
    Url::new("/schemas")
}

pub(crate) fn subject(name: &str) -> Url {
    below(schemas(), name)
}

/// Only a group can be found by its digest, so other long names stay as they are.
fn below(list: Url, name: &str) -> Url {
    if name.len() > NAME_BYTES_MAX { list.join(name) } else { Url::new(&format!("{list}/{}", segment(name))) }
}

pub(crate) fn user(name: &str) -> Url {
    below(users(), name)
}

pub(crate) fn users() -> Url {
    Url::new("/users")
}

pub(crate) fn acls() -> Url {
    Url::new("/acls")
}

pub(crate) fn quotas() -> Url {
    Url::new("/quotas")
}

pub(crate) fn schema(id: impl ToString) -> Url {
    schemas().join("ids").join(&id.to_string())
}

pub(crate) fn brokers() -> Url {
    Url::new("/brokers")
}

pub(crate) fn sql() -> Url {
    Url::new("/sql")
}

/// Returns the SQL page with a query for the newest messages of a topic.
pub(crate) fn query_of(topic: &str) -> Url {
    sql().with("q", format!("SELECT * FROM {} ORDER BY _timestamp DESC LIMIT 20", sql::tokens::identifier(topic)))
}

pub(crate) fn plan() -> Url {
    Url::new("/plan")
}

pub(crate) fn changes() -> Url {
    Url::new("/changes")
}

pub(crate) fn erasures() -> Url {
    Url::new("/erasures")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_short_name_survives_as_one_segment() {
        for name in ["", ".", "..", "...", "new", ",new", ",", "a/b", "a b+c", "%2F", "?#\\\"", "주문", "\0\n"] {
            let segment = segment(name);
            assert!(!RESERVED_NAMES.contains(&segment.as_str()) && !segment.contains(['/', '?', '#', '\\', '"']));
            assert_eq!(name_in(&segment).as_deref(), Some(name));
        }
    }

    #[test]
    fn a_long_name_has_a_short_address() {
        let name = "g".repeat(30_000);
        assert!(is_digest(&segment(&name)) && is_digest_of(&segment(&name), &name));
        assert!(!is_digest_of(&segment(&name), &name[1..]));
    }

    #[test]
    fn a_parameter_replaces_its_old_value() {
        let url = Url::of_request("/topics", "q=a%26b&show=&from=51").with("from", 101).fragment("x y");
        assert_eq!(url.to_string(), "/topics?q=a%26b&from=101#x%20y");
    }

    #[test]
    fn the_address_of_a_request_stays_on_this_server() {
        assert_eq!(Url::of_request("/\\/example.com", "").to_string(), "/example.com");
    }
}
