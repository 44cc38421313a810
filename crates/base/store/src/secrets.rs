//! Keeps credentials out of messages.

const HIDDEN: &str = "[hidden]";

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

    /// Returns a provider's error as one line. Only the code of a response remains, because S3 repeats the request's
    /// token in it.
    pub(crate) fn hide(&self, error: &dyn std::fmt::Display) -> String {
        let text = error.to_string();
        let (head, response) = text.split_at(text.find(['<', '{']).unwrap_or(text.len()));
        let code = response.split_once("<Code>").and_then(|(_, rest)| rest.split('<').next()).unwrap_or_default();
        let text = self.0.iter().fold(format!("{head} {code}"), |text, secret| text.replace(secret, HIDDEN));
        text.split_whitespace().take(100).map(printable).collect::<Vec<_>>().join(" ")
    }
}
