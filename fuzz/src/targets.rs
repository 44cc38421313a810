//! The targets of the fuzzer. Each one creates seeds and tries inputs.

use bytes::Bytes;
use protocol::compression::{Compression, compress, decompress};

use crate::batches;
use crate::dispatch;
use crate::login;
use crate::schemas;
use crate::wire::schema::Message;
use crate::wire::{self, Encoded, Source};

/// Maximum size of decompressed output in bytes.
const OUTPUT_MAX: usize = 1 << 20;
/// Maximum additional memory of a decompressor in bytes. LZ4 keeps two blocks of up to 4 MiB.
const DECOMPRESSOR_MAX: usize = 16 << 20;

pub enum Target {
    /// A message and its schema file.
    Message(&'static str, Message),
    Compression(Compression),
    Schemas,
    Login,
    Batches,
}

/// The outcome of an input, coarse enough to recognize new ones.
pub type Outcome = String;

impl Target {
    pub fn all() -> Vec<Target> {
        let messages = wire::tables().into_iter().flat_map(|(file, messages)| {
            let valid = messages.into_iter().filter(|message| !message.versions.is_empty());
            valid.map(move |message| Target::Message(file, message))
        });
        let compressions = Compression::ALL.into_iter().map(Target::Compression);
        messages.chain(compressions).chain([Target::Schemas, Target::Login, Target::Batches]).collect()
    }

    pub fn name(&self) -> &str {
        match self {
            Target::Message(_, message) => &message.name,
            Target::Compression(compression) => compression.name(),
            Target::Schemas => "schemas",
            Target::Login => "login",
            Target::Batches => "batches",
        }
    }

    pub fn random_version(&self, source: &mut Source) -> i16 {
        match self {
            Target::Message(_, message) => {
                let count = message.versions.max - message.versions.min + 1;
                message.versions.min + source.below(count as usize) as i16
            }
            Target::Schemas => source.below(schemas::VERSIONS) as i16,
            Target::Compression(_) | Target::Login | Target::Batches => 0,
        }
    }

    /// Returns an input with a valid encoding.
    pub fn seed(&self, version: i16, source: &mut Source) -> Encoded {
        match self {
            Target::Schemas => schemas::seed(version as usize, source),
            Target::Login => login::seed(source),
            Target::Batches => batches::seed(source),
            Target::Message(_, message) => wire::random(message, version, source),
            Target::Compression(compression) => {
                let len = source.below(5000);
                let period = 1 + source.below(300);
                let data: Vec<u8> = (0..len).map(|index| (index % period) as u8).collect();
                Encoded { bytes: compress(*compression, &data).unwrap_or_default(), lengths: vec![0, 4, 6, 7, 16, 20] }
            }
        }
    }

    /// Returns the maximum memory for an input of this length in bytes.
    pub fn memory_max(&self, len: usize) -> usize {
        match self {
            // The budget of the reader for the input and for the encoded copy, and the bytes themselves.
            Target::Message(..) => 2 * (1 << 20).max(16 * len) + (1 << 20),
            Target::Compression(_) => 2 * OUTPUT_MAX + DECOMPRESSOR_MAX,
            Target::Schemas => schemas::MEMORY_MAX,
            Target::Login => login::MEMORY_MAX + 8 * len,
            Target::Batches => batches::MEMORY_MAX,
        }
    }

    /// Decodes the input. A decoding error is a valid outcome; `Err` means that the fuzzer has found a bug.
    pub fn run(&self, version: i16, input: &[u8]) -> Result<Outcome, String> {
        let outcome = match self {
            Target::Schemas => schemas::run(version as usize, input),
            Target::Login => login::run(input),
            Target::Batches => Ok(batches::run(input)),
            Target::Message(file, message) => run_message(file, message, version, input),
            Target::Compression(compression) => match decompress(*compression, input, OUTPUT_MAX) {
                Ok(output) if output.len() > OUTPUT_MAX => Err(format!("{} bytes exceed the limit", output.len())),
                Ok(output) => Ok(format!("ok {}", output.len())),
                Err(error) => Ok(error.to_string()),
            },
        };
        outcome.map(|outcome| coarse(&outcome))
    }
}

/// Replaces every number by its count of digits, so that only the magnitude matters.
fn coarse(outcome: &str) -> Outcome {
    let mut text = String::new();
    let mut digits = 0;
    for letter in outcome.chars().chain(['.']) {
        if letter.is_ascii_digit() {
            digits += 1;
            continue;
        }
        if digits > 0 {
            text += &std::mem::take(&mut digits).to_string();
        }
        text.push(letter);
    }
    text
}

/// Checks that a decoded message survives encoding and decoding.
fn run_message(file: &str, message: &Message, version: i16, input: &[u8]) -> Result<Outcome, String> {
    let decode = |bytes: &Bytes| dispatch::decode(file, message, bytes.clone(), version);
    let decoded = match decode(&Bytes::copy_from_slice(input)) {
        Ok(decoded) => decoded,
        Err(error) => return Ok(error.to_string()),
    };
    let written = match (decoded.encode)(version) {
        Ok(written) => written,
        Err(error) => return Ok(format!("not encoded: {error}")),
    };
    match decode(&written).map(|again| (again.encode)(version)) {
        Ok(Ok(again)) if again == written => Ok(format!("ok {}", written.len())),
        // The budget depends on the size of the input, and the encoded copy lacks unknown tagged fields.
        Err(protocol::DecodeError::BudgetExceeded) => Ok("budget".to_owned()),
        Ok(again) => Err(format!("{written:?} becomes {again:?}")),
        Err(error) => Err(format!("{written:?} cannot be decoded again: {error}")),
    }
}
