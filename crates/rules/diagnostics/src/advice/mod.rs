//! The words for a group's condition or a cluster's problem: a headline, the evidence, and the steps that help. The
//! console, `yeoul lag` and `yeoul status` show the same advice.
//!
//! | module | task |
//! |---|---|
//! | `causes` | the advice for each [`Diagnosis`] |
//! | `conditions` | groups without a diagnosis, and the loss of messages |
//! | `dead_letters` | the messages that a share group drops, and the steps that keep them |
//! | `retries` | the messages that wait or keep failing in a share group, and the step that lets them wait |
//! | `problems` | the advice for each [`Problem`] |
//! | `outages` | the problems of nodes and replicas that do not work |
//! | `witness` | the problems of the witness, and a takeover |
//! | `backup` | the age of the backup and of the restore point |
//! | `lake` | tables that get no rows |
//! | `remedies` | the steps with commands, which several causes share |
//! | `report` | the answer for `yeoul lag` |
//! | `status` | the answer for `yeoul status` |
//! | `text` | sentences and commands as data |

mod backup;
mod causes;
mod conditions;
mod dead_letters;
mod lake;
mod outages;
mod problems;
mod remedies;
mod report;
mod retries;
mod status;
mod text;
mod views;
mod witness;

use std::sync::Arc;

pub use self::text::{Command, ENGLISH_UNITS, Page, Phrase, Sentence, Value, duration, grouped, rate, sized};
use self::text::{say, say_n};
pub use backup::BackupStatus;
pub use outages::node_ids;
pub use remedies::skipped_topic;
pub use report::{GroupLag, LagReport, PartitionLag, ReportedStep};
pub use status::{Check, NodeState, NodeStatus, ReportedProblem, StatusReport, WitnessStatus};

use crate::{Diagnosis, Group, GroupType, Problem, Sample};

/// The condition of a group, or a problem, in words.
#[derive(Clone, Debug, PartialEq)]
pub struct Advice {
    /// Says what is wrong, without a full stop.
    pub headline: Sentence,
    /// The cause in two or three words, for a table. `None` if the group needs no help.
    pub cause: Option<Sentence>,
    /// The first remedy in a few words, for a table.
    pub remedy: Option<Sentence>,
    /// The facts that show the cause.
    pub evidence: Vec<Sentence>,
    /// The steps of the recommended remedy, in their order.
    pub steps: Vec<Step>,
    /// Other remedies, best first. Each has its own steps, and needs no other remedy. Empty if `steps` is empty.
    pub alternatives: Vec<Vec<Step>>,
}

/// An instruction for the reader.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// The instruction. It ends with a colon if a command follows.
    pub text: Sentence,
    /// The command that does it.
    pub command: Option<Command>,
    /// Says how to make the change, if the command only shows a preview.
    pub note: Option<Sentence>,
    /// The same change in the console.
    pub action: Option<Action>,
}

/// A change for which the console has a preview.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Skips the record of a topic's partition at an offset.
    Skip(Arc<str>, i32, i64),
    /// Reserves the group: the owner, the flag of a condition, and its value.
    Reserve(String, &'static str, String),
    /// Sets a limit of a topic's retention.
    RaiseRetention(Arc<str>, String, i64),
    /// Grows a topic to this number of partitions.
    Grow(Arc<str>, usize),
}

impl Advice {
    fn new(headline: Sentence) -> Advice {
        Advice {
            headline,
            cause: None,
            remedy: None,
            evidence: Vec::new(),
            steps: Vec::new(),
            alternatives: Vec::new(),
        }
    }

    /// Sets the short forms for a table.
    fn summary(self, cause: Sentence, remedy: Sentence) -> Advice {
        Advice { cause: Some(cause), remedy: Some(remedy), ..self }
    }

    /// Returns the parts from which a command translates the sentences with values.
    fn phrases(&self) -> Vec<Phrase> {
        let steps = self.steps.iter().chain(self.alternatives.iter().flatten()).map(|step| &step.text);
        [&self.headline]
            .into_iter()
            .chain(&self.remedy)
            .chain(&self.evidence)
            .chain(steps)
            .filter_map(Phrase::of)
            .collect()
    }

    /// Adds a fact to the evidence, unless it is `None`.
    fn because(mut self, evidence: impl Into<Option<Sentence>>) -> Advice {
        self.evidence.extend(evidence.into());
        self
    }

    /// Adds a step to the recommended remedy.
    fn then(self, step: impl Into<Step>) -> Advice {
        self.then_all([step.into()])
    }

    fn then_all(mut self, steps: impl IntoIterator<Item = Step>) -> Advice {
        self.steps.extend(steps);
        self
    }

    /// Adds a whole remedy. The first remedy with a step is the recommendation.
    fn or(mut self, remedy: impl IntoIterator<Item = impl Into<Step>>) -> Advice {
        let steps: Vec<Step> = remedy.into_iter().map(Into::into).collect();
        if self.steps.is_empty() {
            self.steps = steps;
        } else if !steps.is_empty() {
            self.alternatives.push(steps);
        }
        self
    }
}

impl From<Sentence> for Step {
    fn from(text: Sentence) -> Step {
        Step { text, command: None, note: None, action: None }
    }
}

impl Sentence {
    /// Makes a step from this instruction and its command.
    fn run(self, command: Command) -> Step {
        Step { command: Some(command), ..Step::from(self) }
    }

    /// Like `run`, for a command that changes nothing without `--execute`.
    fn preview(self, command: Command) -> Step {
        Step { note: Some(say!("This shows a preview. Add `--execute` to make the change.")), ..self.run(command) }
    }
}

impl Step {
    /// Adds the same change in the console.
    fn offering(self, action: impl Into<Option<Action>>) -> Step {
        Step { action: action.into(), ..self }
    }
}

impl Sample {
    /// Returns the advice for a group of this sample. `connection` has the words that connect a command to the cluster.
    pub fn advice(&self, group: &Group, connection: &[String]) -> Advice {
        Case { sample: self, group, connection }.advice(self.diagnosis(group).as_ref(), self.problem_of(group))
    }

    fn problem_of(&self, group: &Group) -> Option<&Problem> {
        self.problems.iter().find(|problem| problem.group() == Some(&group.id))
    }
}

/// The group for which the advice is written.
#[derive(Clone, Copy)]
struct Case<'a> {
    sample: &'a Sample,
    group: &'a Group,
    connection: &'a [String],
}

impl Case<'_> {
    fn advice(self, diagnosis: Option<&Diagnosis>, problem: Option<&Problem>) -> Advice {
        let mut advice = match diagnosis {
            Some(diagnosis) => self.of_cause(diagnosis),
            None => self.undiagnosed(),
        };

        advice = self.with_offsets_beyond_end(advice).because(self.missing_commit());
        if let Some(problem) = problem {
            advice = self.with_problem(advice, problem, diagnosis);
        }
        self.with_drops(self.with_failing(advice)).because(self.straggler()).because(self.waiting())
    }

    fn name(self) -> Value {
        name(&self.group.id)
    }

    /// Returns the time from `ms` to the sample, in whole seconds.
    fn since(self, ms: i64) -> Value {
        Value::Duration(self.sample.at_ms.saturating_sub(ms).max(0) / 1000 * 1000)
    }

    /// Returns the time from the sample to `ms`.
    fn until(self, ms: i64) -> Value {
        Value::Duration(ms.saturating_sub(self.sample.at_ms))
    }

    fn command(self, tool: &str) -> Command {
        Command::new(tool, self.connection)
    }

    /// Starts the short form of an action on the group, in the tool for its type.
    fn on_group(self, verb: &str) -> Command {
        Command::on_group(&format!("{} {verb}", self.group.group_type.tool()), &self.group.id, self.connection)
    }

    /// Whether the members are consumers that each own their partitions. Only such a group can skip while it runs.
    fn has_plain_consumers(self) -> bool {
        let is_streams = self.group.obstacles.as_ref().is_some_and(|obstacles| obstacles.is_streams);
        matches!(self.group.group_type, GroupType::Classic | GroupType::Consumer) && !is_streams
    }
}

impl GroupType {
    /// Returns the command whose verbs manage groups of this type.
    pub fn tool(self) -> &'static str {
        match self {
            GroupType::Classic | GroupType::Consumer => "groups",
            GroupType::Share => "share-groups",
            GroupType::Streams => "streams-groups",
        }
    }
}

fn name(text: &str) -> Value {
    Value::Name(text.to_owned())
}

fn topic(name: &Arc<str>) -> Value {
    Value::Topic(Arc::clone(name))
}

fn number(number: impl Into<i64>) -> Value {
    Value::Number(number.into())
}

fn count(count: impl TryInto<u64>) -> Value {
    Value::Count(count.try_into().unwrap_or(u64::MAX))
}
