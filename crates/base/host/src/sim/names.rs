//! The names of the files and directories on a simulated disk, and their changes.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file::Inode;

#[derive(Clone)]
pub(super) enum Node {
    Dir,
    File(Arc<Inode>),
}

pub(super) type Names = BTreeMap<PathBuf, Node>;

/// A change of a name since the last flush of its directory.
pub(super) enum NameChange {
    Add(PathBuf, Node),
    Remove(PathBuf),
    Rename(PathBuf, PathBuf),
}

impl Hash for NameChange {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match self {
            NameChange::Add(path, _) => (0, path).hash(hasher),
            NameChange::Remove(path) => (1, path).hash(hasher),
            NameChange::Rename(from, to) => (2, from, to).hash(hasher),
        }
    }
}

impl fmt::Display for NameChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NameChange::Add(path, _) => write!(f, "create {}", path.display()),
            NameChange::Remove(path) => write!(f, "remove {}", path.display()),
            NameChange::Rename(from, to) => write!(f, "rename {} to {}", from.display(), to.display()),
        }
    }
}

impl NameChange {
    pub(super) fn directory(&self) -> Option<&Path> {
        let (NameChange::Add(path, _) | NameChange::Remove(path) | NameChange::Rename(path, _)) = self;
        path.parent()
    }

    pub(super) fn removes(&self, dir: &Path) -> bool {
        matches!(self, NameChange::Remove(path) | NameChange::Rename(path, _) if dir.starts_with(path))
    }

    /// Moves with its directory, so that it cannot reach a new directory of the same name.
    /// Returns false if `later` removes the directory.
    pub(super) fn follow(&mut self, later: &NameChange) -> bool {
        let NameChange::Rename(from, to) = later else {
            return !self.directory().is_some_and(|dir| later.removes(dir));
        };

        let paths = match self {
            NameChange::Add(path, _) | NameChange::Remove(path) => vec![path],
            NameChange::Rename(old, new) => vec![old, new],
        };
        for path in paths.into_iter().filter(|path| *path != from) {
            if let Ok(below) = path.strip_prefix(from) {
                *path = to.join(below);
            }
        }
        true
    }

    pub(super) fn apply(&self, names: &mut Names) {
        match self {
            NameChange::Add(path, node) => {
                names.insert(path.clone(), node.clone());
            }
            NameChange::Remove(path) => {
                for name in tree(names, path) {
                    names.remove(&name);
                }
            }
            NameChange::Rename(from, to) => rename(names, from, to),
        }
    }
}

pub(super) fn files(names: &Names) -> impl Iterator<Item = (&PathBuf, &Inode)> {
    names.iter().filter_map(|(path, node)| match node {
        Node::File(inode) => Some((path, &**inode)),
        Node::Dir => None,
    })
}

/// Returns a name and all names below it. They are adjacent, because paths sort by their components.
fn tree(names: &Names, root: &Path) -> Vec<PathBuf> {
    names.range(root.to_owned()..).map(|(name, _)| name).take_while(|name| name.starts_with(root)).cloned().collect()
}

fn rename(names: &mut Names, from: &Path, to: &Path) {
    for name in tree(names, from) {
        let Some(node) = names.remove(&name) else { continue };
        let below = name.strip_prefix(from).unwrap_or(Path::new(""));
        let target = if below.as_os_str().is_empty() { to.to_owned() } else { to.join(below) };
        names.insert(target, node);
    }
}

/// Returns the names whose parent directories exist.
pub(super) fn reachable(names: &Names) -> Names {
    let has_parents =
        |name: &Path| name.ancestors().skip(1).all(|above| above.parent().is_none() || names.contains_key(above));
    names.iter().filter(|(name, _)| has_parents(name)).map(|(n, node)| (n.clone(), node.clone())).collect()
}
