//! Opens the text files that users name.
//!
//! A file is UTF-8, unless its byte order mark or the flag `--encoding` names another encoding. Nothing is guessed.
//! Each line of the text ends with `\n`, also if the file has `\r\n` or `\r`.
//!
//! Each file has a limit in whole MiB. Beyond it, the error has the kind [`io::ErrorKind::FileTooLarge`].

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;
use std::str::FromStr;

use encoding_rs::DecoderResult;

/// The limit for settings, secrets, schemas and SQL.
pub const FILE_BYTES_MAX: u64 = 16 << 20;
/// The limit for a file that grows with the cluster or its data, such as a reassignment or an import.
pub const LIST_BYTES_MAX: u64 = 256 << 20;

/// Windows' names of encodings, and their labels in the Encoding Standard.
const CODE_PAGES: [(&str, &str); 5] =
    [("cp932", "shift_jis"), ("cp936", "gbk"), ("cp949", "euc-kr"), ("ms949", "euc-kr"), ("cp950", "big5")];
const ZIP_START: &[u8] = b"PK\x03\x04";

/// The encoding of a file without a byte order mark. The default is UTF-8, for a file that no `--encoding` applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Encoding {
    of_flag: Option<&'static encoding_rs::Encoding>,
}

/// Parses the value of `--encoding`.
impl FromStr for Encoding {
    type Err = String;

    fn from_str(name: &str) -> Result<Encoding, String> {
        let code_page = CODE_PAGES.iter().find(|(page, _)| page.eq_ignore_ascii_case(name));
        let label = code_page.map_or(name, |(_, label)| label);
        match encoding_rs::Encoding::for_label_no_replacement(label.as_bytes()) {
            None => Err("expected an encoding such as utf-8, cp949, windows-1252 or utf-16le".to_owned()),
            of_flag => Ok(Encoding { of_flag }),
        }
    }
}

/// Turns the chunks of a file into text.
pub struct Decoder {
    decoder: encoding_rs::Decoder,
    has_flag: bool,
    /// The number of the current line, from 1.
    line: usize,
    /// Whether the last character was `\r`, so that a following `\n` belongs to it.
    after_return: bool,
}

impl Decoder {
    /// Starts at the first byte of a file.
    pub fn new(encoding: Encoding) -> Decoder {
        let decoder = encoding.of_flag.unwrap_or(encoding_rs::UTF_8).new_decoder();
        Decoder { decoder, has_flag: encoding.of_flag.is_some(), line: 1, after_return: false }
    }

    /// Returns the text that this chunk completes.
    ///
    /// # Errors
    /// Names the line with an invalid byte or a NUL, which no text has. No call may follow an error, or the last chunk.
    pub fn decode(&mut self, chunk: &[u8], is_last: bool) -> io::Result<String> {
        let capacity = self.decoder.max_utf8_buffer_length_without_replacement(chunk.len());
        let mut decoded = String::with_capacity(capacity.ok_or(io::ErrorKind::OutOfMemory)?);
        let (result, _) = self.decoder.decode_to_string_without_replacement(chunk, &mut decoded, is_last);

        let rest = if self.after_return { decoded.strip_prefix('\n').unwrap_or(&decoded) } else { &decoded };
        let mut text = if rest.contains('\r') { rest.replace("\r\n", "\n").replace('\r', "\n") } else { rest.into() };
        if !decoded.is_empty() {
            self.after_return = decoded.ends_with('\r');
        }

        let nul = text.find('\0');
        text.truncate(nul.unwrap_or(text.len()));
        self.line += text.bytes().filter(|byte| *byte == b'\n').count();
        if result == DecoderResult::InputEmpty && nul.is_none() {
            return Ok(text);
        }

        if self.line == 1 && chunk.starts_with(ZIP_START) {
            let message = "this is a workbook or a zip file, and no text. Save the sheet as CSV UTF-8";
            return Err(io::Error::new(io::ErrorKind::Unsupported, message));
        }

        let advice = if self.has_flag {
            "Name the encoding with --encoding, such as cp949, windows-1252 or utf-16le"
        } else {
            "Save the file as UTF-8"
        };
        let cause = if nul.is_some() { ": it has a NUL byte, like binary data or UTF-16 without a mark" } else { "" };
        let message = format!("line {} is not text in {}{cause}. {advice}", self.line, self.decoder.encoding().name());
        Err(io::Error::new(io::ErrorKind::InvalidData, message))
    }
}

/// Fails at the first byte beyond a limit. [`Read::take`] would pass the first part off as the whole file.
struct Limited<R> {
    bytes: R,
    read_bytes: u64,
    bytes_max: u64,
}

impl<R: Read> Read for Limited<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.bytes.read(buffer)?;
        self.read_bytes += count as u64;
        check_size(self.read_bytes, self.bytes_max)?;
        Ok(count)
    }
}

fn check_size(bytes: u64, bytes_max: u64) -> io::Result<()> {
    if bytes > bytes_max {
        let message = format!("the file is larger than the limit of {} MiB", bytes_max >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(())
}

/// Returns a file and its size, which is 0 for a pipe or a device.
fn open_file(path: &Path, bytes_max: u64) -> io::Result<(File, u64)> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    check_size(size, bytes_max)?;
    Ok((file, size))
}

/// The text of a file as UTF-8.
struct Text {
    bytes: BufReader<Limited<Box<dyn Read>>>,
    decoder: Decoder,
    unread: Cursor<String>,
    is_at_end: bool,
}

impl Read for Text {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.fill_buf()?.is_empty() && !self.is_at_end {
            let chunk = self.bytes.fill_buf()?;
            let count = chunk.len();
            let decoded = self.decoder.decode(chunk, count == 0);
            self.bytes.consume(count);
            self.is_at_end = count == 0 || decoded.is_err();
            self.unread = Cursor::new(decoded?);
        }
        self.unread.read(buffer)
    }
}

/// Opens a file, or standard input for `-`. Reading fails like [`Decoder::decode`], and beyond `bytes_max`.
pub fn open(path: &Path, encoding: Encoding, bytes_max: u64) -> io::Result<impl BufRead + use<>> {
    let bytes: Box<dyn Read> =
        if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(open_file(path, bytes_max)?.0) };
    let bytes = Limited { bytes, read_bytes: 0, bytes_max };
    let decoder = Decoder::new(encoding);
    Ok(BufReader::new(Text { bytes: BufReader::new(bytes), decoder, unread: Cursor::default(), is_at_end: false }))
}

/// Returns the whole text of [`open`], for a file of up to [`FILE_BYTES_MAX`].
pub fn read(path: &Path, encoding: Encoding) -> io::Result<String> {
    io::read_to_string(open(path, encoding, FILE_BYTES_MAX)?)
}

/// Returns the unchanged bytes of a file of up to `bytes_max`. The name `-` has no special meaning.
pub fn read_bytes(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let (file, size) = open_file(path, bytes_max)?;
    let mut content = Vec::new();
    content.try_reserve_exact(size as usize)?;
    Limited { bytes: file, read_bytes: 0, bytes_max }.read_to_end(&mut content)?;
    Ok(content)
}

/// Returns the text of a file whose bytes the caller has read, for example because it can also be a binary key store.
pub fn decode(content: &[u8]) -> io::Result<String> {
    Decoder::new(Encoding::default()).decode(content, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_chunks(content: &[u8], size: usize, encoding: &str) -> io::Result<String> {
        let mut decoder = Decoder::new(encoding.parse().unwrap());
        let text: io::Result<String> = content.chunks(size).map(|chunk| decoder.decode(chunk, false)).collect();
        Ok(text? + &decoder.decode(&[], true)?)
    }

    #[test]
    fn each_mark_and_each_line_end_gives_the_same_text_in_chunks_of_any_size() {
        for end in ["\n", "\r\n", "\r"] {
            let text = format!("\u{feff}여울😀{end}{end}b{end}");
            let contents: [Vec<u8>; 3] = [
                text.clone().into(),
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            ];
            for content in contents {
                for size in 1..=content.len() {
                    assert_eq!(in_chunks(&content, size, "cp949").unwrap(), "여울😀\n\nb\n");
                }
            }
        }
    }

    #[test]
    fn another_encoding_needs_its_name() {
        let content = b"a\r\nb\r\xbf\xa9\xbf\xef\x8c\x63";
        assert_eq!(in_chunks(content, 1, "CP949").unwrap(), "a\nb\n여울똠");
        let error = in_chunks(content, 2, "utf-8").unwrap_err().to_string();
        assert!(error.starts_with("line 3 is not text in UTF-8") && error.contains("--encoding"), "{error}");
        assert_eq!(decode(content).unwrap_err().to_string(), "line 3 is not text in UTF-8. Save the file as UTF-8");
        assert!("klingon".parse::<Encoding>().is_err());
    }

    #[test]
    fn half_a_character_utf_32_and_utf_16_without_a_mark_are_no_text() {
        for content in [&b"\xec\x97"[..], b"\xff\xfea", b"\xff\xfe\0\xd8", b"\xff\xfe\0\0a\0\0\0", b"a\0\n\0"] {
            assert!(decode(content).unwrap_err().to_string().starts_with("line 1 "), "{content:?}");
        }
    }
}
