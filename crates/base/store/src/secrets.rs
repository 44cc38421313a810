//! Keeps credentials out of messages.

use crate::providers;

const HIDDEN: &str = "[hidden]";
const WORD_BYTES_MAX: usize = 150;

/// Returns a URL without the parts that can contain a credential: the user, the password and the query.
pub fn printable(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://").filter(|(scheme, _)| *scheme != "file") else { return url.into() };

    // A password can contain `/`. Azure writes the container in the place of the user.
    let is_login =
        |user: &str| user.contains(':') || !(user.contains('/') || matches!(scheme, "az" | "abfs" | "abfss"));
    let rest = match rest.rsplit_once('@') {
        Some((user, _)) if user.contains('?') => HIDDEN.to_owned(),
        Some((user, place)) if is_login(user) => format!("{HIDDEN}@{place}"),
        _ => rest.to_owned(),
    };
    format!("{scheme}://{}", rest.split('?').next().unwrap_or_default())
}

/// Returns an error of a client from [`connect`](crate::connect) as one line without credentials.
pub fn printable_error(error: &dyn std::fmt::Display) -> String {
    let variables = ["s3://", "gs://", "az://"].map(|url| providers::settings(url, &[]));
    Secrets::of(&variables.concat()).hide(error)
}

/// The values of the settings that are credentials.
pub(crate) struct Secrets(Vec<String>);

impl Secrets {
    pub(crate) fn of(settings: &[(String, String)]) -> Secrets {
        let is_secret = |name: &str| ["key", "secret", "token", "password"].iter().any(|word| name.contains(word));
        let secrets = settings.iter().filter(|(name, value)| is_secret(name) && value.len() > 3);
        let mut values: Vec<String> = secrets.map(|(_, value)| value.clone()).collect();
        // A secret can contain a shorter one.
        values.sort_by_key(|value| std::cmp::Reverse(value.len()));
        Secrets(values)
    }

    /// Returns a provider's error as one line. Only the explanation and the code of a response remain, because S3
    /// repeats the request's token in the rest.
    pub(crate) fn hide(&self, error: &dyn std::fmt::Display) -> String {
        let text = self.0.iter().fold(error.to_string(), |text, secret| text.replace(secret, HIDDEN));
        let (head, response) = text.split_at(text.find(['<', '{']).unwrap_or(text.len()));
        let mut words = Vec::from_iter(head.split_whitespace().take(100).map(printable));

        // The settings lack the token of a role. An explanation that quotes it has a parameter or a very long word.
        for word in element(response, "<Message>").unwrap_or_default().split_whitespace().take(100) {
            let can_be_secret = word.contains('=') || word.len() > WORD_BYTES_MAX;
            words.push(if can_be_secret { HIDDEN.to_owned() } else { printable(word) });
        }
        words.extend(element(response, "<Code>").map(|code| format!("({code})")));
        words.join(" ")
    }
}

/// Returns the first line of an XML element. Azure's further lines differ for each request.
fn element<'a>(xml: &'a str, tag: &str) -> Option<&'a str> {
    xml.split_once(tag)?.1.split(['<', '\n']).next()
}
