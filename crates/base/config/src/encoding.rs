//! The encodings in which Kafka Connect accepts the JSON of a record. Files have [other rules](crate::file).

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Removes a byte order mark, and converts UTF-16 and UTF-32. Other bytes stay, so the result can be invalid UTF-8.
///
/// Without a mark, it recognizes only the start of a JSON object (RFC 4627, section 3).
#[inline]
pub fn as_utf8(bytes: &[u8]) -> Cow<'_, [u8]> {
    let converted = match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => return rest.into(),
        [0xff, 0xfe, 0, 0, ..] | [b'{' | b' ' | b'\t'..=b'\r', 0, 0, 0, ..] => utf32(bytes, u32::from_le_bytes),
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, b'{' | b' ' | b'\t'..=b'\r', ..] => utf32(bytes, u32::from_be_bytes),
        [0xff, 0xfe, ..] | [b'{' | b' ' | b'\t'..=b'\r', 0, ..] => utf16(bytes, UTF_16LE),
        [0xfe, 0xff, ..] | [0, b'{' | b' ' | b'\t'..=b'\r', ..] => utf16(bytes, UTF_16BE),
        _ => None,
    };
    converted.map_or(Cow::Borrowed(bytes), |text| Cow::Owned(text.trim_start_matches(BYTE_ORDER_MARK).into()))
}

fn utf16(bytes: &[u8], encoding: &'static Encoding) -> Option<String> {
    encoding.decode_without_bom_handling_and_without_replacement(bytes).map(Cow::into_owned)
}

fn utf32(bytes: &[u8], number: fn([u8; 4]) -> u32) -> Option<String> {
    let (units, []) = bytes.as_chunks::<4>() else { return None };
    units.iter().copied().map(number).map(char::from_u32).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_encoding_of_unicode_gives_the_same_text() {
        for text in ["\u{feff}여울😀", "{여울😀}", "\r\n{}"] {
            let contents: [Vec<u8>; 5] = [
                text.into(),
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                text.chars().map(u32::from).flat_map(u32::to_le_bytes).collect(),
                text.chars().map(u32::from).flat_map(u32::to_be_bytes).collect(),
            ];
            for content in contents {
                assert_eq!(as_utf8(&content), text.trim_start_matches(BYTE_ORDER_MARK).as_bytes());
            }
        }
    }

    #[test]
    fn other_bytes_stay() {
        for bytes in [&b"\xbf\xa9\xbf\xef"[..], b"\xff\xfea", b"\xff\xfe\0\xd8", b"\0\0\0\0\x82"] {
            assert_eq!(as_utf8(bytes), bytes);
        }
    }
}
