//! Decodes the messages of one request, in a separate child process. So hostile messages delay only their readers.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use columns::outline::Outline;
use columns::{Payload, TypedSchema};
use formats::Origin;
use formats::decoder::{Decoded, Decoder, Frame, Part};
use formats::remote::Client;
use protocol::records::RecordRef;
use registry::Source;
use registry::wire::SchemaId;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::child::{Child, Output, Question, Shapes, decoders_max, memory_share};
use crate::kept::Viewer;
use crate::parsers::{OWN_CHILDREN, not_started};

/// The number of records that callers should pass at once.
pub const BATCH_RECORDS: usize = 256;
const BATCH_BYTES: usize = 256 << 10;
const QUESTION_DURATION_MAX: Duration = Duration::from_secs(5);
/// No request and no kept child lasts as long.
const CPU_SECONDS_MAX: u64 = 60;
/// A new child replaces a child with this many schemas.
const SCHEMAS_MAX: usize = 1000;
/// The same for the size of their texts.
const SCHEMA_BYTES_MAX: usize = 16 << 20;
static DECODERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(decoders_max(host::memory_bytes())));

/// A key or a value that names a schema.
pub struct Field {
    /// The schema that it names.
    pub id: SchemaId,
    /// The error is in English.
    pub value: Result<Value, String>,
}

impl Field {
    /// Returns the decoded JSON. A string has no quotation marks, as in a message without a schema.
    pub fn text(&self) -> Option<Cow<'_, str>> {
        let json = &self.value.as_ref().ok()?.json;
        Some(unquoted(json).map_or(json.into(), Cow::Owned))
    }
}

/// Returns the content of a JSON string, if it is readable without the quotation marks.
pub fn unquoted(json: &str) -> Option<String> {
    if !json.starts_with('"') {
        return None;
    }
    let string: String = serde_json::from_str(json).ok()?;
    if string.is_empty() || string.contains(char::is_control) { None } else { Some(string) }
}

/// The schema of a key or a value, with the JSON or the English reason why it has none. `None` without a schema.
pub type FieldJson = Option<(SchemaId, Result<String, String>)>;

/// The key and the value of a record. `None` has no schema.
pub type Fields = [Option<Field>; 2];

/// The result of decoding. As [`TypedSchema`], it ignores the argument `bytes`.
pub struct Value {
    json: String,
    marks: Vec<u16>,
    shape: [u64; 2],
    /// The example is large and rarely needed, so the child writes it only on demand.
    origin: (Arc<Child>, SchemaId, Vec<u8>),
}

impl TypedSchema for Value {
    fn decode(&self, _: &[u8], out: &mut Payload) -> Result<(), String> {
        out.marked(&self.json, &self.marks);
        Ok(())
    }

    fn example(&self, _: &[u8], out: &mut Payload) -> Result<(), String> {
        let (child, id, bytes) = &self.origin;
        let examples = decode(child, vec![(*id, Output::Example)], vec![bytes.into()]);
        let example = examples.ok().and_then(|mut examples| examples.pop()).ok_or("there is no example")??;
        example.decode(&[], out)
    }

    fn outline(&self, _: &[u8]) -> Result<Option<Outline>, String> {
        let (child, id, bytes) = &self.origin;
        child.ask(&Question::Outline(*id), &[bytes.into()], QUESTION_DURATION_MAX).map_err(|error| error.to_string())?.0
    }

    fn shape(&self, _: &[u8]) -> [u64; 2] {
        self.shape
    }
}

/// Returns the outcomes for the first values.
fn decode(
    child: &Arc<Child>,
    entries: Vec<(SchemaId, Output)>,
    values: Vec<Cow<[u8]>>,
) -> io::Result<Vec<Result<Value, String>>> {
    let (shapes, parts) = child.ask::<Shapes>(&Question::Decode(entries.clone()), &values, QUESTION_DURATION_MAX)?;

    let mut parts = parts.into_iter();
    let outcomes = shapes.map_err(io::Error::other)?.into_iter().zip(entries).zip(values);
    let outcomes = outcomes.map(|((shape, (id, _)), bytes)| {
        let shape = shape?;
        let (json, marks) = parts.next().zip(parts.next()).unwrap_or_default();
        let marks = marks.as_chunks().0.iter().copied().map(u16::from_ne_bytes).collect();
        let json = String::from_utf8(json).map_err(|error| error.to_string())?;
        Ok(Value { json, marks, shape, origin: (Arc::clone(child), id, bytes.into_owned()) })
    });
    Ok(outcomes.collect())
}

/// Returns the key and the value of a record, each if it seems to name a schema.
fn frames_of<'a>(record: &RecordRef<'a>) -> [Option<Frame<'a>>; 2] {
    [(Part::Key, record.key), (Part::Value, record.value)]
        .map(|(part, bytes)| Frame::of(part, bytes?, record.headers().flatten()))
}

/// The decoder of a topic for a viewer. It starts no process before the first known schema.
pub struct Decoding {
    pub(crate) client: Client,
    decoders: [Decoder<(Origin, Source)>; 2],
    /// The schemas that the registry has denied or failed to send, and those that have ended a child.
    failures: BTreeMap<SchemaId, String>,
    /// Why the first message with a schema id stayed undecoded, in English.
    pub undecoded: Option<String>,
    worker: Worker,
    deadline: Instant,
}

impl Decoding {
    /// `output` applies to values. After `duration_max`, all decoding fails.
    pub fn new(viewer: &impl Viewer, topic: &str, output: Output, duration_max: Duration) -> Decoding {
        let deadline = Instant::now() + duration_max;
        Decoding::with(&viewer.access_until(deadline).client, topic, output, deadline)
    }

    pub(crate) fn with(client: &Client, topic: &str, output: Output, deadline: Instant) -> Decoding {
        let decoders = [Part::Key, Part::Value]
            .map(|part| Decoder::with(client.clone(), topic, part, |source, origin| Ok((origin, source))));
        Decoding {
            client: client.clone(),
            decoders,
            failures: BTreeMap::new(),
            undecoded: None,
            worker: Worker { output, ..Worker::default() },
            deadline,
        }
    }

    /// Starts a further request with the cached schemas. The worker can come from any topic and viewer.
    pub(crate) fn resume(&mut self, worker: Worker, deadline: Instant) {
        self.worker = worker;
        self.deadline = deadline;
        for decoder in &mut self.decoders {
            decoder.next_request();
        }
    }

    /// Returns the worker, if it has a child that others can use.
    pub(crate) fn release(&mut self) -> Option<Worker> {
        self.worker.ready.clear();
        let worker = std::mem::take(&mut self.worker);
        if worker.child.is_some() && !worker.has_crashed { Some(worker) } else { None }
    }

    pub(crate) fn key_decoder(&mut self) -> &mut Decoder<(Origin, Source)> {
        &mut self.decoders[Part::Key as usize]
    }

    /// Whether a field that names the schema `id`, or none, lacks the topic's schema.
    pub async fn lacks_schema(&mut self, part: Part, id: Option<SchemaId>) -> bool {
        let decoder = &mut self.decoders[part as usize];
        match id {
            Some(id) => decoder.is_misplaced(id),
            None => decoder.has_schema().await,
        }
    }

    /// Returns why a valid message may have stayed undecoded.
    pub fn failure(&self) -> Option<&str> {
        self.failures.values().next().map(String::as_str)
    }

    /// Returns the fields of each record. The iterator blocks, so it needs a thread for blocking work.
    pub fn fields<'a>(&'a mut self, records: &[RecordRef<'a>]) -> impl Iterator<Item = Fields> + use<'a> {
        self.fields_of(records.iter().flat_map(frames_of).collect())
    }

    /// The same for frames. Those of keys and values alternate.
    pub fn fields_of<'a>(&'a mut self, frames: Vec<Option<Frame<'a>>>) -> impl Iterator<Item = Fields> + use<'a> {
        self.worker.ready.clear();
        (0..frames.len() / 2).map(move |record| [2 * record, 2 * record + 1].map(|index| self.field(&frames, index)))
    }

    /// Returns the text of each key that has a schema, as the index of the lookups has it. The iterator blocks.
    pub fn key_texts<'a>(&'a mut self, keys: Vec<Option<Frame<'a>>>) -> impl Iterator<Item = Option<String>> + use<'a> {
        let frames: Vec<_> = keys.into_iter().flat_map(|key| [key, None]).collect();
        let mut reader = columns::Reader::default();
        self.worker.ready.clear();

        (0..frames.len()).step_by(2).map(move |index| {
            // All records of a key need the same text, whichever keys precede them.
            self.key_decoder().forget_longs();
            let value = self.field(&frames, index)?.value.ok()?;
            reader.typed_key(&value, &[]).ok()
        })
    }

    /// Like [`Decoding::fields`], for the key and the value of one record.
    pub fn json(&mut self, frames: &[Option<Frame>; 2]) -> [FieldJson; 2] {
        self.worker.ready.clear();
        [0, 1].map(|index| self.field(frames, index).map(|field| (field.id, field.value.map(|value| value.json))))
    }

    /// Whether the child has already decoded the frame with this index.
    pub(crate) fn is_ready(&self, index: usize) -> bool {
        self.worker.ready.contains_key(&index)
    }

    /// Keys have the even indexes.
    pub(crate) fn field(&mut self, frames: &[Option<Frame>], index: usize) -> Option<Field> {
        let frame = frames[index].as_ref()?;
        let value = match self.read(frame, frames, index) {
            Ok(Decoded::Plain) => return None,
            Ok(Decoded::Value(value)) => Ok(value),
            // A topic with numbers should have no note on each page.
            Ok(Decoded::Unknown(why)) if !frame.is_likely() => return Some(Field { id: frame.id, value: Err(why) }),
            Ok(Decoded::Unknown(why) | Decoded::Invalid(why)) => Err(why),
            Err(why) => {
                if self.failures.len() < SCHEMAS_MAX {
                    self.failures.insert(frame.id, why.clone());
                }
                if !frame.is_plausible() {
                    return None;
                }
                Err(why)
            }
        };

        if self.undecoded.is_none() {
            self.undecoded = value.as_ref().err().cloned();
        }
        Some(Field { id: frame.id, value })
    }

    fn read(&mut self, frame: &Frame, frames: &[Option<Frame>], index: usize) -> Result<Decoded<Value>, String> {
        if let Some(why) = self.failures.get(&frame.id) {
            return Err(why.clone());
        }
        if Instant::now() > self.deadline {
            return Err("the time for this request is up".to_owned());
        }

        let decoder = &mut self.decoders[index % 2];
        if decoder.lacks(frame) {
            Handle::current().block_on(decoder.fetch(frame)).map_err(|error| error.to_string())?;
        }

        let mut failure = None;
        let decoded = decoder.read(frame, |source, _| {
            self.worker.value(frame.id, source, frames, index).inspect_err(|why| failure = Some(why.clone()))?
        });
        match failure {
            Some(why) => Err(why),
            None => Ok(decoded),
        }
    }
}

/// A child, and what it has done so far.
#[derive(Default)]
pub(crate) struct Worker {
    output: Output,
    child: Option<Arc<Child>>,
    permit: Option<SemaphorePermit<'static>>,
    /// The schemas that the child has received, also the invalid ones.
    loaded: BTreeMap<SchemaId, Arc<(Origin, Source)>>,
    loaded_bytes: usize,
    invalid: BTreeMap<SchemaId, String>,
    /// The outcomes of the last batch, by the index of their frame.
    ready: BTreeMap<usize, Result<Value, String>>,
    /// After a crash, each batch has one value, so that the next crash identifies its schema.
    has_crashed: bool,
}

impl Worker {
    /// The outer error is a failure of the child.
    fn value(
        &mut self,
        id: SchemaId,
        source: &Arc<(Origin, Source)>,
        frames: &[Option<Frame>],
        index: usize,
    ) -> Result<Result<Value, String>, String> {
        self.forget_other_schema(id, source);
        if let Some(outcome) = self.ready.remove(&index).or_else(|| self.invalid.get(&id).cloned().map(Err)) {
            return Ok(outcome);
        }

        if self.permit.is_none() {
            // On a small broker, a decoder takes the place of the large child.
            let permits = if decoders_max(host::memory_bytes()) == 0 { &OWN_CHILDREN } else { &*DECODERS };
            let waited = Handle::current().block_on(tokio::time::timeout(QUESTION_DURATION_MAX, permits.acquire()));
            self.permit = waited.or(Err("other requests use the broker's memory for decoding. Try again"))?.ok();
        }

        let crashed = || format!("schema {id} needs too much time or memory. Use `yeoul consume`");
        let child = self.take_child().map_err(|error| not_started(&error))?;
        self.load(&child, id, source).map_err(|_| crashed())?;
        if self.decode_batch(&child, frames, index).is_err() {
            let was_alone = std::mem::replace(&mut self.has_crashed, true);
            drop(child);
            return if was_alone { Err(crashed()) } else { self.value(id, source, frames, index) };
        }

        self.child = Some(child);
        self.ready.remove(&index).or_else(|| self.invalid.get(&id).cloned().map(Err)).ok_or_else(crashed)
    }

    /// For an earlier topic, the id can have named a schema of another context.
    fn forget_other_schema(&mut self, id: SchemaId, source: &Arc<(Origin, Source)>) {
        if self.loaded.get(&id).is_some_and(|loaded| !Arc::ptr_eq(loaded, source) && loaded.1 != source.1) {
            self.loaded.remove(&id);
            self.invalid.remove(&id);
            self.ready.clear();
        }
    }

    fn take_child(&mut self) -> io::Result<Arc<Child>> {
        self.ready.clear();
        if let Some(child) = self.child.take()
            && self.loaded.len() < SCHEMAS_MAX
            && self.loaded_bytes < SCHEMA_BYTES_MAX
        {
            return Ok(child);
        }

        (self.loaded, self.loaded_bytes, self.invalid) = Default::default();
        Child::start(memory_share(host::memory_bytes()), CPU_SECONDS_MAX).map(Arc::new)
    }

    fn load(&mut self, child: &Child, id: SchemaId, schema: &Arc<(Origin, Source)>) -> io::Result<()> {
        let (origin, source) = &**schema;
        if !self.loaded.contains_key(&id) {
            if let Err(why) = child.ask::<()>(&Question::Load(*origin, source.clone()), &[], QUESTION_DURATION_MAX)?.0 {
                self.invalid.insert(id, format!("the schema is invalid: {why}"));
            }
            self.loaded_bytes += source.references.iter().fold(source.text.len(), |sum, (_, text)| sum + text.len());
        }
        self.loaded.insert(id, Arc::clone(schema));
        Ok(())
    }

    /// Decodes the frames from `first` on whose schemas the child has.
    fn decode_batch(&mut self, child: &Arc<Child>, frames: &[Option<Frame>], first: usize) -> io::Result<()> {
        let mut indexes = Vec::new();
        let mut entries = Vec::new();
        let mut values = Vec::new();
        let mut bytes = 0;

        let is_usable = |id: SchemaId| self.loaded.contains_key(&id) && !self.invalid.contains_key(&id);
        let count_max = if self.has_crashed { 1 } else { usize::MAX };
        for (index, frame) in frames.iter().enumerate().skip(first).take(count_max) {
            if let Some(frame) = frame
                && bytes < BATCH_BYTES
                && is_usable(frame.id)
            {
                indexes.push(index);
                entries.push((frame.id, [Output::Value, self.output][index % 2]));
                values.push(Cow::Borrowed(&*frame.payload));
                bytes += frame.payload.len();
            }
        }

        self.ready = indexes.into_iter().zip(decode(child, entries, values)?).collect();
        Ok(())
    }
}
