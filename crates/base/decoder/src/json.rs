//! Converts a message to JSON according to its schema. Pure.

use bytes::Bytes;
use data_encoding::BASE64;
use protocol::{DecodeError, Reader};

use super::schema::{Field, Message, Versions};

/// The first of Yeoul's own tags.
const OWN_TAG_MIN: u32 = 10_000;

/// The format of bytes that the coordinator stores for the members without decoding them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opaque {
    /// Base64.
    AsBase64,
    /// The decoded data of the consumer protocol, if possible.
    AsConsumers,
}

/// Decodes a message of this version.
///
/// # Errors
/// The reason why the bytes are invalid.
pub fn content(reader: &mut Reader, message: &Message, version: i16, opaque: Opaque) -> Result<String, String> {
    if !message.versions.contains(version) {
        return Err(format!("{} has no version {version}", message.name));
    }
    let decoder = Decoder { message, version, flexible: message.flexible.contains(version), opaque };
    decoder.object(reader, &message.fields).map_err(|error| format!("{}: {error}", message.name))
}

/// The schema, the version and the options for decoding a message.
struct Decoder<'a> {
    message: &'a Message,
    version: i16,
    flexible: bool,
    opaque: Opaque,
}

impl Decoder<'_> {
    /// Returns the fields in the order of the schema. Tagged fields are omitted if the message does not contain them.
    /// Kafka's tools do not know Yeoul's own tags, so the result omits them too.
    fn object(&self, reader: &mut Reader, fields: &[Field]) -> Result<String, DecodeError> {
        let tag = |field: &Field| field.tag.filter(|(_, versions)| versions.contains(self.version));
        let mut values: Vec<Option<String>> = Vec::with_capacity(fields.len());
        for field in fields {
            let is_inline = field.versions.contains(self.version) && tag(field).is_none();
            values.push(if is_inline { Some(self.value(reader, field)?) } else { None });
        }

        if self.flexible {
            for _ in 0..reader.uvarint()? {
                let number = reader.uvarint()?;
                let size = reader.uvarint()? as usize;
                let content = reader.take(size)?;
                let has_this_tag =
                    |field: &Field| tag(field).is_some_and(|(tag, _)| tag == number && tag < OWN_TAG_MIN);
                let Some(index) = fields.iter().position(has_this_tag) else { continue };

                let field = &fields[index];
                let value = self.value(&mut Reader::new(content), field)?;
                values[index] = if field.is_default(&value) { None } else { Some(value) };
            }
        }

        let pairs = fields.iter().zip(values).filter_map(|(field, value)| Some((field, value?)));
        let pairs = pairs.map(|(field, value)| format!("\"{}\":{value}", camel(field.name)));
        Ok(format!("{{{}}}", pairs.collect::<Vec<_>>().join(",")))
    }

    fn value(&self, reader: &mut Reader, field: &Field) -> Result<String, DecodeError> {
        match field.kind.strip_prefix('[').and_then(|kind| kind.strip_suffix(']')) {
            Some(element) => self.array(reader, field, element),
            None => self.single(reader, field, field.kind),
        }
    }

    fn array(&self, reader: &mut Reader, field: &Field, element: &str) -> Result<String, DecodeError> {
        let len = if self.flexible { i64::from(reader.uvarint()?) - 1 } else { i64::from(reader.i32()?) };
        let Ok(len) = usize::try_from(len) else { return self.null(field) };

        // Check the length before allocating: each element has at least one byte.
        reader.peek(len)?;
        let elements = (0..len).map(|_| self.single(reader, field, element)).collect::<Result<Vec<_>, _>>()?;
        Ok(format!("[{}]", elements.join(",")))
    }

    fn single(&self, reader: &mut Reader, field: &Field, kind: &str) -> Result<String, DecodeError> {
        Ok(match kind {
            "bool" => reader.bool()?.to_string(),
            "i8" => reader.i8()?.to_string(),
            "i16" => reader.i16()?.to_string(),
            "u16" => reader.u16()?.to_string(),
            "i32" => reader.i32()?.to_string(),
            "u32" => reader.u32()?.to_string(),
            "i64" => reader.i64()?.to_string(),
            "f64" => format!("{:?}", reader.f64()?),
            "uuid" => text(&reader.uuid()?.to_string()),
            "string" => match reader.opt_string(self.flexible)? {
                None => self.null(field)?,
                Some(it) => text(&it),
            },
            "bytes" => match reader.opt_bytes(self.flexible)? {
                None => self.null(field)?,
                Some(bytes) => self.bytes(field, &bytes),
            },
            _ => {
                if self.read_null_marker(reader, field)? {
                    return Ok("null".to_owned());
                }
                self.object(reader, self.message.struct_of(field).unwrap_or_default())?
            }
        })
    }

    /// Reads the null marker before a nullable struct: a byte, or a varint for a tagged field. Returns true for null.
    fn read_null_marker(&self, reader: &mut Reader, field: &Field) -> Result<bool, DecodeError> {
        let is_in = |versions: Versions| versions.contains(self.version);
        if !is_in(field.nullable) || field.kind.starts_with('[') {
            return Ok(false);
        }

        Ok(match field.tag {
            Some((_, versions)) if is_in(versions) => reader.uvarint()? == 0,
            _ => reader.i8()? < 0,
        })
    }

    fn null(&self, field: &Field) -> Result<String, DecodeError> {
        if !field.nullable.contains(self.version) {
            return Err(DecodeError::UnexpectedNull);
        }
        Ok("null".to_owned())
    }

    fn bytes(&self, field: &Field, bytes: &Bytes) -> String {
        let decoded = match self.opaque {
            Opaque::AsConsumers => consumer_protocol(field.name, bytes),
            Opaque::AsBase64 => None,
        };
        decoded.unwrap_or_else(|| text(&BASE64.encode(bytes)))
    }
}

/// Decodes the data of the consumer protocol. Returns `None` for other data.
fn consumer_protocol(field: &str, bytes: &Bytes) -> Option<String> {
    let name = match field {
        "subscription" => "ConsumerProtocolSubscription",
        "assignment" => "ConsumerProtocolAssignment",
        _ => return None,
    };
    let message = Message::of_name(name)?;
    let mut reader = Reader::new(bytes.clone());
    // Newer versions add fields at the end.
    let version = reader.i16().ok()?.min(3);
    content(&mut reader, message, version, Opaque::AsBase64).ok()
}

fn text(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Converts `voter_id` to `voterId`.
fn camel(name: &str) -> String {
    let mut after_underscore = false;
    let mut camel = String::with_capacity(name.len());
    for letter in name.chars() {
        match letter {
            '_' => after_underscore = true,
            _ if after_underscore => {
                camel.push(letter.to_ascii_uppercase());
                after_underscore = false;
            }
            _ => camel.push(letter),
        }
    }
    camel
}

#[cfg(test)]
mod tests {
    use super::super::schema::Table;
    use super::*;

    fn decoded(name: &str, version: i16, bytes: &'static [u8]) -> Result<String, String> {
        let message = Message::of_name(name).unwrap();
        content(&mut Reader::new(Bytes::from_static(bytes)), message, version, Opaque::AsBase64)
    }

    #[test]
    fn tagged_fields_are_printed_if_present() {
        let plain = decoded("VotersRecord", 0, b"\0\0\x01\0").unwrap();
        assert_eq!(plain, r#"{"version":0,"voters":[]}"#);
        let unknown = decoded("VotersRecord", 0, b"\0\0\x01\x01\x63\x02ab").unwrap();
        assert_eq!(unknown, plain);
    }

    #[test]
    fn a_tagged_struct_has_a_varint_as_null_marker() {
        let message = Table::Groups.message("coordinator-value", 5).unwrap();
        let bytes = b"\0\0\x01\x01\x01\0\0\0\0\x07\0\x01\0\x01\0";
        let decoded = content(&mut Reader::new(Bytes::from_static(bytes)), message, 0, Opaque::AsBase64).unwrap();
        assert!(
            decoded.ends_with(r#""rebalanceTimeoutMs":7,"serverAssignor":null,"classicMemberMetadata":null}"#),
            "{decoded}"
        );
    }

    #[test]
    fn null_is_accepted_only_in_nullable_fields() {
        let record = decoded("ConsumerProtocolSubscription", 0, b"\0\0\0\0\xff\xff\xff\xff").unwrap();
        assert_eq!(record, r#"{"topics":[],"userData":null}"#);
        assert!(decoded("ConsumerProtocolSubscription", 0, b"\xff\xff\xff\xff\xff\xff\xff\xff").is_err());
    }

    #[test]
    fn names_are_formatted_like_java() {
        assert_eq!(camel("k_raft_version"), "kRaftVersion");
    }
}
