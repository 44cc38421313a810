//! `yeoul dump-log`: prints the contents of a log's files. Replaces `kafka-dump-log`.

mod batches;
mod indexes;
mod producers;
mod segment;
mod transactions;

use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use decoder::Coordinator;
use protocol::records::{BatchHeader, verify};
use storage::files::{names, snapshot};

use crate::terminal::failure::{Failure, say};
use crate::terminal::output::records;
use crate::terminal::progress::{Watched, Work};
use segment::{Contents, Decoder};

const EXAMPLES: &str = "\
  yeoul dump-log --print-data-log --files /data/flights-0/00000000000000000000.log
  yeoul dump-log --files /data/flights-0/00000000000000000000.index,/data/flights-0/00000000000000000042.snapshot
  yeoul dump-log --cluster-metadata-decoder --files /data/__cluster_metadata-0/00000000000000000000.log
  yeoul dump-log --offsets-decoder --files /data/__consumer_offsets-7/00000000000000000000.log";

/// The default decoder.
const STRING_DECODER: &str = "org.apache.kafka.tools.api.StringDecoder";

/// The arguments of `dump-log`.
#[derive(Args, Debug, Default)]
#[command(help_template = super::HELP, before_help = EXAMPLES)]
pub struct DumpLogArgs {
    /// Files with the suffix .log, .index, .timeindex, .txnindex, .snapshot or .checkpoint
    #[arg(long, value_name = "FILES", value_delimiter = ',')]
    files: Vec<PathBuf>,
    /// Print the keys and values of records
    #[arg(long)]
    print_data_log: bool,
    /// Print every record, not only batches
    #[arg(long)]
    deep_iteration: bool,
    /// With --print-data-log, print only keys and values
    #[arg(long)]
    skip_record_metadata: bool,
    /// Read only this number of bytes from the start of a segment
    #[arg(long, value_name = "BYTES")]
    max_bytes: Option<usize>,
    /// Maximum size of a batch that an index entry refers to
    #[arg(long, value_name = "BYTES", default_value_t = 5 * 1024 * 1024)]
    max_message_size: usize,
    /// Print only the errors of an index
    #[arg(long)]
    verify_index_only: bool,
    /// Print only whether an index is usable
    #[arg(long)]
    index_sanity_check: bool,

    /// Decoder of the keys: StringDecoder, IntegerDecoder or LongDecoder
    #[arg(long, value_name = "CLASS", num_args = 0..=1, default_missing_value = STRING_DECODER, help_heading = "Decoders")]
    key_decoder_class: Option<String>,
    /// Decoder of the values: StringDecoder, IntegerDecoder or LongDecoder
    #[arg(long, value_name = "CLASS", num_args = 0..=1, default_missing_value = STRING_DECODER, help_heading = "Decoders")]
    value_decoder_class: Option<String>,
    /// Decode records of __consumer_offsets
    #[arg(long, help_heading = "Decoders")]
    offsets_decoder: bool,
    /// Decode records of __transaction_state
    #[arg(long, help_heading = "Decoders")]
    transaction_log_decoder: bool,
    /// Decode records of __cluster_metadata
    #[arg(long, help_heading = "Decoders")]
    cluster_metadata_decoder: bool,
    /// Decode records of __share_group_state
    #[arg(long, help_heading = "Decoders")]
    share_group_state_decoder: bool,
    /// Decode records of __remote_log_metadata
    #[arg(long, help_heading = "Decoders")]
    remote_log_metadata_decoder: bool,
}

/// Prints the contents of each file, and then the errors that were found.
pub fn run(args: &DumpLogArgs) -> Result<(), Failure> {
    if args.files.is_empty() {
        return Err(Failure::Usage("Missing required argument \"[files]\"".to_owned()));
    }
    let contents = args.contents()?;

    let work = Work::of("dumping files", args.files.len());
    let mut out = BufWriter::new(Watched::output(records(), work));
    let mut faults = Vec::new();
    for file in &args.files {
        writeln!(out, "Dumping {}", file.display())?;
        faults.extend(dump(args, &contents, file, &mut out)?);
        out.get_mut().work.add(1);
    }

    out.flush()?;
    for fault in faults.iter() {
        say(format_args!("{fault}"));
    }
    Ok(())
}

impl DumpLogArgs {
    fn contents(&self) -> Result<Contents, Failure> {
        let decoder = |class: &Option<String>| class.as_deref().map_or(Ok(Decoder::Text), Decoder::parse);
        let key = decoder(&self.key_decoder_class)?;
        let of_topic = self.decoder_of_topic();
        let is_decoded = of_topic.is_some() || self.key_decoder_class.is_some() || self.value_decoder_class.is_some();
        let decoder = match of_topic {
            Some(of_topic) => of_topic,
            None => decoder(&self.value_decoder_class)?,
        };

        let with_data = self.print_data_log || is_decoded;
        Ok(Contents {
            key,
            value: decoder,
            with_data,
            with_records: with_data || self.deep_iteration,
            without_metadata: self.skip_record_metadata,
        })
    }

    /// Returns the decoder for an internal topic. If several flags are set, the first applies, in the order of Kafka's
    /// tool.
    fn decoder_of_topic(&self) -> Option<Decoder> {
        let decoders = [
            (self.offsets_decoder, Decoder::Coordinator(Coordinator::Group)),
            (self.transaction_log_decoder, Decoder::Coordinator(Coordinator::Transaction)),
            (self.cluster_metadata_decoder, Decoder::Metadata),
            (self.remote_log_metadata_decoder, Decoder::RemoteLog),
            (self.share_group_state_decoder, Decoder::Coordinator(Coordinator::Share)),
        ];
        decoders.into_iter().find(|(is_set, _)| *is_set).map(|(_, decoder)| decoder)
    }
}

/// Prints a file according to its suffix. Returns a line for each error.
fn dump(args: &DumpLogArgs, contents: &Contents, file: &Path, out: &mut impl Write) -> Result<Vec<String>, Failure> {
    let name = name_of(file);
    let is = |suffix: &str| name.ends_with(suffix);
    if is(names::LOG) || is(names::CHECKPOINT) {
        let start = first_line(name).map_err(|reason| at(file, &reason))?;
        writeln!(out, "{start}")?;
        let bytes = read(file)?;
        return segment::dump(file, &bytes, args.max_bytes, contents, out);
    }
    if is(names::SAVED) {
        return segment::dump(file, &intact_batches(&read(file)?), args.max_bytes, contents, out);
    }
    if is(names::TIME_INDEX) || is(names::OFFSET_INDEX) {
        let checks = indexes::IndexChecks {
            sanity_only: args.index_sanity_check,
            verify_only: args.verify_index_only,
            message_bytes_max: args.max_message_size,
        };
        return indexes::dump(file, is(names::TIME_INDEX), checks, out);
    }
    if is(names::PRODUCER_SNAPSHOT) {
        return producers::dump(file, out);
    }
    if is(names::TRANSACTION_INDEX) {
        return transactions::dump(file, out);
    }

    out.flush()?;
    say(format_args!("Ignoring unknown file {}", file.display()));
    Ok(Vec::new())
}

/// Returns the valid batches of a file that recovery has saved.
/// It starts with damaged bytes, and can have more of them.
fn intact_batches(mut bytes: &[u8]) -> Vec<u8> {
    let mut intact = Vec::new();
    while !bytes.is_empty() {
        let header = BatchHeader::parse(bytes).ok().filter(|header| !header.is_legacy());
        let batch = header.and_then(|header| bytes.get(..header.size_in_bytes())).filter(|batch| verify(batch).is_ok());
        match batch {
            Some(batch) => {
                intact.extend(batch);
                bytes = &bytes[batch.len()..];
            }
            // The next batch can start at any byte.
            None => bytes = &bytes[1..],
        }
    }
    intact
}

/// Returns the first line about a segment or snapshot, which follows from its name.
fn first_line(name: &str) -> Result<String, String> {
    if name == snapshot::BOOTSTRAP {
        return Ok("KRaft bootstrap snapshot".to_owned());
    }
    if !name.ends_with(names::CHECKPOINT) {
        return Ok(format!("Log starting offset: {}", offset_in(name)?));
    }
    let snapshot = names::snapshot_in(name)
        .map(|(end_offset, epoch)| format!("Snapshot end offset: {end_offset}, epoch: {epoch}"));
    snapshot.ok_or_else(|| "the file name has no offset and epoch".to_owned())
}

/// Returns the offset at the start of a file name.
fn offset_in(name: &str) -> Result<i64, String> {
    let front = name.split('.').next().unwrap_or_default();
    front.parse().map_err(|_| format!("the file name has no offset: `{front}`"))
}

fn name_of(file: &Path) -> &str {
    file.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Puts a title before the lines, unless there are none.
fn titled(mut lines: Vec<String>, title: impl FnOnce() -> String) -> Vec<String> {
    if !lines.is_empty() {
        lines.insert(0, title());
    }
    lines
}

fn read(file: &Path) -> Result<Vec<u8>, Failure> {
    // A position in a segment has 31 bits.
    config::file::read_bytes(file, 1 << 31).map_err(|error| at(file, &error))
}

fn at(file: &Path, error: &dyn std::fmt::Display) -> Failure {
    Failure::failed(format_args!("{}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_follows_from_the_file_name() {
        let line = |name| first_line(name).unwrap();
        assert_eq!(line("00000000000000000042.log"), "Log starting offset: 42");
        assert_eq!(line("42.log"), "Log starting offset: 42");
        assert_eq!(line("bootstrap.checkpoint"), "KRaft bootstrap snapshot");
        assert_eq!(line("00000000000000008229-0000000002.checkpoint"), "Snapshot end offset: 8229, epoch: 2");
        assert!(first_line("x.log").is_err() && first_line("8229.checkpoint").is_err());
    }

    #[test]
    fn a_saved_file_gives_the_batches_after_each_damage() {
        let batch = protocol::records::end_txn_marker(1, 1, 0, true, 0);
        let saved = [&batch[..70], &batch, &[0; 100], &batch, &batch[..5]].concat();
        assert_eq!(intact_batches(&saved), [&batch[..], &batch].concat());
    }
}
