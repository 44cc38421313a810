//! Views that are too old to answer, or hold compaction back.

use super::problems::error_text;
use super::{Advice, Command, Value, lake, name, say, say_n};
use crate::{OldView, Problem, Sample};

impl Sample {
    /// Reports the first old view. The views of one file stop together, and have the same cause.
    pub(crate) fn old_view(&self) -> Option<Problem> {
        let all = self.brokers.iter().flat_map(|broker| &broker.condition.old_views);
        let visible = all.filter(|view| self.topic(&view.topic).is_some());
        let first = visible.clone().min_by_key(|view| &view.topic)?;
        let more_views = visible.count() - 1;
        Some(Problem::OldView { view: first.clone(), more_views })
    }
}

pub(super) fn old(view: &OldView, more_views: usize, connection: &[String]) -> Advice {
    let age = match view.age_ms {
        Some(ms) => say!("Its rows are {age} old, so its lookups and lists fail.", age = Value::Duration(ms)),
        None => say!("It has no complete rows yet, so its lookups and lists fail."),
    };
    let mut advice = Advice::new(say!("The view {topic} is too old to answer", topic = name(&view.topic))).because(age);
    let file = name(&view.file);
    let remedy = match &view.cause {
        Some(cause) => {
            advice = advice.because(say!("Its runner has reported: {cause}.", cause = error_text(cause)));
            say!(
                "Remove that cause. If the runner has ended, start `yeoul views run` with the file {file}.",
                file = file
            )
        }
        None => {
            say!("Start `yeoul views run` with the file {file}. If it runs, its output has the reason.", file = file)
        }
    };
    if more_views > 0 {
        advice = advice.because(say_n!(more_views, "{n} further view is too old.", "{n} further views are too old."));
    }
    advice
        .then(remedy)
        .then(say!("List the views, and delete those that you no longer need.").run(Command::new("views", connection)))
}

pub(super) fn awaited(topic: &str, connection: &[String]) -> Advice {
    Advice::new(say!("A view on {topic} holds compaction back", topic = name(topic)))
        .because(say!("The topic keeps its old values until the view's totals have counted them, so it grows."))
        .then(say!("Start `yeoul views run` with the view's file. If it runs, its output has the reason."))
        .then(say!("List the views, and delete those that you no longer need.").run(Command::new("views", connection)))
        .then(say!("If totals and tables may miss records, end their wait.").run(lake::disable(topic, connection)))
}
