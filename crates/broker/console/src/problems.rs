//! Shows problems with the advice of `diagnostics`.
//! A title says what is wrong; the detail gives the cause and the next step.

use diagnostics::advice::{Advice, Step};
use diagnostics::{Problem, Severity};

use crate::groups::advice::sentence;
use crate::prelude::*;

impl From<Severity> for Tone {
    fn from(severity: Severity) -> Tone {
        if severity == Severity::Critical { Tone::Critical } else { Tone::Warning }
    }
}

fn advice(cx: &Context, problem: &Problem) -> Advice {
    cx.loaded_sample().cloned().unwrap_or_default().explain(problem, &cx.connection())
}

/// Returns one line without a link. For a group that will lose messages, it names the cause.
pub(crate) fn title(cx: &Context, problem: &Problem) -> Html {
    let headline = sentence(cx, "", &advice(cx, problem).headline);
    if problem.group().is_some() { plain(&headline).to_html() } else { headline }
}

/// Returns the sentences below the title.
pub(crate) fn detail(cx: &Context, problem: &Problem) -> Html {
    let Advice { evidence, steps, .. } = advice(cx, problem);
    let step = |step: &Step| {
        html! { (sentence(cx, "", &step.text)) @if let Some(command) = &step.command { " " code { (command.to_string()) } } }
    };
    let sentences = evidence.iter().map(|text| sentence(cx, "", text)).chain(steps.iter().map(step));
    html! { @for (index, sentence) in sentences.enumerate() { @if index > 0 { " " } (sentence) } }
}

/// Returns the page that explains a problem.
pub(crate) fn url(problem: &Problem) -> Url {
    match problem {
        Problem::NoLeader { topic, .. }
        | Problem::ProducersFail { topic, .. }
        | Problem::BackupLate { topic, .. }
        | Problem::SingleCopy { topic, .. }
        | Problem::PartitionsLost { topic, .. } => urls::topic(topic).join("partitions"),
        Problem::OldView { view, .. } => urls::topic(&view.topic),
        Problem::ViewHoldsCompaction { topic } => urls::topic(topic),
        Problem::TableStalled { topic } | Problem::CompactionWaits { topic, .. } => urls::topic(topic).join("table"),
        Problem::DiskFailed { .. }
        | Problem::DiskFull { .. }
        | Problem::DiskFills { .. }
        | Problem::DiskNearlyFull { .. } => urls::brokers().fragment("disks"),
        _ => problem.group().map_or_else(urls::brokers, urls::group),
    }
}

/// Returns the list of problems, with a link for each.
pub(crate) fn list<'a>(cx: &Context, problems: impl IntoIterator<Item = &'a Problem>) -> Html {
    let problems = Vec::from_iter(problems);
    let items = html! {
        @for &problem in &problems {
            li class=[Tone::from(problem.severity()).class()] {
                p {
                    span.sr { @if problem.severity() == Severity::Critical { (t!(cx, "Critical:")) } @else { (t!(cx, "Warning:")) } " " }
                    a href=(url(problem)) { (title(cx, problem)) }
                }
                p.more { (detail(cx, problem)) }
            }
        }
    };
    html! { ul.problems #problems data-live hidden[problems.is_empty()] { (items) } }
}

/// A problem with its texts.
#[derive(Serialize, JsonSchema)]
pub(crate) struct DescribedProblem {
    severity: Severity,
    /// Says what is wrong.
    title: String,
    /// Gives the cause and the next step.
    detail: String,
    /// The path of the page that explains the problem.
    page: String,
    pub(crate) facts: Problem,
}

impl DescribedProblem {
    pub(crate) fn new(cx: &Context, problem: &Problem) -> DescribedProblem {
        let title = plain(&title(cx, problem));
        let detail = plain(&detail(cx, problem));
        DescribedProblem {
            severity: problem.severity(),
            title,
            detail,
            page: url(problem).to_string(),
            facts: problem.clone(),
        }
    }
}
