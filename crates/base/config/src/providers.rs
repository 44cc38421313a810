//! Replaces references such as `${file:/etc/secrets:password}` in a properties file (KIP-297, KIP-421).
//!
//! Only the properties file can have references. With dynamic settings, a client could read the node's files
//! (CVE-2026-112375).

use std::io;
use std::path::{Component, Path};

use crate::error::ConfigError;
use crate::file::{FILE_BYTES_MAX, read_bytes};
use crate::keys::broker::CONFIG_PROVIDERS;
use crate::pattern::Pattern;
use crate::properties::Properties;

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
const SUPPORTED: &str = "Yeoul supports Kafka's FileConfigProvider, DirectoryConfigProvider and EnvVarConfigProvider";

/// The files and environment variables that references can name.
pub struct Sources<'a> {
    /// Returns the content of a file.
    pub file: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
    /// Returns the value of an environment variable.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
}

impl Sources<'static> {
    /// The files and the environment of this process.
    pub fn of_process() -> Sources<'static> {
        Sources { file: &|path| read_bytes(path, FILE_BYTES_MAX), variable: &|name| std::env::var(name).ok() }
    }
}

/// Returns the properties with the value of each reference to a provider in `config.providers`.
///
/// A reference without a value is an error. Kafka keeps its text, which could become a password.
pub fn resolve_references(properties: &Properties, sources: &Sources<'_>) -> Result<Properties, ConfigError> {
    let resolver = Resolver { properties, sources };
    let mut resolved = properties.clone();
    for (key, value) in properties.iter() {
        let fail = |why| ConfigError::new(format!("cannot resolve a reference in `{key}`: {why}"));
        let replaced = resolver.replace_all(value).map_err(fail)?;
        if replaced != value {
            resolved.set(key, replaced);
        }
    }
    Ok(resolved)
}

struct Resolver<'a> {
    properties: &'a Properties,
    sources: &'a Sources<'a>,
}

impl Resolver<'_> {
    /// The replacements are not searched for further references.
    fn replace_all(&self, text: &str) -> Result<String, String> {
        let mut parts = text.split("${");
        let mut replaced = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            if let Some((inside, rest)) = part.split_once('}')
                && let Some((provider, place)) = inside.split_once(':')
                && self.is_provider(provider)
            {
                replaced.push_str(&self.value(provider, place)?);
                replaced.push_str(rest);
            } else {
                replaced.push_str("${");
                replaced.push_str(part);
            }
        }
        Ok(replaced)
    }

    fn is_provider(&self, name: &str) -> bool {
        self.properties.text(CONFIG_PROVIDERS).is_some_and(|names| names.split(',').any(|known| known.trim() == name))
    }

    fn option(&self, provider: &str, name: &str) -> Option<&str> {
        self.properties.get(&format!("config.providers.{provider}.{name}")).filter(|value| !value.is_empty())
    }

    /// `place` is `PATH:KEY`, or only `KEY`.
    fn value(&self, provider: &str, place: &str) -> Result<String, String> {
        let (path, key) = place.split_once(':').unwrap_or(("", place));
        let value = match self.option(provider, "class").and_then(|class| class.strip_prefix(PACKAGE)) {
            Some("FileConfigProvider") => {
                let file = Properties::parse(&self.read(provider, Path::new(path))?);
                file.map_err(|error| format!("{path}: {error}"))?.get(key).map(str::to_owned)
            }
            Some("DirectoryConfigProvider") => Some(self.read(provider, &Path::new(path).join(key))?),
            Some("EnvVarConfigProvider") => {
                let value = (self.sources.variable)(key);
                if self.allows_variable(provider, key) { value } else { None }
            }
            _ => return Err(format!("`config.providers.{provider}.class` names no supported class. {SUPPORTED}")),
        };
        value.ok_or_else(|| format!("the provider `{provider}` has no value for `{place}`"))
    }

    fn allows_variable(&self, provider: &str, name: &str) -> bool {
        let allows = |pattern| Pattern::new(pattern).is_some_and(|pattern| pattern.is_match(name));
        self.option(provider, "param.allowlist.pattern").is_none_or(allows)
    }

    fn read(&self, provider: &str, path: &Path) -> Result<String, String> {
        let stays_inside = path.components().all(|part| part != Component::ParentDir);
        let allows = |paths: &str| stays_inside && paths.split(',').any(|allowed| path.starts_with(allowed.trim()));
        if !self.option(provider, "param.allowed.paths").is_none_or(allows) {
            return Err(format!("{} is not in `config.providers.{provider}.param.allowed.paths`", path.display()));
        }

        let text = (self.sources.file)(path).and_then(|content| crate::file::decode(&content));
        text.map_err(|error| format!("{}: {error}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(value: &str) -> Result<String, String> {
        let text = format!(
            "config.providers=f,d,e,x\nconfig.providers.f.class={PACKAGE}FileConfigProvider\n\
             config.providers.d.class={PACKAGE}DirectoryConfigProvider\nconfig.providers.d.param.allowed.paths=/run\n\
             config.providers.e.class={PACKAGE}EnvVarConfigProvider\nconfig.providers.e.param.allowlist.pattern=K.*\n\
             config.providers.x.class=a.Vault\nkey={value}"
        );
        let sources = Sources { file: &|_| Ok(b"a=${e:KEY}".to_vec()), variable: &|name| Some(name.to_lowercase()) };
        let properties = resolve_references(&Properties::parse(&text).unwrap(), &sources);
        properties.map(|properties| properties.get("key").unwrap().to_owned()).map_err(|error| error.message)
    }

    #[test]
    fn only_references_to_listed_providers_are_replaced_once() {
        let all = resolved("<${f:/s:a}|${d:/run:a}|${e:KEY}|${other:a}|${>");
        assert_eq!(all.unwrap(), "<${e:KEY}|a=${e:KEY}|key|${other:a}|${>");
    }

    #[test]
    fn a_reference_without_a_permitted_value_is_an_error() {
        for (reference, reason) in [
            ("${f:/s:b}", "no value"),
            ("${d:/etc:a}", "allowed.paths"),
            ("${d:/run:../etc/a}", "allowed.paths"),
            ("${e:HOME}", "no value"),
            ("${x:a}", "no supported class"),
        ] {
            assert!(resolved(reference).unwrap_err().contains(reason), "{reference}");
        }
    }
}
