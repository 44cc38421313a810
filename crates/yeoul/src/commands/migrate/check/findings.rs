//! The results of the rules. Findings with the same problem are merged.

use std::collections::BTreeMap;

/// The number of subjects that a finding keeps.
const SUBJECTS_MAX: usize = 1000;

/// The effect of a finding on the move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// A node would not start, security or data would change, or the cluster cannot spare a node now.
    Blocker,
    /// The move works, but clients or operators can notice a difference.
    Warning,
    Note,
}

/// The kind of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Area {
    Access,
    Features,
    Settings,
    Plugins,
    Listeners,
    LogFormats,
    DiskSpace,
    Health,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Blocker => "blocker",
            Severity::Warning => "warning",
            Severity::Note => "note",
        }
    }
}

impl Area {
    pub fn name(self) -> &'static str {
        match self {
            Area::Access => "access",
            Area::Features => "features",
            Area::Settings => "settings",
            Area::Plugins => "plugins",
            Area::Listeners => "listeners",
            Area::LogFormats => "log formats",
            Area::DiskSpace => "disk space",
            Area::Health => "health",
        }
    }
}

/// The identity of a finding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    pub severity: Severity,
    pub area: Area,
    pub text: String,
}

/// The nodes, topics or other subjects that have a problem.
#[derive(Debug, Default)]
pub struct Finding {
    /// The first subjects, without duplicates.
    pub subjects: Vec<String>,
    pub subject_count: usize,
    /// The remedy for the first subject.
    pub remedy: String,
    /// Whether the remedy names its subject.
    pub has_other_remedies: bool,
}

/// All findings, the blockers first.
#[derive(Debug, Default)]
pub struct Findings(BTreeMap<Problem, Finding>);

impl Findings {
    pub fn add(&mut self, severity: Severity, area: Area, subject: &str, problem: &str, remedy: &str) {
        let problem = Problem { severity, area, text: problem.to_owned() };
        let finding = self.0.entry(problem).or_insert_with(|| Finding { remedy: remedy.into(), ..Finding::default() });
        let has_room = finding.subjects.len() < SUBJECTS_MAX;
        if has_room && finding.subjects.iter().any(|known| known == subject) {
            return;
        }

        if has_room {
            finding.subjects.push(subject.to_owned());
        }
        finding.subject_count += 1;
        finding.has_other_remedies |= finding.remedy != remedy;
    }

    pub fn block(&mut self, area: Area, subject: &str, problem: &str, remedy: &str) {
        self.add(Severity::Blocker, area, subject, problem, remedy);
    }

    pub fn warn(&mut self, area: Area, subject: &str, problem: &str, remedy: &str) {
        self.add(Severity::Warning, area, subject, problem, remedy);
    }

    pub fn note(&mut self, area: Area, subject: &str, problem: &str, remedy: &str) {
        self.add(Severity::Note, area, subject, problem, remedy);
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Problem, &Finding)> {
        self.0.iter()
    }

    pub fn count(&self, severity: Severity) -> usize {
        self.0.keys().filter(|problem| problem.severity == severity).count()
    }

    pub fn blockers(&self) -> usize {
        self.count(Severity::Blocker)
    }
}
