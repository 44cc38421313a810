//! Finds the target of a `$ref` in the schema and its registered references, never in a file or on the network.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

use columns::json::{Document, Kind};
use percent_encoding::percent_decode_str;
use registry::LEVELS_MAX;

/// Each nested `$id` copies the address around it.
const ADDRESS_BYTES_MAX: usize = 512;

/// What an object inherits from the objects around it.
#[derive(Clone, Default)]
struct Scope {
    address: Rc<str>,
    /// The address for the object's own `$ref`. Older drafts ignore an `$id` beside it.
    base: Rc<str>,
    /// The token that `#` means.
    root: usize,
    /// The token of the whole file.
    file: usize,
    /// Whether the draft is 2019-09 or later.
    is_modern: bool,
}

/// An index of an object that has each file under its name. The schema itself is first.
pub struct Files<'a> {
    json: Document<'a>,
    members: BTreeMap<usize, BTreeMap<Cow<'a, str>, usize>>,
    scopes: BTreeMap<usize, Scope>,
    addresses: BTreeMap<String, usize>,
}

impl<'a> Files<'a> {
    pub fn new(json: Document<'a>) -> Result<Files<'a>, String> {
        let mut files = Files { json, members: BTreeMap::new(), scopes: BTreeMap::new(), addresses: BTreeMap::new() };
        for file in json.members(0) {
            let name = json.text(file - 1);
            let address = join(&files.scopes.values().next().cloned().unwrap_or_default().address, &name);
            files.addresses.extend([(join("", &name), file), (address.clone(), file)]);
            files.index(file, Scope { address: address.into(), root: file, file, ..Scope::default() }, 1)?;
        }
        Ok(files)
    }

    fn index(&mut self, at: usize, mut scope: Scope, level: usize) -> Result<(), String> {
        let json = self.json;
        let children = match json.token(at).kind {
            Kind::Array | Kind::Object if level > LEVELS_MAX => {
                return Err(format!("the schema has more than {LEVELS_MAX} levels of nesting"));
            }
            Kind::Array => json.elements(at),
            Kind::Object => {
                self.members.insert(at, json.members(at).map(|at| (json.text(at - 1), at)).collect());
                self.enter(at, &mut scope)?;
                json.members(at)
            }
            _ => return Ok(()),
        };
        for child in children {
            self.index(child, scope.clone(), level + 1)?;
        }
        Ok(())
    }

    fn enter(&mut self, at: usize, scope: &mut Scope) -> Result<(), String> {
        scope.is_modern = self.text(at, "$schema").map_or(scope.is_modern, |draft| draft.contains("/draft/20"));
        let old_id = self.text(at, "id").filter(|id| at == scope.file || id.starts_with('#'));
        let id = self.text(at, "$id").or(old_id).unwrap_or_default();
        let (address, anchor) = id.split_once('#').unwrap_or((&id, ""));

        let outer = Rc::clone(&scope.address);
        if !address.is_empty() && anchor.is_empty() {
            scope.address = join(&scope.address, address).into();
            scope.root = at;
            self.addresses.entry(scope.address.to_string()).or_insert(at);
        }
        scope.base = if scope.is_modern || at == scope.file { Rc::clone(&scope.address) } else { outer };
        if scope.address.len() > ADDRESS_BYTES_MAX {
            return Err(format!("an `$id` or the name of a reference has more than {ADDRESS_BYTES_MAX} bytes"));
        }

        let anchors = [self.text(at, "$anchor"), self.text(at, "$dynamicAnchor"), Some(anchor.into())];
        for anchor in anchors.iter().flatten().filter(|anchor| !anchor.is_empty()) {
            self.addresses.insert(format!("{}#{anchor}", scope.root), at);
        }
        self.scopes.insert(at, scope.clone());
        Ok(())
    }

    pub fn member(&self, object: usize, name: &str) -> Option<usize> {
        self.members.get(&object)?.get(name).copied()
    }

    /// Returns a member that is a string.
    pub fn text(&self, object: usize, name: &str) -> Option<Cow<'a, str>> {
        self.member(object, name).filter(|at| self.json.is_string(*at)).map(|at| self.json.text(at))
    }

    pub fn is_modern(&self, object: usize) -> bool {
        self.scopes.get(&object).is_some_and(|scope| scope.is_modern)
    }

    /// Returns the token that a reference in an object means.
    pub fn target(&self, object: usize, reference: &str) -> Option<usize> {
        let scope = self.scopes.get(&object)?;
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let fragment = percent_decode_str(fragment).decode_utf8().ok()?;
        // Many generators give each property an `$id`, but still mean the whole file with `#`.
        let roots = match address {
            "" => [Some(scope.root), Some(scope.file), None],
            _ => [&*scope.base, &*scope.address, ""].map(|base| self.addresses.get(&join(base, address)).copied()),
        };
        roots.into_iter().flatten().find_map(|root| match fragment.strip_prefix('/') {
            Some(pointer) => pointer.split('/').try_fold(root, |at, step| self.child(at, step)),
            None if fragment.is_empty() => Some(root),
            None => self.addresses.get(&format!("{root}#{fragment}")).copied(),
        })
    }

    /// Returns the token that `#` means in an object.
    pub fn root(&self, object: usize) -> Option<usize> {
        self.scopes.get(&object).map(|scope| scope.root)
    }

    /// Replaces the target of a dynamic reference with the same anchor in the first of these roots that has it.
    pub fn dynamic_target(&self, target: usize, reference: &str, roots: &[usize]) -> usize {
        let anchor = reference.split_once('#').unwrap_or_default().1;
        let is_anchor = |at: &usize| match anchor {
            "" => self.member(*at, "$recursiveAnchor").is_some_and(|flag| self.json.token(flag).kind == Kind::True),
            _ => self.text(*at, "$dynamicAnchor").as_deref() == Some(anchor),
        };
        if !is_anchor(&target) {
            return target;
        }

        let outermost = roots.iter().filter_map(|root| self.target(*root, &format!("#{anchor}"))).find(is_anchor);
        outermost.unwrap_or(target)
    }

    fn child(&self, at: usize, step: &str) -> Option<usize> {
        match (self.json.token(at).kind, step) {
            (Kind::Array, _) => self.json.elements(at).take(10_000).nth(step.parse().ok()?),
            // Confluent's registry takes either name for the other.
            (_, "$defs" | "definitions") => {
                [step, "$defs", "definitions"].iter().find_map(|name| self.member(at, name))
            }
            _ => self.member(at, &step.replace("~1", "/").replace("~0", "~")),
        }
    }
}

/// Resolves an address against a base (RFC 3986, section 5.2).
fn join(base: &str, address: &str) -> String {
    if address.contains(':') {
        return address.to_owned();
    }
    let mut parts = Vec::from_iter(base.split('/'));
    let origin = if base.contains("://") { 3 } else { 0 };
    parts.truncate(if address.starts_with('/') { origin } else { origin.max(parts.len() - 1) });

    for part in address.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.len() > origin && parts.last() != Some(&"..") => _ = parts.pop(),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// Whether a reference leads to the schema of a draft.
/// A pointer that only contains such an address would evade the limits.
pub fn is_draft(address: &str) -> bool {
    ["http://json-schema.org/draft", "https://json-schema.org/draft"].iter().any(|draft| address.starts_with(draft))
}
