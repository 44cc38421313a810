//! JAAS configurations: the value of `sasl.jaas.config` (KIP-85), and the files of `java.security.auth.login.config`.

use std::iter::Peekable;
use std::str::Chars;

use protocol::Secret;
use thiserror::Error;

/// The words between a module's class and its options.
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A syntax error. It contains only a position, because any part of the text can be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("expected {expected} at line {line}, column {column}")]
pub struct JaasError {
    expected: &'static str,
    line: usize,
    column: usize,
}

/// A login module with its options: `CLASS required KEY="VALUE" ...;`.
#[derive(Clone, Debug)]
pub struct LoginModule {
    /// The name of the Java class, with its package.
    pub class: String,
    options: Vec<(String, Secret)>,
}

impl LoginModule {
    /// Parses the value of `sasl.jaas.config`, which must contain exactly one module.
    ///
    /// # Errors
    /// The line and column of the first unexpected text. The error quotes nothing, because the text contains passwords.
    pub fn parse(text: &str) -> Result<LoginModule, JaasError> {
        let mut scanner = Scanner::new(text);
        let module = scanner.module()?;
        match scanner.peek() {
            None => Ok(module),
            Some(_) => Err(scanner.error("the end of the text after the first login module")),
        }
    }

    /// Returns the value of an option, which is UTF-8. The last of several values wins.
    pub fn option(&self, key: &str) -> Option<&Secret> {
        self.options.iter().rfind(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// Returns the value of an option that is no secret, such as `username`.
    pub fn text(&self, key: &str) -> Option<&str> {
        str::from_utf8(self.option(key)?.expose()).ok()
    }

    /// Returns all options in the order of the text.
    pub fn options(&self) -> impl Iterator<Item = (&str, &Secret)> {
        self.options.iter().map(|(key, value)| (key.as_str(), value))
    }
}

/// The sections of a JAAS file: `NAME { MODULE; ... };`.
#[derive(Clone, Debug, Default)]
pub struct JaasFile(Vec<(String, Vec<LoginModule>)>);

impl JaasFile {
    /// Parses a file, and replaces each `${NAME}` in a value with `-DNAME=VALUE` from the options for Java.
    ///
    /// # Errors
    /// The line and column of the first unexpected text, or of a name without a value. Java rejects such a name too,
    /// because otherwise the name itself would become a password.
    pub fn parse(text: &str, java_options: &str) -> Result<JaasFile, JaasError> {
        let mut scanner = Scanner { java_options: Some(java_options), ..Scanner::new(text) };
        let mut sections = Vec::new();
        while scanner.peek().is_some() {
            sections.push(scanner.section()?);
        }
        Ok(JaasFile(sections))
    }

    /// Returns the modules of a section, such as `KafkaServer` or `KafkaClient`.
    pub fn section(&self, name: &str) -> Option<&[LoginModule]> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, modules)| modules.as_slice())
    }

    /// Returns the modules of a listener: the section `LISTENER.KafkaServer`, or else `KafkaServer`.
    pub fn of_listener(&self, listener: &str) -> Option<&[LoginModule]> {
        self.section(&format!("{}.KafkaServer", listener.to_lowercase())).or_else(|| self.section("KafkaServer"))
    }

    /// Returns the path of the JAAS file in options for Java, such as the value of `KAFKA_OPTS`.
    pub fn path_in(java_options: &str) -> Option<&str> {
        let path = system_property(java_options, "java.security.auth.login.config")?;
        // Java also accepts a second `=` and a file URL.
        let path = path.trim_start_matches(['=', '"', '\'']);
        Some(path.strip_prefix("file:").unwrap_or(path))
    }
}

/// Returns the value of the last `-DNAME=VALUE`.
fn system_property<'a>(java_options: &'a str, name: &str) -> Option<&'a str> {
    let mut options = java_options.split_whitespace().rev().map(|option| option.trim_matches(['"', '\'']));
    options.find_map(|option| option.strip_prefix("-D")?.strip_prefix(name)?.strip_prefix('='))
}

/// Replaces each `${NAME}`. None if a name has no value.
fn expanded(mut text: &str, java_options: &str) -> Option<String> {
    let mut result = String::new();
    while let Some((before, reference)) = text.split_once("${")
        && let Some((name, after)) = reference.split_once('}')
    {
        let value = if name == "/" { name } else { system_property(java_options, name)? };
        result.push_str(before);
        result.push_str(value);
        text = after;
    }
    Some(result + text)
}

struct Scanner<'a> {
    /// None for `sasl.jaas.config`, in which Kafka does not replace system properties.
    java_options: Option<&'a str>,
    chars: Peekable<Chars<'a>>,
    line: usize,
    column: usize,
}

impl Scanner<'_> {
    fn new(text: &str) -> Scanner<'_> {
        Scanner { java_options: None, chars: text.chars().peekable(), line: 1, column: 1 }
    }

    fn error(&self, expected: &'static str) -> JaasError {
        JaasError { expected, line: self.line, column: self.column }
    }

    fn take_if(&mut self, wanted: impl FnOnce(&char) -> bool) -> Option<char> {
        let taken = self.chars.next_if(wanted)?;
        if taken == '\n' {
            self.line += 1;
            self.column = 1;
        } else {
            self.column += 1;
        }
        Some(taken)
    }

    fn take(&mut self) -> Option<char> {
        self.take_if(|_| true)
    }

    fn is_at(&self, text: &str) -> bool {
        self.chars.clone().take(text.len()).eq(text.chars())
    }

    fn skip_between(&mut self, start: &str, end: &str) -> bool {
        if !self.is_at(start) {
            return false;
        }

        for _ in start.chars() {
            _ = self.take();
        }
        while !self.is_at(end) && self.take().is_some() {}
        for _ in end.chars() {
            _ = self.take();
        }
        true
    }

    /// Skips spaces and comments, and returns the next character.
    fn peek(&mut self) -> Option<char> {
        while self.take_if(|next| next.is_whitespace()).is_some()
            || self.skip_between("//", "\n")
            || self.skip_between("/*", "*/")
        {}
        self.chars.peek().copied()
    }

    fn accept(&mut self, symbol: char) -> bool {
        self.peek() == Some(symbol) && self.take().is_some()
    }

    fn expect(&mut self, symbol: char, expected: &'static str) -> Result<(), JaasError> {
        if self.accept(symbol) { Ok(()) } else { Err(self.error(expected)) }
    }

    /// Reads a word, or a text in single or double quotes.
    fn word(&mut self, expected: &'static str) -> Result<String, JaasError> {
        for quote in ['"', '\''] {
            if self.accept(quote) {
                return self.quoted(quote);
            }
        }

        let is_letter = |next: &char| next.is_alphanumeric() || "._-$*".contains(*next);
        let word: String = std::iter::from_fn(|| self.take_if(is_letter)).collect();
        if word.is_empty() { Err(self.error(expected)) } else { Ok(word) }
    }

    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let mut text = String::new();
        loop {
            match self.take_if(|next| !matches!(next, '\n' | '\r')) {
                Some('\\') => text.extend(self.escaped()),
                Some(next) if next == quote => return Ok(text),
                Some(next) => text.push(next),
                None => return Err(self.error("a closing quote")),
            }
        }
    }

    /// Reads the characters behind a backslash, by the rules of Java's `StreamTokenizer`.
    fn escaped(&mut self) -> Option<char> {
        let first = self.take()?;
        let Some(mut code) = first.to_digit(8) else {
            let control = "abfnrtv".find(first).and_then(|index| "\x07\x08\x0c\n\r\t\x0b".chars().nth(index));
            return control.or(Some(first));
        };
        // An octal escape ends at `\377`.
        let more_digits = if code <= 3 { 2 } else { 1 };
        for _ in 0..more_digits {
            let Some(digit) = self.take_if(|next| next.is_digit(8)) else { break };
            code = code * 8 + digit.to_digit(8)?;
        }
        char::from_u32(code)
    }

    fn value(&mut self) -> Result<String, JaasError> {
        let value = self.word("a value in double quotes")?;
        let Some(java_options) = self.java_options else { return Ok(value) };
        expanded(&value, java_options).ok_or(self.error("`-DNAME=VALUE` in KAFKA_OPTS for each `${NAME}`"))
    }

    fn module(&mut self) -> Result<LoginModule, JaasError> {
        let class = self.word("the class of a login module")?;
        let flag = "the flag `required` after the class";
        if !FLAGS.contains(&self.word(flag)?.to_lowercase().as_str()) {
            return Err(self.error(flag));
        }

        let mut options = Vec::new();
        while !self.accept(';') {
            let key = self.word("an option or the final `;`")?;
            self.expect('=', "`=` after the name of an option")?;
            options.push((key, self.value()?.into()));
        }
        Ok(LoginModule { class, options })
    }

    fn section(&mut self) -> Result<(String, Vec<LoginModule>), JaasError> {
        let name = self.word("the name of a section")?;
        self.expect('{', "`{` after the name of a section")?;
        let mut modules = Vec::new();
        while !self.accept('}') {
            modules.push(self.module()?);
        }
        self.expect(';', "`;` after a section")?;
        Ok((name, modules))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_can_have_quotes_escapes_and_comments_between_them() {
        let text =
            "a.b.Plain REQUIRED /* x */ user_ann=\"p;\\\"//\\\\\\101\\t\" // y\n tokenauth=true \"user_a@b\" = 'c d';";
        let module = LoginModule::parse(text).unwrap();
        assert_eq!(module.class, "a.b.Plain");
        let values = ["user_ann", "tokenauth", "user_a@b", "other"].map(|key| module.text(key));
        assert_eq!(values, [Some("p;\"//\\A\t"), Some("true"), Some("c d"), None]);
    }

    #[test]
    fn errors_and_debug_output_contain_no_password() {
        for text in ["", "M", "M hunter2;", "M required p=\"hunter2", "M required p=\"hunter2\"", "M required; hunter2"]
        {
            let error = LoginModule::parse(text).unwrap_err().to_string();
            assert!(error.contains("column") && !error.contains("hunter2"), "{error}");
        }
        assert!(!format!("{:?}", LoginModule::parse("M required p=hunter2;").unwrap()).contains("hunter2"));
    }

    #[test]
    fn the_section_of_a_listener_precedes_the_common_section() {
        let file =
            JaasFile::parse("KafkaServer { A required; B optional x=\"1\"; };\nout.KafkaServer { C required; };", "");
        let file = file.unwrap();
        let classes = |listener| file.of_listener(listener).unwrap().iter().map(|m| &*m.class).collect::<Vec<_>>();
        assert_eq!((classes("OUT"), classes("IN")), (vec!["C"], vec!["A", "B"]));
    }

    #[test]
    fn only_a_file_refers_to_system_properties() {
        let module = "M required p=\"<${a.b}>${\";";
        let file = |options| JaasFile::parse(&format!("S {{ {module} }};"), options);
        assert_eq!(file("-Da.b=1 -Da.b=2 -Da.bc=3").unwrap().section("S").unwrap()[0].text("p"), Some("<2>${"));
        assert!(file("-Da=1").unwrap_err().to_string().contains("KAFKA_OPTS"));
        assert_eq!(LoginModule::parse(module).unwrap().text("p"), Some("<${a.b}>${"));
    }

    #[test]
    fn the_path_of_the_file_comes_from_the_options_for_java() {
        assert_eq!(JaasFile::path_in("-Xmx1g -Djava.security.auth.login.config=/etc/jaas -Da=b"), Some("/etc/jaas"));
        assert_eq!(JaasFile::path_in("-Djava.security.auth.login.config==file:/etc/jaas"), Some("/etc/jaas"));
        assert_eq!(JaasFile::path_in("-Xmx1g"), None);
    }
}
