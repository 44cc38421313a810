//! The names of subjects. `:.test:orders-value` is the subject `orders-value` in the context `.test`.

/// The context of a name without a prefix.
pub const DEFAULT_CONTEXT: &str = ".";
/// The scope whose settings apply to all contexts.
pub(crate) const ALL_CONTEXTS: &str = ":.__GLOBAL:";

/// How the subjects of a schema relate to the keys or the values of a topic. A greater relation is closer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relation {
    /// All subjects end with `-value`, and none is closer.
    OnlyValues,
    /// Any other subjects, or none.
    Foreign,
    /// The subject of a mirrored topic, or a name from `TopicRecordNameStrategy`.
    Similar,
    /// The subject that serializers use by default.
    Own,
}

/// The context, and the name inside it.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

/// The full name of `subject`, which is in `context` unless it names another one.
pub fn qualify(context: &str, subject: &str) -> String {
    match (context, split(subject)) {
        (DEFAULT_CONTEXT, (DEFAULT_CONTEXT, name)) => name.to_owned(),
        (context, (DEFAULT_CONTEXT, name)) | (_, (context, name)) => format!(":{context}:{name}"),
    }
}

/// Whether `scope` is this subject or its context. The default context is the empty scope.
pub(crate) fn is_in(subject: &str, scope: &str) -> bool {
    subject == scope || split(scope) == (split(subject).0, "")
}

/// The topic whose ACLs apply to `subject`.
pub fn topic_of(subject: &str) -> &str {
    let name = split(subject).1;
    name.strip_suffix("-value").or_else(|| name.strip_suffix("-key")).unwrap_or(name)
}

/// The names that `topic` can have had before MirrorMaker added prefixes: `west.east.orders` gives `east.orders` and
/// `orders`.
pub fn source_topics(topic: &str) -> impl Iterator<Item = &str> {
    topic.match_indices('.').map(|(dot, _)| &topic[dot + 1..])
}

/// Whether `TopicRecordNameStrategy` gives this subject to a record type of `topic`, as in `orders-shop.Refund`.
pub fn names_record_of(subject: &str, topic: &str) -> bool {
    let record = subject.strip_prefix(topic).and_then(|rest| rest.strip_prefix('-'));
    record.is_some_and(|name| !name.contains('-') && !["key", "value"].contains(&name))
}
