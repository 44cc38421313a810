//! Schemas: the pages of the registry, and the viewer's access to it.

mod access;
mod difference;
mod subjects;
mod versions;

pub(crate) use sandbox::{
    BATCH_RECORDS, Decoding, Field, FieldJson, Fields, Output, decode_for, encode, in_turn, outline, unquoted,
};

pub(crate) use self::access::{Registry, has_registry};
use crate::prelude::*;

pub(crate) fn routes(routes: &mut Routes) {
    subjects::routes(routes);
    versions::routes(routes);
}

/// Explains [`Decoding::undecoded`].
pub(crate) fn undecoded_note(cx: &Context, topic: &str, reason: Option<&str>) -> Html {
    html! {
        @if let Some(reason) = reason {
            p.note {
                (t!(cx, "Some messages of {topic} seem to have a schema id, but are not decoded: {reason}.", topic = name(topic), reason = reason))
                " " (registry_hint(cx))
            }
        }
    }
}

/// Says how the console gets the schemas of another registry.
pub(crate) fn registry_hint(cx: &Context) -> Html {
    t!(
        cx,
        "If another registry has the schemas, start the broker with `--schema-registry URL`, or set `yeoul.console.registry.url`."
    )
}

fn format_name(format: &str) -> Html {
    name(match format {
        "AVRO" => "Avro",
        "PROTOBUF" => "Protobuf",
        "JSON" => "JSON Schema",
        other => other,
    })
}
