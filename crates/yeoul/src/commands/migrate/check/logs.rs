//! Rules for the formats of the logs, and for the disk space of the journals.

use config::keys::broker::YEOUL_JOURNAL_BYTES_MAX;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use yeoul_tools::terminal::units::{counted, size};

use super::facts::{Facts, Node, Program, Sample};
use super::findings::{Area, Findings};

pub fn judge(facts: &Facts, findings: &mut Findings) {
    for (partition, sample) in &facts.samples {
        judge_sample(&partition.to_string(), sample, findings);
    }
    if facts.unsampled > 0 {
        let problem = format!("the sample of the oldest records leaves out {}", counted(facts.unsampled, "partition"));
        findings.note(
            Area::LogFormats,
            "the cluster",
            &problem,
            "none. Yeoul reads all message formats of Apache Kafka",
        );
    }

    for (id, node) in facts.nodes.iter().filter(|(_, node)| node.program() != Some(Program::Yeoul)) {
        judge_space(*id, node, facts.layers_of(*id).get(YEOUL_JOURNAL_BYTES_MAX).unsigned_abs(), findings);
    }
}

fn judge_sample(subject: &str, sample: &Sample, findings: &mut Findings) {
    match sample {
        Sample::Current => {}
        Sample::Legacy => {
            let problem = "the log starts with records in message format v0 or v1";
            findings.note(
                Area::LogFormats,
                subject,
                problem,
                "none. Yeoul reads, replicates and compacts these formats",
            );
        }
        Sample::Unreadable(reason) => {
            let problem = format!("Yeoul cannot read the oldest batch: {reason}");
            let remedy =
                "inspect the first segment with `yeoul dump-log`, and remove the batch with `yeoul delete-records`";
            findings.block(Area::LogFormats, subject, &problem, remedy);
        }
    }
}

fn judge_space(id: i32, node: &Node, journal_bytes_max: u64, findings: &mut Findings) {
    for dir in node.log_dirs.iter().filter(|dir| dir.error_code == 0) {
        let subject = format!("{} of node {id}", dir.log_dir);
        let (Ok(total), Ok(usable)) = (u64::try_from(dir.total_bytes), u64::try_from(dir.usable_bytes)) else {
            let needed = size(storage::overhead_bytes(u64::MAX, journal_bytes_max));
            let problem = "not checked: the broker does not report its free disk space";
            findings.warn(Area::DiskSpace, &subject, problem, &format!("check with `df` that {needed} are free"));
            continue;
        };

        // Equal figures mean that the directories share a file system.
        let is_neighbor = |other: &&DescribeLogDirsResult| {
            (other.total_bytes, other.usable_bytes) == (dir.total_bytes, dir.usable_bytes)
        };
        let journals = node.log_dirs.iter().filter(is_neighbor).count() as u64;
        let needed = storage::overhead_bytes(total, journal_bytes_max).saturating_mul(journals);
        if usable < needed {
            let problem = format!("the disk has {} free, but Yeoul's journal can need {}", size(usable), size(needed));
            let remedy = "free disk space, or lower `yeoul.journal.bytes.max` in the properties file and pass the file with --config";
            findings.block(Area::DiskSpace, &subject, &problem, remedy);
        }
    }
}
