//! The frame around each page: title, navigation, the age of the figures, and the footer.

use std::convert::Infallible;

use axum::body::Body;
use diagnostics::{Sample, Severity, SilentBroker, Subject};
use futures::{Stream, StreamExt, stream};
use maud::DOCTYPE;

use crate::prelude::*;
use crate::responses::response;
use crate::{assets, login, preferences};

const HTML: &str = "text/html; charset=utf-8";
/// Stands for the body while the frame is rendered. No escaped text can contain it.
const BODY: &str = "<!--body-->";
const WAVES: [&str; 3] =
    ["M2 6.5c2.7-3 5.3-3 8 0s5.3 3 8 0", "M2 11.5c2.7-3 5.3-3 8 0s5.3 3 8 0", "M5 16c1.7-1.8 3.3-1.8 5 0s3.3 1.8 5 0"];

/// The place of a page in the navigation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Overview,
    Topics,
    Groups,
    Schemas,
    Brokers,
    Access,
    Changes,
    Sql,
    Costs,
    /// The navigation has no link to the page.
    Other,
    /// The page has no navigation.
    Outside,
}

/// The age and the gaps of the figures in a view.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Freshness {
    /// The time of the sample that the figures come from.
    sampled_ms: i64,
    /// The brokers that did not answer. Their figures are missing.
    silent_brokers: Vec<SilentBroker>,
}

impl Freshness {
    pub(crate) fn of(sample: &Sample) -> Freshness {
        Freshness { sampled_ms: sample.at_ms, silent_brokers: sample.silent.clone() }
    }

    /// Whether all brokers answered.
    pub(crate) fn is_complete(&self) -> bool {
        self.silent_brokers.is_empty()
    }
}

/// The content of a page.
pub(crate) struct Page {
    section: Section,
    title: String,
    body: Html,
    /// The seconds between two updates by the script.
    update_seconds: Option<u32>,
    status: StatusCode,
}

impl Page {
    pub(crate) fn new(section: Section, title: impl ToHtml, body: Html) -> Page {
        Page { section, title: plain(&title.to_html()), body, update_seconds: None, status: StatusCode::OK }
    }

    /// Lets the script update the elements with `data-live` every 5 seconds.
    pub(crate) fn live(self) -> Page {
        self.live_every(5)
    }

    pub(crate) fn live_every(self, seconds: u32) -> Page {
        Page { update_seconds: Some(seconds), ..self }
    }

    pub(crate) fn status(self, status: StatusCode) -> Page {
        Page { status, ..self }
    }

    pub(crate) fn respond(self, cx: &Context) -> Response {
        let (start, end) = self.halves(cx);
        response(self.status, HTML, start + &end)
    }

    /// Sends the body at once, and then each part when it is ready. The stream is dropped if the reader leaves.
    pub(crate) fn stream(self, cx: &Context, parts: impl Stream<Item = Html> + Send + 'static) -> Response {
        let (start, end) = self.halves(cx);
        let texts = stream::iter([start]).chain(parts.map(Html::into_string)).chain(stream::iter([end]));
        response(self.status, HTML, Body::from_stream(texts.map(Ok::<_, Infallible>)))
    }

    /// Returns the document up to the end of the body, and its rest.
    fn halves(&self, cx: &Context) -> (String, String) {
        let frame = self.frame(cx).into_string();
        let (start, end) = frame.split_once(BODY).unwrap_or_default();
        ([start, &escaped(&self.body)].concat(), end.to_owned())
    }

    fn frame(&self, cx: &Context) -> Html {
        let is_outside = self.section == Section::Outside || !cx.is_admitted();
        // The page for a foreign host name must reveal nothing.
        let is_named = cx.is_admitted() || self.section == Section::Outside;
        let cluster = if is_named { cx.cluster_name() } else { "Yeoul".to_owned() };

        let brand = html! {
            svg viewBox="0 0 20 20" aria-hidden="true" { @for wave in WAVES { path d=(wave) {} } } " " (name(&cluster))
        };

        html! {
            (DOCTYPE)
            html lang=(cx.language.tag()) data-theme=[cx.preferences().theme] {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width";
                    title { (visible(&self.title)) " · " (name(&cluster)) }
                    link rel="icon" href=(assets::url("/icon.svg"));
                    link rel="stylesheet" href=(assets::url("/console.css"));
                    script src=(assets::url("/console.js")) defer {}
                }
                @if is_outside {
                    body.login { main #main { p.brand { (brand) } (Html::from_already_escaped_const(BODY)) } }
                } @else {
                    body {
                        a.skip href="#main" { (t!(cx, "Skip to content")) }
                        header { a.brand href="/" { (brand) } (navigation(cx, self.section)) (search_form(cx)) }
                        main #main data-every=[self.update_seconds] {
                            @if self.update_seconds.is_some() { (freshness(cx)) }
                            (Html::from_already_escaped_const(BODY))
                        }
                        (footer(cx))
                    }
                }
            }
        }
    }
}

fn navigation(cx: &Context, current: Section) -> Html {
    let links = [
        (Section::Overview, urls::overview(), t!(cx, "Overview"), None),
        (Section::Topics, urls::topics(), t!(cx, "Topics"), Some(Subject::Topics)),
        (Section::Groups, urls::groups(), t!(cx, "Groups"), Some(Subject::Groups)),
        (Section::Brokers, urls::brokers(), t!(cx, "Brokers"), Some(Subject::Brokers)),
        (Section::Changes, urls::changes(), t!(cx, "Changes"), None),
        (Section::Schemas, urls::schemas(), t!(cx, "Schemas"), None),
        (Section::Sql, urls::sql(), html! { "SQL" }, None),
        (Section::Access, urls::users(), t!(cx, "Access"), None),
        (Section::Costs, urls::plan(), t!(cx, "Plan"), None),
    ];

    html! {
        nav #navigation aria-label=(t!(cx, "Main")) data-live {
            @for (section, url, label, subject) in links {
                a href=(url) aria-current=[(section == current).then_some("page")] {
                    (label)
                    @if let Some((sample, subject)) = cx.loaded_sample().zip(subject) { (badge(cx, sample, subject)) }
                }
                " "
            }
        }
    }
}

/// Counts the problems of the worst severity that a section has.
fn badge(cx: &Context, sample: &Sample, subject: Subject) -> Html {
    let severities =
        || sample.problems.iter().filter(|problem| problem.subject() == subject).map(|problem| problem.severity());
    let Some(worst) = severities().min() else { return html! {} };
    let count = severities().filter(|severity| *severity == worst).count();
    let word = if worst == Severity::Critical { t!(cx, "critical") } else { t!(cx, "warning") };
    html! { " " span class=(Tone::from(worst).and("badge")) { (cx.count(count)) " " span.sr { (word) } } }
}

fn search_form(cx: &Context) -> Html {
    html! {
        form role="search" action="/search" {
            input #search type="search" name="q" placeholder=(t!(cx, "Search"))
                aria-label=(t!(cx, "Search topics, groups, brokers and settings")) aria-keyshortcuts="Control+K";
        }
    }
}

fn freshness(cx: &Context) -> Html {
    let sample = cx.loaded_sample();
    let time = cx.time(sample.map_or(cx.now_ms, |sample| sample.at_ms), Precision::Second);
    let silent = sample.map_or(&[][..], |sample| &sample.silent);
    html! {
        p.fresh {
            span #updated data-live { (t!(cx, "Updated {time}", time = time)) } " "
            button.link #pause type="button" aria-pressed="false" hidden { (t!(cx, "Pause updates")) }
        }
        p.note.warning #offline role="alert" hidden {
            (t!(cx, "Cannot reach the broker. The figures on this page are from {time}. Trying again every 5 seconds.", time = html! { span {} }))
        }
        div.note.warning #silent data-live hidden[silent.is_empty()] { @for broker in silent { p { (missing_figures(cx, broker)) } } }
    }
}

fn missing_figures(cx: &Context, silent: &SilentBroker) -> Html {
    let partitions = tn!(cx, silent.partitions, "{n} partition", "{n} partitions");
    if silent.groups == 0 {
        // A broker that never answered has an unknown number of groups.
        return t!(
            cx,
            "Broker {id} does not answer. Figures of {partitions} and of its groups are missing on this page.",
            id = silent.broker,
            partitions = partitions
        );
    }

    let groups = tn!(cx, silent.groups, "{n} group", "{n} groups");
    t!(
        cx,
        "Broker {id} does not answer. Figures of {partitions} and {groups} are missing on this page.",
        id = silent.broker,
        partitions = partitions,
        groups = groups
    )
}

fn footer(cx: &Context) -> Html {
    html! {
        footer {
            p { "Yeoul " (crate::VERSION) }
            p { (t!(cx, "Times in {zone}", zone = cx.zone())) }
            p { a href=(preferences::PATH) { (t!(cx, "Preferences")) } }
            @if cx.has_login() {
                p { (t!(cx, "Signed in as {user}", user = name(cx.viewer().principal.name()))) }
                @if login::oauth_token(cx).is_none() {
                    (ui::post_form(cx, &Url::new(login::LOGOUT), "", html! { button.link { (t!(cx, "Sign out")) } }))
                }
            }
        }
    }
}
