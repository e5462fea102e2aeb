//! Panels, tiles, tables and bars, and the states of their data.

use maud::{Html, html};

use super::{icon::Icon, units};
use crate::{
    console::source::Loaded,
    error::{Error, ErrorKind},
    output::{age, escape_lines},
};

/// The rows of a list. Its filter finds the others.
pub const MAX_ROWS: usize = 500;

/// The severity of a state. Each has its own icon, so that colour is never the only sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Good,
    Busy,
    Warning,
    Bad,
    Idle,
    Unknown,
    Info,
}

impl Tone {
    pub fn class(self) -> &'static str {
        match self {
            Tone::Good => "good",
            Tone::Busy | Tone::Info => "info",
            Tone::Warning => "warning",
            Tone::Bad => "bad",
            Tone::Idle | Tone::Unknown => "neutral",
        }
    }

    pub fn icon(self) -> Icon {
        match self {
            Tone::Good => Icon::Check,
            Tone::Busy => Icon::Progress,
            Tone::Warning => Icon::Warning,
            Tone::Bad => Icon::Cross,
            Tone::Idle => Icon::Pause,
            Tone::Unknown => Icon::Question,
            Tone::Info => Icon::Info,
        }
    }
}

pub fn badge(tone: Tone, text: &str) -> Html {
    html! { span.badge.(tone.class()) { (tone.icon()) (text) } }
}

/// A state within a table or a list.
pub fn status(tone: Tone, text: &str) -> Html {
    html! { span.status.(tone.class()) { (tone.icon()) span { (text) } } }
}

pub fn callout(tone: Tone, title: &str, body: &Html) -> Html {
    html! { .callout.(tone.class()) { (tone.icon()) div { strong { (title) } p { (body) } } } }
}

/// Shows a message of the command line as a sentence, with its `quoted` parts as code.
pub fn message(text: &str) -> Html {
    html! { span.message {
        @for (index, part) in escape_lines(text).split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    } }
}

pub fn heading(title: &str, beside: &Html, subtitle: &Html, actions: &Html) -> Html {
    html! { header.heading #heading {
        div { .title { h1 { (title) } (beside) } p.subtitle { (subtitle) } }
        .actions { (actions) }
    } }
}

/// `id` keeps the panel's identity across updates.
pub fn panel(id: &str, title: &str, note: &str, body: &Html) -> Html {
    html! { section.panel id=(id) aria-label=(title) {
        header { h2 { (title) } @if !note.is_empty() { span.note { (note) } } }
        (body)
    } }
}

pub fn tile(label: &str, value: &str, detail: &Html) -> Html {
    html! { .tile { .label { (label) } .value { (value) } .detail { (detail) } } }
}

pub fn empty(icon: Icon, title: &str, text: &str) -> Html {
    html! { .empty { .glyph { (icon) } strong { (title) } p { (message(text)) } } }
}

/// A header that starts with `>` belongs to a column of numbers. If cells have a `data-label`, a narrow window shows rows as cards.
pub fn table(header: &[&str], rows: &Html) -> Html {
    html! { .scroll { table.data {
        thead { tr { @for title in header {
            @match title.strip_prefix('>') {
                Some(title) => th.number scope="col" { (title) },
                None => th scope="col" { (title) },
            }
        } } }
        tbody { (rows) }
    } } }
}

/// Omits the facts that have no value.
pub fn facts(facts: &[(&str, Option<String>)]) -> Html {
    html! { dl.facts { @for (name, value) in facts { @if let Some(value) = value { div { dt { (name) } dd { (value) } } } } } }
}

/// The script copies the text to the URL's query `parameter`.
pub fn search(parameter: &str, value: &str, label: &str) -> Html {
    html! { label.search {
        (Icon::Search)
        input #search type="text" role="searchbox" name=(parameter) value=(value) placeholder=(label) aria-label=(label)
            autocomplete="off" spellcheck="false";
        kbd aria-hidden="true" { "/" }
    } }
}

/// Whether each word of `filter` occurs in one of the fields, in any letter case.
pub fn matches(filter: &str, fields: &[&str]) -> bool {
    let text = fields.join(" ").to_lowercase();
    filter.to_lowercase().split_whitespace().all(|word| text.contains(word))
}

/// A choice between links. Each has its text, its URL, and whether it is the current one.
pub fn segments(label: &str, choices: impl IntoIterator<Item = (&'static str, String, bool)>) -> Html {
    html! { .segments role="group" aria-label=(label) {
        @for (text, url, is_current) in choices { a href=(url) aria-current=[is_current.then_some("true")] { (text) } }
    } }
}

/// Draws a fraction. It is SVG, because the content security policy forbids inline styles.
pub fn bar(fraction: f64, class: &str) -> Html {
    let percent = if fraction > 0.0 {
        (fraction * 100.0).clamp(1.5, 100.0)
    } else {
        0.0
    };
    html! { svg.bar.(class) aria-hidden="true" {
        rect.track width="100%" height="100%" rx="3" {}
        rect.fill width=(format!("{percent:.1}%")) height="100%" rx="3" {}
    } }
}

/// Shows an amount with its fraction of a total.
pub fn share(amount: &str, fraction: f64) -> Html {
    html! { .quota {
        .numbers { span { (amount) } span.muted { (format!("{:.0}%", fraction * 100.0)) } }
        (bar(fraction, "accent"))
    } }
}

/// Shows usage against a limit, and warns from 80%.
pub fn quota(used: Option<u64>, limit: Option<u64>, format: fn(u64) -> String) -> Html {
    let Some(used) = used else {
        return html! { span.muted { (units::NONE) } };
    };
    let Some(limit) = limit else {
        return html! { span.muted { (format(used)) } };
    };
    let fraction = used as f64 / limit.max(1) as f64;
    let tone = [(0.95, Tone::Bad), (0.8, Tone::Warning)]
        .into_iter()
        .find(|(from, _)| fraction >= *from);
    let tone = tone.map(|(_, tone)| tone);
    let percent = format!("{:.0}%", (fraction * 100.0).floor());
    html! { .quota {
        .numbers {
            span { span.used { (format(used)) } span.muted { " of " (format(limit)) } }
            @match tone { Some(tone) => (status(tone, &percent)), None => span.muted { (percent) } }
        }
        (bar(fraction, tone.map_or("accent", Tone::class)))
    } }
}

/// Escaped text cannot contain this, because it has quotes.
pub fn has_placeholder(html: &str) -> bool {
    html.contains(r#"aria-busy="true""#)
}

pub fn failure(error: &Error) -> Html {
    let (icon, title) = match error.kind {
        ErrorKind::Denied => (Icon::Lock, "Permission needed"),
        ErrorKind::NotFound => (Icon::Search, "Not found"),
        ErrorKind::Unavailable => (Icon::Warning, "Unavailable"),
        _ => (Icon::Warning, "Cannot load this"),
    };
    empty(icon, title, &error.message)
}

/// Marks data that can no longer be refreshed with its age.
fn staleness<T>(data: &Loaded<T>) -> Html {
    html! { @if let (Some(_), Some(error)) = (&data.value, &data.error) {
        p.stale data-key="stale" {
            (Icon::Clock)
            span { strong { "Stale: last updated " (age(data.confirmed.elapsed())) " ago." } " " (message(&error.message)) }
        }
    } }
}

/// Shows data, or else that it is loading or has failed.
pub fn loaded<T>(data: &Loaded<T>, render: impl FnOnce(&T) -> Html) -> Html {
    match (&data.value, &data.error) {
        (Some(value), _) => html! { (staleness(data)) (render(value)) },
        (None, Some(error)) => failure(error),
        (None, None) => placeholder(),
    }
}

pub fn placeholder() -> Html {
    html! { .placeholder aria-busy="true" role="status" aria-label="Loading" { i {} i {} i {} } }
}
