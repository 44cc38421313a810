//! The report as text and as JSON.

use serde_json::{Value, json};
use text::excerpt;
use yeoul_tools::terminal::columns::{aligned, or_missing};
use yeoul_tools::terminal::units::counted;

use super::facts::{Facts, Node, Program};
use super::features::release;
use super::findings::{Finding, Findings, Problem, Severity};

/// The limits of the text.
const FINDINGS_MAX: usize = 200;
const SUBJECTS_MAX: usize = 10;
const LINE_CHARS_MAX: usize = 2000;

/// Returns the nodes, the findings, and the verdict in the last line.
pub fn text(facts: &Facts, findings: &Findings, target: Program) -> String {
    let row = |(id, node): (&i32, &Node)| {
        let address = Some(excerpt(&node.address, LINE_CHARS_MAX)).filter(|address| !address.is_empty());
        vec![
            id.to_string(),
            roles(node).join(","),
            or_missing(node.program()),
            or_missing(address),
            or_missing(kafka_release(node)),
        ]
    };

    let mut parts = vec![aligned(["NODE", "ROLES", "PROGRAM", "ADDRESS", "RELEASE"], facts.nodes.iter().map(row))];
    parts.extend(findings.iter().take(FINDINGS_MAX).map(|(problem, finding)| paragraph(problem, finding)));
    let omitted = findings.iter().len().saturating_sub(FINDINGS_MAX);
    if omitted > 0 {
        parts.push(format!("`--output json` shows {omitted} more.\n"));
    }
    parts.push(verdict(facts, findings, target));
    parts.join("\n")
}

pub fn json(facts: &Facts, findings: &Findings, target: Program) -> Value {
    let node = |(id, node): (&i32, &Node)| {
        let program = node.program().map(|it| it.to_string());
        let address = Some(&node.address).filter(|it| !it.is_empty());
        json!({"id": id, "roles": roles(node), "program": program, "address": address, "release": kafka_release(node)})
    };
    let finding = |(problem, finding): (&Problem, &Finding)| {
        json!({
            "severity": problem.severity.name(), "check": problem.area.name(), "problem": problem.text,
            "subjects": finding.subjects, "subjectCount": finding.subject_count, "remedy": remedy(finding),
        })
    };

    json!({
        "target": target.to_string(),
        "canMove": findings.blockers() == 0,
        "nodes": facts.nodes.iter().map(node).collect::<Value>(),
        "findings": findings.iter().map(finding).collect::<Value>(),
    })
}

fn roles(node: &Node) -> Vec<&'static str> {
    [node.is_broker.then_some("broker"), node.is_voter.then_some("controller")].into_iter().flatten().collect()
}

fn kafka_release(node: &Node) -> Option<&'static str> {
    if node.program() == Some(Program::ApacheKafka) { release(node.metadata_version_max?) } else { None }
}

fn paragraph(problem: &Problem, finding: &Finding) -> String {
    let shown = &finding.subjects[..finding.subjects.len().min(SUBJECTS_MAX)];
    let omitted = finding.subject_count - shown.len();
    let more = if omitted > 0 { format!(", and {omitted} more") } else { String::new() };
    let severity = problem.severity.name().to_uppercase();
    let area = problem.area.name();
    // Names and errors come from the cluster, so they must not control the terminal or forge a line.
    let [text, subjects, remedy] =
        [&problem.text, &shown.join(", "), &remedy(finding)].map(|line| excerpt(line, LINE_CHARS_MAX));
    format!("{severity} ({area}): {text}\n  Affects: {subjects}{more}\n  Remedy: {remedy}\n")
}

fn remedy(finding: &Finding) -> String {
    format!("{}{}", finding.remedy, if finding.has_other_remedies { ". Do the same for the others" } else { "" })
}

fn verdict(facts: &Facts, findings: &Findings, target: Program) -> String {
    let has_moved = !facts.nodes.is_empty() && facts.nodes.values().all(|node| node.program() == Some(target));
    let state =
        if has_moved { format!("All nodes run {target}.") } else { format!("The cluster can move to {target}.") };
    match (findings.blockers(), findings.count(Severity::Warning)) {
        (0, 0) => state,
        (0, 1) => format!("{state} Read the warning above."),
        (0, warnings) => format!("{state} Read the {warnings} warnings above."),
        (blockers, _) => format!("The cluster cannot move to {target} yet: {}.", counted(blockers, "blocker")),
    }
}
