//! Schemas of a registry, and their values. The version of the target selects a sample, and the part that the input
//! replaces.

use std::sync::LazyLock;

use data_encoding::BASE64;
use formats::{Payload, Schema, TypedSchema};
use registry::{Format, Role, Source};

use crate::descriptors;
use crate::wire::{self, Encoded};

/// A decoded value can have 2 million tokens.
pub const MEMORY_MAX: usize = 256 << 20;
/// Each sample has a schema, a JSON value and its bytes. The last version is Protobuf's descriptor.
pub const VERSIONS: usize = 10;

const SAMPLES: [(Format, &str, &str); 3] = [
    (
        Format::Protobuf,
        r#"package p;import "google/type/date.proto";import "confluent/type/decimal.proto";option go_package="p";
message A{optional A a=1;map<int32,E> m=2;oneof o{bytes b=3[default="\1"];google.type.Date d=4;}extensions 9 to 11;
repeated group G=5{required confluent.type.Decimal n=1;}}enum E{X=0;reserved 2;}extend A{optional float f=9[default=1];}"#,
        r#"{"a":{"b":"AA=="},"m":{"1":"X"},"d":"2026-03-01","g":[{"n":-1.50}]}"#,
    ),
    (
        Format::Json,
        r##"{"$id":"a/b","properties":{"a":{"oneOf":[{"$ref":"#"},{"enum":[1]}],"not":{"const":2}},"d":{"format":"date"},
"l":{"type":["array","null"],"items":[{"$ref":"b#/properties/d"}],"maxItems":3}},"patternProperties":{"^x+":false}}"##,
        r#"{"a":{"d":"2026-03-01"},"l":["2026-03-02",1.5]}"#,
    ),
    (
        Format::Avro,
        r#"{"type":"record","name":"p.A","fields":[{"name":"a","type":["null","A"],"default":null},{"name":"m","type":
{"type":"map","values":{"type":"array","items":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}}}},
{"name":"e","type":{"type":"enum","name":"E","symbols":["X"]}},{"name":"d","type":{"type":"int","logicalType":"date"}}]}"#,
        r#"{"a":{"m":{},"e":"X","d":"0001-01-01"},"m":{"k":[-1.50]},"e":"X","d":"2026-03-01"}"#,
    ),
];

static SCHEMAS: LazyLock<[Schema; 3]> =
    LazyLock::new(|| SAMPLES.map(|(format, text, _)| parse(format, text).expect("the samples are valid")));

fn parse(format: Format, text: &str) -> Result<Schema, String> {
    Schema::parse(&Source { format, text: text.to_owned(), references: Vec::new() })
}

pub fn seed(version: usize, source: &mut wire::Source) -> Encoded {
    let (_, text, value) = SAMPLES[version % 3];
    let schema = &SCHEMAS[version % 3];
    let bytes = match version / 3 {
        0 => Some(text.into()),
        1 => Some(value.into()),
        2 => schema.encode(value).ok(),
        _ => {
            schema.serialized().ok().and_then(|text| descriptors::varied(&BASE64.decode(text.as_bytes()).ok()?, source))
        }
    };
    Encoded { bytes: bytes.expect("the samples are valid"), lengths: Vec::new() }
}

/// The error is a schema that changes when the registry stores it.
pub fn run(version: usize, input: &[u8]) -> Result<String, String> {
    let sample = &SCHEMAS[version % 3];
    let text = String::from_utf8_lossy(input);
    let refusal = match version / 3 {
        0 => try_schema(version % 3, &text)?,
        1 => sample.encode(&text).and_then(|bytes| sample.to_json(&bytes)).err(),
        2 => sample.to_json(input).and_then(|json| sample.encode(&json)).err(),
        _ => try_schema(version % 3, &BASE64.encode(input))?,
    };
    // A reason quotes the input, so only its number of words counts.
    Ok(refusal.map_or_else(|| format!("ok {}", input.len()), |why| why.split(' ').take(30).map(|_| 'w').collect()))
}

fn try_schema(sample: usize, text: &str) -> Result<Option<String>, String> {
    let (format, _, value) = SAMPLES[sample];
    let (stored, schema) = match parse(format, text).and_then(|schema| Ok((schema.parsed(false)?, schema))) {
        Ok(valid) => valid,
        Err(why) => return Ok(Some(why)),
    };
    if let Some(flaw) = stored.flaws.first() {
        return Ok(Some(flaw.reason.clone()));
    }
    if parse(format, &stored.text)?.parsed(false)?.identity != stored.identity {
        return Err(format!("changes its identity as {}", stored.text));
    }
    let bytes = SCHEMAS[sample].encode(value)?;
    let _ = (schema.encode(value), schema.to_json(&bytes), Payload::default().row(|out| schema.example(&bytes, out)));
    Ok(schema.incompatibilities(&SCHEMAS[sample], Role::Reader).pop())
}
