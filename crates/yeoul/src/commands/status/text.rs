//! The output of `yeoul status` (pure).

use diagnostics::advice::{Check, NodeState, NodeStatus, Phrase, ReportedProblem, StatusReport, grouped};
use diagnostics::{Severity, WitnessState};
use yeoul_tools::terminal::columns::or_missing;
use yeoul_tools::terminal::units::counted;

use crate::commands::lag::Language;

pub const CAN_STOP: &str = "All nodes run, and all replicas are in sync. You can stop a node.";

/// Formats the verdict, the nodes and the problems.
pub fn status(report: &StatusReport, has_checklist: bool, language: Language) -> String {
    let say = |text: &str| language.say(text, &[]);
    let verdict = match report.clients_work {
        Some(true) if report.has_refused_clients => "A broker has refused some clients.",
        Some(true) => "Clients can work.",
        Some(false) => "Clients fail.",
        None => "It is unknown whether clients can work.",
    };
    let mut text = format!("{} {}.\n\n", say(verdict), in_sync(report, language));

    let witness = report.witness.as_ref();
    let is_witness = |id| report.witnesses.contains(&id) || witness.is_some_and(|witness| witness.id == id);
    let rows = report.nodes.iter().map(|it| node(it, is_witness(it.id), language));
    text += &language.table(["NODE", "ADDRESS", "STATE", "CONTROLLER", "LEADS", "VERSION"], rows);
    if let Some(witness) = witness {
        let lines = Vec::from_iter(witness.summary.iter().map(|line| language.say(line, &witness.phrases)));
        text += &format!("\n{}\n", lines.join("\n  "));
    }

    let ages = report.backup.iter().map(|it| it.summary()).chain(report.point.iter().flat_map(|it| it.summary()));
    let ages = Vec::from_iter(ages.map(|it| language.say(&it.to_string(), Phrase::of(&it).as_slice())));
    if !ages.is_empty() {
        text += &format!("\n{}\n", ages.join("\n"));
    }

    text.extend(report.problems.iter().map(|it| problem(it, language)));
    if report.omitted > 0 {
        text += &format!("\n{} {}\n", say("Further problems:"), report.omitted);
    }
    if report.problems.is_empty() {
        let is_complete = report.clients_work.is_some()
            && report.nodes.iter().all(|node| node.state == NodeState::Running)
            && report.backup.as_ref().is_none_or(|it| it.lag_ms.is_some())
            && report.point.as_ref().is_none_or(|it| it.is_late != Some(true) && !it.is_partial);
        text += &format!("\n{}.\n", say(if is_complete { "No problems" } else { "No known problems" }));
    }

    if has_checklist && !report.checks.is_empty() {
        text += &checklist(&report.checks, language);
    } else {
        text.extend(report.advice.iter().map(|advice| format!("\n{} {}\n", say("Advice:"), say(advice))));
    }
    if report.can_stop_node.is_none() {
        let note = "Without the permission Describe for the cluster, this omits disks, controllers and the faults of replicas.";
        text += &format!("\n{}\n", say(note));
    }
    text
}

/// Says that a node can stop, and which interruptions no wait can prevent.
pub fn can_stop(report: &StatusReport) -> String {
    let mut text = CAN_STOP.to_owned();
    if report.partitions_without_spare > 0 {
        let partitions = counted(report.partitions_without_spare, "partition");
        text +=
            &format!("\nWarning: a stop can interrupt {partitions} with no more replicas than min.insync.replicas.");
    }
    if (1..3).contains(&report.nodes.iter().filter(|node| node.controller.is_some()).count()) {
        text += "\nWarning: fewer than three controllers vote, so no leader can change while one of them is down. If \
                 that node has replicas, their partitions accept no acks=all meanwhile.";
    }
    text
}

/// Returns the reason why a report does not permit to stop a node.
pub fn obstacle(report: &StatusReport) -> String {
    if let Some(witness) = report.witness.as_ref().filter(|witness| witness.state.is_unusable()) {
        return format!(
            "witness {} is {}",
            witness.id,
            if witness.state == WitnessState::Full { "full" } else { "away" }
        );
    }

    let witness = report.witness.as_ref().map(|witness| witness.state);
    match report.problems.first() {
        Some(problem) if problem.severity == Severity::Critical => problem.title.clone(),
        _ if witness == Some(WitnessState::Silent) => "the witness does not report its space".to_owned(),
        _ if let Some(node) = report.nodes.iter().find(|node| node.state == NodeState::Silent) => {
            format!("broker {} does not report its faults. If it runs Apache Kafka, use `yeoul wait`", node.id)
        }
        _ if witness == Some(WitnessState::Storing) => "the witness still stores messages".to_owned(),
        _ => {
            "a replica or a controller is not in sync, a controller does not vote, or a broker does not work".to_owned()
        }
    }
}

/// Formats the results, and then the fixes.
pub fn checklist(checks: &[Check], language: Language) -> String {
    let say = |text: &str| language.say(text, &[]);
    let finding = |text: &str| {
        let (sentence, values) = text.split_at(text.find(" (").unwrap_or(text.len()));
        say(sentence) + values
    };
    let row = |check: &Check| {
        let result = check.passes.map_or("unknown", |passes| if passes { "ok" } else { "FAILED" });
        vec![check.name.clone(), say(result), or_missing(check.finding.as_deref().map(finding))]
    };

    let mut text = format!("\n{}", language.table(["CHECK", "RESULT", "FINDING"], checks.iter().map(row)));
    for check in checks.iter().filter(|check| !check.fix.is_empty()) {
        text += &format!("\n{} {}\n", say("Fix:"), check.name);
        text.extend(check.fix.iter().map(|line| format!("  {}\n", say(line))));
    }

    let is_setting = |line: &String| line.starts_with("  ") && !line.starts_with("  yeoul ");
    if checks.iter().flat_map(|check| &check.fix).any(is_setting) {
        let hint =
            "Each KEY=VALUE is a line for the node's file. Without a file, give `yeoul server` --override 'KEY=VALUE'.";
        text += &format!("\n{}\n", say(hint));
    }
    text
}

fn in_sync(report: &StatusReport, language: Language) -> String {
    if report.partitions == 0 {
        return language.say("There are no topics that you may describe", &[]);
    }
    let [some, all] = [report.partitions_in_sync, report.partitions].map(|count| grouped(count as i128));
    language.say("Partitions in sync: SOME of ALL", &[]).replace("SOME", &some).replace("ALL", &all)
}

fn node(node: &NodeStatus, is_witness: bool, language: Language) -> Vec<String> {
    let say = |text: &str| language.say(text, &[]);
    let state = match node.state {
        NodeState::Running => "running",
        NodeState::Silent => "sends no figures",
        NodeState::Unreachable => "does not answer",
        NodeState::Down => "down",
    };
    let [address, controller, version] =
        [&node.address, &node.controller, &node.version].map(|it| or_missing(it.as_ref()));
    let id = if is_witness { format!("{} ({})", node.id, say("witness")) } else { node.id.to_string() };
    vec![id, address, say(state), say(&controller), or_missing(node.leads), version]
}

fn problem(problem: &ReportedProblem, language: Language) -> String {
    let say = |text: &str| language.say(text, &problem.phrases);
    let label = if problem.severity == Severity::Critical { say("Critical:") } else { say("Warning:") };
    let mut text = format!("\n{label} {}\n", say(&problem.title));
    text.extend(problem.evidence.iter().map(|sentence| format!("  {}\n", say(sentence))));
    for step in &problem.steps {
        text += &format!("  {}\n", say(&step.text));
        text.extend(step.command.iter().map(|command| format!("    {command}\n")));
    }
    text
}
