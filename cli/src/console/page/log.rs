//! The log of a member, with its filters.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use maud::{Html, html};

use super::member::{self, Tab};
use crate::{
    connect::Kubernetes,
    console::{
        data::{Data, LogLine, MAX_LOG_LINES},
        route::{ClusterId, Container, LogQuery},
        view::{self, Icon, Tone},
    },
    output::{count, escape, escape_lines},
};

pub fn render(data: &Data, kubernetes: &Kubernetes, id: &ClusterId, pod: &str, query: &LogQuery) -> Html {
    let choice = |text, other: LogQuery| (text, id.log_url(pod, other.clone()), other == *query);
    let levels = [("All", false), ("Warnings", true)];
    let levels = levels.map(|(text, only_warnings)| {
        choice(
            text,
            LogQuery {
                only_warnings,
                ..query.clone()
            },
        )
    });

    let containers = [("Current", Container::Current), ("Before restart", Container::Previous)];
    let containers = containers.map(|(text, container)| {
        choice(
            text,
            LogQuery {
                container,
                ..query.clone()
            },
        )
    });

    member::with_heading(data, kubernetes, id, pod, Tab::Log, |_, _| {
        let list = view::loaded(&data.log(kubernetes, &id.namespace, pod, query.container), |lines| {
            let shown: Vec<_> = lines.iter().filter(|line| is_match(line, query)).collect();
            html! {
                @if lines.is_empty() {
                    (view::empty(Icon::Record, "The log is empty", "The member has not started, or has logged nothing."))
                } @else if shown.is_empty() {
                    (view::empty(Icon::Search, "No line matches", "The filter searches levels, messages and fields."))
                } @else {
                    ul.log data-key="lines" tabindex="0" aria-label="Lines" { @for line in &shown { (row(line)) } }
                }
                p.footnote { span {
                    @if shown.len() < lines.len() { (shown.len()) " of " }
                    (count(lines.len() as u64, "line")) ", newest first. Times are in UTC."
                    @if lines.len() == MAX_LOG_LINES { " For older lines, use " code { "kubectl logs" } "." }
                } }
            }
        });

        html! { section.panel #log aria-label="Log" {
            .toolbar {
                (view::search("q", &query.filter, "Filter lines"))
                (view::segments("Level", levels))
                (view::segments("Container", containers))
            }
            (list)
        } }
    })
}

/// A line without a level counts as a warning, because it may be the cause of a crash.
fn tone(line: &LogLine) -> Tone {
    match line.level.as_deref() {
        Some("TRACE" | "DEBUG" | "INFO") => Tone::Idle,
        Some("ERROR") => Tone::Bad,
        _ => Tone::Warning,
    }
}

fn is_match(line: &LogLine, query: &LogQuery) -> bool {
    let fields: Vec<_> = line.fields.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let texts = [line.level.as_deref().unwrap_or_default(), &line.message, &fields.join(" ")];
    (!query.only_warnings || tone(line) != Tone::Idle) && view::matches(&query.filter, &texts)
}

/// The key keeps a selection on its line while new lines arrive.
fn row(line: &LogLine) -> Html {
    html! { li data-key=(BuildHasherDefault::<DefaultHasher>::new().hash_one(line)) {
        @if let Some(time) = line.time { time title=(time.to_string()) { (time.strftime("%b %d %T%.3f").to_string()) } }
        @if let Some(level) = &line.level { span.tag.(tone(line).class()) { (escape(level)) } }
        p.exact {
            (escape_lines(&line.message))
            @for (name, value) in &line.fields { " " span.pair { b { (escape(name)) } "=" (escape(value)) } }
        }
    } }
}
