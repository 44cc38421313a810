//! Forms, their errors, and the texts that replace a change that the reader cannot make.

use maud::{Html, ToHtml, html};

use super::code;
use crate::context::{Context, Permission};
use crate::error::Error;
use crate::texts::{escaped, t};
use crate::urls::Url;

/// The name of the form field with the token: a serial number, a dot, and the secret against cross-site requests.
pub(crate) const TOKEN_FIELD: &str = "token";
/// The name of the form field that lists the fields for typed text, so that a page with an error can show them.
pub(crate) const TYPED_FIELD: &str = "typed";
const ERROR_ID: &str = "form-error";

/// Returns a form that sends a POST request with a new token. [`crate::submissions`] applies it once.
pub(crate) fn post_form(cx: &Context, action: &Url, classes: &str, fields: Html) -> Html {
    let serial = cx.console().submissions.lock().issue_serial();
    let source = escaped(&fields);
    // Hidden fields and checkboxes begin with their type. No escaped text contains a tag.
    let controls = ["<input name=\"", "<textarea name=\""].into_iter().flat_map(|start| source.split(start).skip(1));
    let typed = Vec::from_iter(controls.filter_map(|rest| rest.split('"').next())).join(" ");
    html! {
        form class=[(!classes.is_empty()).then_some(classes)] method="post" action=(action) {
            input type="hidden" name=(TOKEN_FIELD) value={ (serial) "." (cx.token()) };
            @if !typed.is_empty() { input type="hidden" name=(TYPED_FIELD) value=(typed); }
            (fields)
        }
    }
}

/// A labelled `<input>`.
pub(crate) struct Input {
    label: Html,
    class: Option<&'static str>,
    attributes: Vec<(&'static str, String)>,
}

/// Returns an input. If the error names it, the input refers to the text of [`form_error`].
pub(crate) fn input(label: impl ToHtml, name: &str, value: impl ToString, error: Option<&Error>) -> Input {
    let input = Input { label: label.to_html(), class: None, attributes: Vec::new() };
    let input = input.attribute("name", name).attribute("value", value);
    if error.is_some_and(|error| error.field == Some(name)) {
        input.attribute("aria-invalid", true).attribute("aria-describedby", ERROR_ID)
    } else {
        input
    }
}

impl Input {
    /// Adds an attribute. A second `aria-describedby` extends the first.
    pub(crate) fn attribute(mut self, name: &'static str, value: impl ToString) -> Input {
        match self.attributes.iter_mut().find(|(other, _)| *other == name) {
            Some((_, values)) => *values = format!("{values} {}", value.to_string()),
            None => self.attributes.push((name, value.to_string())),
        }
        self
    }

    /// Sets the attribute `type`.
    pub(crate) fn kind(self, kind: &str) -> Input {
        self.attribute("type", kind)
    }

    /// Asks a phone for its keys with digits. The type `number` would refuse `1,440`, in the browser's language.
    pub(crate) fn numeric(self) -> Input {
        self.attribute("inputmode", "decimal")
    }

    pub(crate) fn required(self) -> Input {
        self.attribute("required", "")
    }

    /// Sets the classes of the label.
    pub(crate) fn class(self, classes: &'static str) -> Input {
        Input { class: Some(classes), ..self }
    }
}

impl ToHtml for Input {
    fn append_html_to(&self, output: &mut maud::Output) {
        let attribute = |(name, value): &(&str, String)| format!(" {name}=\"{}\"", escaped(value));
        let input = format!("<input{}>", self.attributes.iter().map(attribute).collect::<String>());
        output.push(html! { label class=[self.class] { (self.label) " " (Html::from_already_escaped(input)) } });
    }
}

/// Returns a labelled `<select>`. Each option is a value with its text.
pub(crate) fn select<V: AsRef<str>>(
    label: impl ToHtml,
    name: &str,
    selected: &str,
    options: impl IntoIterator<Item = (V, Html)>,
) -> Html {
    html! {
        label {
            (label) " "
            select name=(name) {
                @for (value, text) in options {
                    option value=(value.as_ref()) selected[value.as_ref() == selected] { (text) }
                }
            }
        }
    }
}

/// Returns the reason why a form failed, or nothing.
pub(crate) fn form_error(error: Option<&Error>) -> Html {
    html! {
        @if let Some(error) = error {
            div.note.critical id=(ERROR_ID) role="alert" {
                p { (error.message) }
                @if let Some(command) = &error.command { div.code { code { (command) } } }
            }
        }
    }
}

/// Returns the message of an error, with its command.
pub(crate) fn error_text(cx: &Context, error: &Error) -> Html {
    html! {
        p { (error.message) }
        @if let Some(command) = &error.command { (code(cx, command)) }
    }
}

/// Returns the button of a change, or a short text that says why the reader cannot make the change.
pub(crate) fn change(cx: &Context, permissions: &[Permission], button: Html) -> Html {
    let missing = permissions.iter().find(|(operation, kind, name)| !cx.allows(*operation, *kind, name));
    let reason = match missing {
        _ if cx.is_readonly() => t!(cx, "Read-only console"),
        Some((operation, ..)) => t!(
            cx,
            "{action}: needs the permission `{operation}`",
            action = crate::texts::plain(&button),
            operation = format!("{operation:?}")
        ),
        None => return button,
    };
    html! { small { (reason) } }
}

/// Returns the text that replaces the form of a change, if the reader cannot make the change.
pub(crate) fn obstacle(cx: &Context, permissions: &[Permission]) -> Option<Html> {
    let check = |(operation, kind, name): &Permission| cx.require(*operation, *kind, name);
    let error = cx.require_changes().and_then(|()| permissions.iter().try_for_each(check)).err()?;
    Some(html! { div { (error_text(cx, &error)) } })
}
