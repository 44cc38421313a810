//! The clusters that the commands remember. Each profile is a file `NAME.properties` with Kafka's client settings.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use config::Properties;
use config::keys::client::BOOTSTRAP_SERVERS;
use text::shell_word;
use yeoul_tools::connection::{read_properties, resolve_references};
use yeoul_tools::terminal::failure::Failure;

use crate::private_files;

const EXTENSION: &str = ".properties";
/// The file with the name that `yeoul profile use` has chosen.
const CURRENT: &str = "current";

/// Returns an environment variable. An empty one counts as unset.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Reads client settings, and resolves references such as `${env:…}`.
pub fn read_settings(file: &Path) -> Result<Properties, Failure> {
    resolve_references(&read_properties(file)?).map_err(Failure::Failed)
}

/// Returns `bootstrap.servers` without blanks, unless it is empty.
pub fn servers_in(settings: &Properties) -> Option<String> {
    Some(settings.text(BOOTSTRAP_SERVERS)?.replace(' ', "")).filter(|servers| !servers.is_empty())
}

/// A usable profile.
pub struct Profile {
    pub file: PathBuf,
    /// `HOST:PORT`, separated by commas.
    pub servers: String,
    pub settings: Properties,
}

/// The folder with the profiles. `None` for a user without a home directory.
pub struct Profiles(pub Option<PathBuf>);

impl Profiles {
    /// Returns `profiles` in `$YEOUL_CONFIG_DIR`, `$XDG_CONFIG_HOME/yeoul` or `~/.config/yeoul`.
    pub fn of_user() -> Profiles {
        let places = [("YEOUL_CONFIG_DIR", ""), ("XDG_CONFIG_HOME", "yeoul"), ("HOME", ".config/yeoul")];
        Profiles(places.iter().find_map(|(name, rest)| Some(Path::new(&variable(name)?).join(rest).join("profiles"))))
    }

    fn folder(&self) -> Result<&Path, Failure> {
        self.0.as_deref().ok_or_else(|| Failure::failed("Profiles need a home directory. Set YEOUL_CONFIG_DIR."))
    }

    /// Returns the path of a profile, which need not exist. Fails for an invalid name.
    pub fn file(&self, name: &str) -> Result<PathBuf, Failure> {
        let is_plain = |letter: char| letter.is_alphanumeric() || "._-".contains(letter);
        if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_plain) {
            let rule = "starts with a letter or digit, and can also contain . _ -";
            return Err(Failure::Usage(format!("Invalid profile {name:?}. A name {rule}")));
        }
        Ok(self.folder()?.join(format!("{name}{EXTENSION}")))
    }

    fn existing_file(&self, name: &str) -> Result<PathBuf, Failure> {
        let file = self.file(name)?;
        if !file.exists() {
            return Err(Failure::Failed(format!("There is no profile `{name}`. `yeoul profile list` lists them.")));
        }
        Ok(file)
    }

    /// Returns the sorted names.
    pub fn names(&self) -> Result<Vec<String>, Failure> {
        let Some(folder) = self.0.as_deref().filter(|folder| folder.exists()) else { return Ok(Vec::new()) };

        let mut names = Vec::new();
        for entry in fs::read_dir(folder).map_err(failure_at(folder))? {
            names.extend(entry?.file_name().to_string_lossy().strip_suffix(EXTENSION).map(str::to_owned));
        }
        names.sort();
        Ok(names)
    }

    /// Reads a profile. Fails if it is missing, has no address, or is open to other users.
    pub fn read(&self, name: &str) -> Result<Profile, Failure> {
        let file = self.existing_file(name)?;
        let path = shell_word(&file.to_string_lossy());
        if fs::metadata(&file).map_err(failure_at(&file))?.permissions().mode() & 0o077 != 0 {
            return Err(Failure::Failed(format!("Other users can access the profile `{name}`. Run: chmod 600 {path}")));
        }

        let settings = read_settings(&file)?;
        let servers = servers_in(&settings).ok_or_else(|| {
            Failure::Failed(format!("The profile `{name}` has no address. Add {BOOTSTRAP_SERVERS} to {path}"))
        })?;
        Ok(Profile { file, servers, settings })
    }

    /// Creates or replaces a profile.
    pub fn write(&self, name: &str, content: &str) -> Result<(), Failure> {
        replace(&self.file(name)?, content)
    }

    /// Deletes a profile.
    pub fn remove(&self, name: &str) -> Result<(), Failure> {
        let file = self.existing_file(name)?;
        fs::remove_file(&file).map_err(failure_at(&file))
    }

    /// Returns the name that `yeoul profile use` has chosen.
    pub fn current(&self) -> Result<Option<String>, Failure> {
        let file = self.0.as_ref().map(|folder| folder.join(CURRENT));
        let Some(file) = file.filter(|file| file.exists()) else { return Ok(None) };
        let text = fs::read_to_string(&file).map_err(failure_at(&file))?;
        Ok(Some(text.trim().to_owned()).filter(|name| !name.is_empty()))
    }

    /// Chooses the current profile, or none.
    pub fn set_current(&self, name: Option<&str>) -> Result<(), Failure> {
        replace(&self.folder()?.join(CURRENT), name.unwrap_or_default())
    }
}

/// A concurrent command reads the old file or the new one. With an empty file, it would use another cluster.
fn replace(file: &Path, content: &str) -> Result<(), Failure> {
    let new = file.with_extension(format!("{}.new", std::process::id()));
    private_files::create(&new, content.as_bytes()).map_err(failure_at(&new))?;
    fs::rename(&new, file).map_err(failure_at(file))
}

fn failure_at(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::Failed(format!("{}: {error}", path.display()))
}
