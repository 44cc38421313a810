//! Distinguished names in the form of RFC 2253, exactly as Java prints them. ACLs and `super.users` contain these texts.

use data_encoding::HEXLOWER;
use x509_cert::der::oid::ObjectIdentifier;

use crate::certificate::{Element, OID, SEQUENCE, SET};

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

/// An object identifier in dotted form, and its value.
type Attribute<'a> = (String, Element<'a>);

/// Returns the text of a name, with the most specific part first. None if the name is malformed.
pub(crate) fn rfc2253(name: Element<'_>) -> Option<String> {
    let part = |attributes: &Vec<Attribute<'_>>| attributes.iter().map(print).collect::<Vec<_>>().join("+");
    Some(parts(name)?.iter().rev().map(part).collect::<Vec<_>>().join(","))
}

/// Returns the most specific common name.
pub(crate) fn common_name(name: Element<'_>) -> Option<String> {
    parts(name)?.into_iter().flatten().rfind(|(id, _)| id == COMMON_NAME).and_then(|(_, value)| text(value))
}

fn parts(name: Element<'_>) -> Option<Vec<Vec<Attribute<'_>>>> {
    name.children(SEQUENCE)?.into_iter().map(|part| part.children(SET)?.into_iter().map(attribute).collect()).collect()
}

fn attribute(element: Element<'_>) -> Option<Attribute<'_>> {
    let [id, value] = element.children(SEQUENCE)?[..] else { return None };
    Some((ObjectIdentifier::from_bytes(id.content_if(OID)?).ok()?.to_string(), value))
}

fn print((id, value): &Attribute<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(known, _)| known == id).map(|(_, keyword)| *keyword);
    match keyword.zip(text(*value)) {
        Some((keyword, text)) => format!("{keyword}={}", escape(&text)),
        None => format!("{}=#{}", keyword.unwrap_or(id), HEXLOWER.encode(value.whole)),
    }
}

/// Invalid texts give None, because replacement characters would give different certificates the same name.
fn text(value: Element<'_>) -> Option<String> {
    match value.tag {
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
    use super::*;
    use crate::store::wrap;

    const CN: &[u8] = &[0x55, 4, 3];
    const OU: &[u8] = &[0x55, 4, 11];
    const EMAIL: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1];

    fn part(attributes: &[(&[u8], u8, &[u8])]) -> Vec<u8> {
        let encode =
            |(id, tag, value): &(&[u8], u8, &[u8])| wrap(SEQUENCE, &[&wrap(OID, &[id]), &wrap(*tag, &[value])]);
        wrap(SET, &[&attributes.iter().flat_map(encode).collect::<Vec<u8>>()])
    }

    fn printed(parts: &[&[u8]]) -> String {
        rfc2253(Element::all(&wrap(SEQUENCE, parts)).unwrap()[0]).unwrap()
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
