//! The child process that parses schemas and decodes values, so that hostile input cannot crash or exhaust the broker.
//!
//! The broker starts its own program under the name [`SCHEMA_CHILD`]. A message in either direction is a list of byte
//! strings. The first is JSON: a [`Question`], or its `Result`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{self, Command, ExitCode, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use formats::{Origin, Payload, Schema, TypedSchema};
use registry::wire::SchemaId;
use registry::{Role, Source};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sql::confinement::{isolate_thread, limit_process};

/// If this is its `argv[0]`, the program must call [`run_schema_child`].
pub const SCHEMA_CHILD: &str = "yeoul-schemas";
/// It includes the stack.
const MEMORY_BYTES_MAX: u64 = 512 << 20;
/// The stack, and twice the need of a Protobuf schema with 20,000 fields.
const MEMORY_BYTES_MIN: u64 = 96 << 20;
const STACK_BYTES: usize = 32 << 20;
const ANSWER_BYTES_MAX: usize = 32 << 20;
const JSON_BYTES_MAX: usize = 8 << 20;
/// The child answers a part of a batch after so much output or time. A value of a few bytes can need both.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_DURATION: Duration = Duration::from_millis(100);
const ERROR_BYTES_MAX: usize = 1000;
const START_DURATION_MAX: Duration = Duration::from_secs(10);

type Parts = Vec<Vec<u8>>;

#[derive(Serialize, Deserialize)]
pub(crate) enum Question {
    Parse {
        source: Source,
        normalize: bool,
    },
    Compare {
        reader: Source,
        writer: Source,
        new: Role,
    },
    Serialize(Source),
    /// See [`Schema::encode_text`].
    Encode(Source, String),
    /// See [`formats::topic::outline`].
    Describe(Origin, Source),
    /// The child keeps the schema for `Decode`.
    Load(Origin, Source),
    /// The only part has a value of a loaded schema. The answer is that of [`TypedSchema::outline`].
    Outline(SchemaId),
    /// Each entry has a part with its bytes. The answer has [`Shapes`], and two parts for each success: JSON and its
    /// marks.
    Decode(Vec<(SchemaId, Output)>),
}

/// The outcomes for the first values of a batch, at least one.
pub(crate) type Shapes = Vec<Result<[u64; 2], String>>;

/// The form of a decoded value.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub enum Output {
    /// JSON for people.
    #[default]
    Value,
    /// The fields of a table's row.
    Row,
    /// See [`TypedSchema::example`].
    Example,
}

/// Returns the memory limit in bytes for a decoder.
pub(crate) fn memory_share(broker_bytes: u64) -> u64 {
    (broker_bytes / 32).clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_MAX)
}

/// Returns the memory limit in bytes for a shared parser.
/// It can be small, because the large child repeats each question that fails.
pub(crate) fn parser_share(broker_bytes: u64) -> u64 {
    memory_share(broker_bytes).min(broker_bytes / 16)
}

/// Returns the memory limit in bytes for the child that decides whether a schema is too large.
pub(crate) fn large_share(broker_bytes: u64) -> u64 {
    (broker_bytes / 8).clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_MAX)
}

/// Returns how many decoders fit into half of the memory, beside the large child and two shared parsers.
pub(crate) fn decoders_max(broker_bytes: u64) -> usize {
    let parsers = large_share(broker_bytes) + 2 * parser_share(broker_bytes);
    ((broker_bytes / 2).saturating_sub(parsers) / memory_share(broker_bytes)) as usize
}

/// The broker's end of a child. Its functions block. Dropping it kills the process.
pub(crate) struct Child {
    process: Option<process::Child>,
    socket: UnixStream,
}

impl Child {
    /// Returns when the child runs, so a later end is the fault of a question.
    /// The kernel kills it after `cpu_seconds_max`.
    pub fn start(memory_bytes_max: u64, cpu_seconds_max: u64) -> io::Result<Child> {
        let (socket, other_end) = UnixStream::pair()?;
        // In its own group, the child does not get a terminal's Ctrl-C.
        let process = Command::new(host::os::running_program()?)
            .arg0(SCHEMA_CHILD)
            .args([memory_bytes_max.to_string(), cpu_seconds_max.to_string()])
            .env_clear()
            .process_group(0)
            .stdin(OwnedFd::from(other_end))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;

        let child = Child { process: Some(process), socket };
        child.receive(START_DURATION_MAX)?;
        Ok(child)
    }

    /// Fails with `WouldBlock` after the timeout, and with another kind if the child has ended.
    /// The child is then unusable.
    pub fn ask<T: DeserializeOwned>(
        &self,
        question: &Question,
        values: &[Cow<[u8]>],
        timeout: Duration,
    ) -> io::Result<(Result<T, String>, Parts)> {
        let exchange = || {
            self.socket.set_write_timeout(Some(timeout))?;
            write_message(&self.socket, &serde_json::to_vec(question)?, values)?;
            let (head, parts) = self.receive(timeout)?;
            Ok((serde_json::from_slice(&head)?, parts))
        };

        let answer = exchange();
        if answer.is_err() {
            // A late answer must not pass for the answer to the next question.
            let _ = self.socket.shutdown(std::net::Shutdown::Both);
        }
        answer
    }

    fn receive(&self, timeout: Duration) -> io::Result<(Vec<u8>, Parts)> {
        self.socket.set_read_timeout(Some(timeout))?;
        read_message(&mut BufReader::with_capacity(64 << 10, &self.socket), ANSWER_BYTES_MAX)
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        let _ = process.kill();
        // Without a runtime, the broker is about to exit.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn_blocking(move || process.wait());
        }
    }
}

fn write_message(output: impl Write, head: &[u8], parts: &[impl AsRef<[u8]>]) -> io::Result<()> {
    let mut output = BufWriter::with_capacity(64 << 10, output);
    output.write_all(&parts.len().to_ne_bytes())?;
    for part in [head].into_iter().chain(parts.iter().map(AsRef::as_ref)) {
        output.write_all(&part.len().to_ne_bytes())?;
        output.write_all(part)?;
    }
    output.flush()
}

fn read_message(input: &mut impl Read, mut bytes_left: usize) -> io::Result<(Vec<u8>, Parts)> {
    let count = read_length(input)?;
    let mut part = || {
        let length = read_length(input)?;
        let memory = length.saturating_add(size_of::<Vec<u8>>());
        bytes_left = bytes_left.checked_sub(memory).ok_or(io::ErrorKind::OutOfMemory)?;
        let mut part = vec![0; length];
        input.read_exact(&mut part).map(|()| part)
    };

    let head = part()?;
    let parts = (0..count).map(|_| part()).collect::<io::Result<_>>()?;
    Ok((head, parts))
}

fn read_length(input: &mut impl Read) -> io::Result<usize> {
    let mut bytes = [0; size_of::<usize>()];
    input.read_exact(&mut bytes)?;
    Ok(usize::from_ne_bytes(bytes))
}

/// Answers the questions on standard input, which is a socket.
/// The arguments limit the memory in bytes, and the CPU time in seconds.
pub fn run_schema_child(arguments: &[OsString]) -> ExitCode {
    let number = |index: usize| arguments.get(index)?.to_str()?.parse::<u64>().ok();
    let (Some(bytes), Some(seconds)) = (number(0), number(1)) else { return ExitCode::FAILURE };
    if listen(bytes, seconds).is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// This thread only reads, so the process ends with the broker even while a parser hangs.
fn listen(memory_bytes_max: u64, cpu_seconds_max: u64) -> io::Result<()> {
    limit_process(memory_bytes_max, cpu_seconds_max)?;
    std::panic::set_hook(Box::new(|_| process::abort()));

    let output = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let (sender, questions) = channel();
    let work = move || process::exit(answer_all(&output, questions).is_err().into());
    let stack_bytes = STACK_BYTES.min(memory_bytes_max as usize / 3);
    std::thread::Builder::new().stack_size(stack_bytes).spawn::<_, ()>(work)?;

    isolate_thread();
    while read_message(&mut io::stdin().lock(), usize::MAX).is_ok_and(|message| sender.send(message).is_ok()) {}
    Ok(())
}

fn answer_all(output: &File, questions: Receiver<(Vec<u8>, Parts)>) -> io::Result<()> {
    isolate_thread();
    let mut worker = Worker { process: process::id(), ..Worker::default() };
    // This empty message tells `Child::start` that the child runs.
    write_message(output, b"", &worker.parts)?;

    for (head, values) in questions {
        let head = worker.answer(serde_json::from_slice(&head)?, &values)?;
        write_message(output, &head, &std::mem::take(&mut worker.parts))?;
    }
    Ok(())
}

#[derive(Default)]
struct Worker {
    schemas: BTreeMap<SchemaId, Schema>,
    /// Its id distinguishes the shapes of several children.
    process: u32,
    payload: Payload,
    /// The parts of the next answer.
    parts: Parts,
}

impl Worker {
    fn answer(&mut self, question: Question, values: &Parts) -> serde_json::Result<Vec<u8>> {
        match question {
            Question::Parse { source, normalize } => with_schema(&source, |schema| schema.parsed(normalize)),
            Question::Compare { reader, writer, new } => {
                with_schema(&reader, |reader| Ok(reader.incompatibilities(&Schema::parse(&writer)?, new)))
            }
            Question::Serialize(source) => with_schema(&source, |schema| schema.serialized()),
            Question::Encode(source, text) => with_schema(&source, |schema| {
                schema.check_single_type(&text)?;
                schema.encode_text(&text)
            }),
            Question::Describe(origin, source) => {
                serde_json::to_vec(&Ok::<_, String>(formats::topic::outline(origin, &source)))
            }
            Question::Load(origin, source) => with_schema(&source, |schema| {
                self.schemas.insert(origin.id, schema.with_origin(origin));
                Ok(())
            }),
            Question::Outline(id) => {
                let loaded =
                    self.schemas.get(&id).zip(values.first()).ok_or_else(|| "the schema is not loaded".to_owned());
                serde_json::to_vec(&loaded.and_then(|(schema, value)| schema.outline(value)))
            }
            Question::Decode(entries) => serde_json::to_vec(&Ok::<_, String>(self.decode_batch(entries, values))),
        }
    }

    fn decode_batch(&mut self, entries: Vec<(SchemaId, Output)>, values: &Parts) -> Shapes {
        let began = Instant::now();
        let mut bytes = 0;
        let mut shapes = Shapes::new();
        for ((id, output), value) in entries.into_iter().zip(values) {
            let before = self.parts.len();
            shapes.push(self.decode(id, output, value).map_err(shortened));
            bytes += self.parts[before..].iter().map(Vec::len).sum::<usize>();
            if bytes > BATCH_BYTES || began.elapsed() > BATCH_DURATION {
                break;
            }
        }
        shapes
    }

    fn decode(&mut self, id: SchemaId, output: Output, bytes: &[u8]) -> Result<[u64; 2], String> {
        let schema = self.schemas.get(&id).ok_or("the schema is not loaded")?;
        let document = match output {
            Output::Value => self.payload.value(|out| schema.decode(bytes, out)),
            Output::Row => self.payload.row(|out| schema.decode(bytes, out)),
            Output::Example => self.payload.row(|out| schema.example(bytes, out)),
        }?;
        if document.source(0).len() > JSON_BYTES_MAX {
            return Err("the value has more than 8 MiB as JSON. Read it with `yeoul consume`".to_owned());
        }

        let marks = if matches!(output, Output::Value) { Vec::new() } else { document.marks() };
        self.parts.extend([document.source(0).into(), marks.into_iter().flat_map(u16::to_ne_bytes).collect()]);
        let [serial, variant] = schema.shape(bytes);
        Ok([u64::from(self.process) << 32 | serial, variant])
    }
}

fn with_schema<T: Serialize>(
    source: &Source,
    answer: impl FnOnce(Schema) -> Result<T, String>,
) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&Schema::parse(source).and_then(answer).map_err(shortened))
}

/// An error can quote a whole schema.
fn shortened(mut error: String) -> String {
    if error.len() > ERROR_BYTES_MAX {
        error.replace_range(error.floor_char_boundary(ERROR_BYTES_MAX).., "…");
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_children_of_a_small_broker_get_less_memory() {
        assert_eq!([1, 4, 64].map(|gibibytes: u64| memory_share(gibibytes << 30) >> 20), [96, 128, 512]);
    }

    #[test]
    fn all_children_fit_into_half_of_a_broker_with_at_least_256_mebibytes() {
        for bytes in (256..70_000_u64).map(|mebibytes| mebibytes << 20) {
            let children =
                decoders_max(bytes) as u64 * memory_share(bytes) + 2 * parser_share(bytes) + large_share(bytes);
            assert!(children <= bytes / 2, "{children} of {bytes}");
        }
    }

    #[test]
    fn a_message_above_the_limit_or_without_its_end_is_rejected() {
        let mut bytes = Vec::new();
        write_message(&mut bytes, b"head", &[vec![], vec![7; 100]]).unwrap();
        assert_eq!(read_message(&mut &bytes[..], 200).unwrap(), (b"head".to_vec(), vec![vec![], vec![7; 100]]));
        assert!(read_message(&mut &bytes[..], 100).is_err());
        assert!(read_message(&mut &bytes[..bytes.len() - 1], 200).is_err());
        assert!(read_message(&mut &[255; 16][..], 200).is_err());
    }
}
