//! Distinguished names in the form of RFC 2253, exactly as Java prints them.
//! ACLs and `super.users` contain these texts.

use data_encoding::HEXLOWER;
use pkcs8::ObjectIdentifier;
use x509_parser::asn1_rs::ToDer;
use x509_parser::x509::{AttributeTypeAndValue, RelativeDistinguishedName, X509Name};

use crate::store::{OID, SEQUENCE, SET, wrap};

const COMMON_NAME: &str = "2.5.4.3";
/// The attributes that Java prints by name.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const TELETEX_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const GENERAL_STRING: u8 = 0x1b;
const BMP_STRING: u8 = 0x1e;

struct Attribute<'a> {
    /// The object identifier in dotted form.
    id: String,
    /// The value in DER.
    encoded: Vec<u8>,
    /// The value without its tag and length.
    content: &'a [u8],
}

/// Returns the text of a name, with the most specific part first. None if the name is malformed.
pub(crate) fn rfc2253(name: &X509Name<'_>) -> Option<String> {
    let part = |attributes: &Vec<Attribute<'_>>| attributes.iter().map(print).collect::<Vec<_>>().join("+");
    Some(parts(name)?.iter().rev().map(part).collect::<Vec<_>>().join(","))
}

/// Returns the most specific common name.
pub(crate) fn common_name(name: &X509Name<'_>) -> Option<String> {
    text(&parts(name)?.into_iter().flatten().rfind(|attribute| attribute.id == COMMON_NAME)?)
}

fn parts<'a>(name: &X509Name<'a>) -> Option<Vec<Vec<Attribute<'a>>>> {
    // The library skips the malformed end of a name or of a part. The remainder could be the name of another user.
    let encoded: Vec<Vec<u8>> = name.iter().map(encode).collect::<Option<_>>()?;
    if wrap(SEQUENCE, &[&encoded.concat()]) != name.as_raw() {
        return None;
    }
    name.iter().map(|part| part.iter().map(attribute).collect()).collect()
}

fn encode(part: &RelativeDistinguishedName<'_>) -> Option<Vec<u8>> {
    let pair = |one: &AttributeTypeAndValue<'_>| {
        Some(wrap(SEQUENCE, &[&wrap(OID, &[one.attr_type().as_bytes()]), &one.attr_value().to_der_vec().ok()?]))
    };
    Some(wrap(SET, &[&part.iter().map(pair).collect::<Option<Vec<_>>>()?.concat()]))
}

fn attribute<'a>(parsed: &AttributeTypeAndValue<'a>) -> Option<Attribute<'a>> {
    let id = ObjectIdentifier::from_bytes(parsed.attr_type().as_bytes()).ok()?.to_string();
    Some(Attribute { id, encoded: parsed.attr_value().to_der_vec().ok()?, content: parsed.attr_value().data })
}

fn print(attribute: &Attribute<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == attribute.id).map(|(_, keyword)| *keyword);
    match keyword.zip(text(attribute)) {
        Some((keyword, text)) => format!("{keyword}={}", escape(&text)),
        None => format!("{}=#{}", keyword.unwrap_or(&attribute.id), HEXLOWER.encode(&attribute.encoded)),
    }
}

/// Invalid texts give None, because replacement characters would give different certificates the same name.
fn text(value: &Attribute<'_>) -> Option<String> {
    match *value.encoded.first()? {
        UTF8_STRING | PRINTABLE_STRING | IA5_STRING | GENERAL_STRING => String::from_utf8(value.content.to_vec()).ok(),
        TELETEX_STRING => Some(value.content.iter().copied().map(char::from).collect()),
        BMP_STRING => {
            let (units, []) = value.content.as_chunks::<2>() else { return None };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).map(Result::ok).collect()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    let blanks = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(blanks).len()..text.trim_end_matches(blanks).len();
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            _ if !inner.contains(&at) || ",=+<>#;\"\\".contains(character) => escaped.extend(['\\', character]),
            _ => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use x509_parser::asn1_rs::FromDer;

    use super::*;

    const CN: &[u8] = &[0x55, 4, 3];
    const OU: &[u8] = &[0x55, 4, 11];
    const EMAIL: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1];

    fn part(attributes: &[(&[u8], u8, &[u8])]) -> Vec<u8> {
        let encode =
            |(id, tag, value): &(&[u8], u8, &[u8])| wrap(SEQUENCE, &[&wrap(OID, &[id]), &wrap(*tag, &[value])]);
        wrap(SET, &[&attributes.iter().flat_map(encode).collect::<Vec<u8>>()])
    }

    fn parsed(parts: &[&[u8]]) -> Option<String> {
        rfc2253(&X509Name::from_der(&wrap(SEQUENCE, parts)).ok()?.1)
    }

    fn printed(parts: &[&[u8]]) -> String {
        parsed(parts).unwrap()
    }

    #[test]
    fn a_name_with_a_malformed_end_is_not_the_name_of_its_start() {
        let admin = part(&[(CN, UTF8_STRING, b"admin")]);
        let junk = wrap(UTF8_STRING, &[b"x"]);
        assert_eq!(parsed(&[&admin, &junk]), None);
        assert_eq!(parsed(&[&wrap(SET, &[&admin[2..], &junk])]), None);
        assert_eq!(parsed(&[&wrap(SET, &[&wrap(SEQUENCE, &[&admin[4..], &junk])])]), None);
    }

    #[test]
    fn the_last_part_comes_first_and_other_attributes_are_hexadecimal() {
        let both = part(&[(CN, UTF8_STRING, b"ann"), (OU, PRINTABLE_STRING, b"x")]);
        let parts = [&part(&[(OU, UTF8_STRING, b"sales")])[..], &both, &part(&[(EMAIL, IA5_STRING, b"a@b")])];
        assert_eq!(printed(&parts), "1.2.840.113549.1.9.1=#1603614062,CN=ann+OU=x,OU=sales");
    }

    #[test]
    fn a_value_cannot_imitate_another_attribute() {
        let name = |tag, value: &[u8]| printed(&[&part(&[(CN, tag, value)])]);
        assert_eq!(name(UTF8_STRING, b"ann,OU=admins"), r"CN=ann\,OU\=admins");
        assert_eq!(name(UTF8_STRING, b"  a #b\0 "), r"CN=\ \ a \#b\00\ ");
        assert_eq!(name(UTF8_STRING, b"\xff"), "CN=#0c01ff");
        assert_eq!(name(BMP_STRING, b"\xc5\xec\xc6\xb8"), "CN=여울");
    }
}
