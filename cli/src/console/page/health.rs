//! Shows health, conditions and events, which several pages have.

use std::cmp::Reverse;

use k8s_openapi::{api::core::v1::Event, apimachinery::pkg::apis::meta::v1::Condition};
use kvfleet_crds::{cluster::MemberRole, variant_name};
use maud::{Html, html};

use crate::{
    console::{
        data::Objects,
        source::Loaded,
        view::{self, Icon, Tone, units},
    },
    fleet::{
        related::{EventSummary, Readiness},
        summary::{Health, MemberSummary},
    },
    output::count,
};

const MAX_EVENTS: usize = 30;

pub fn tone(health: Health) -> Tone {
    match health {
        Health::Healthy => Tone::Good,
        Health::Unavailable => Tone::Bad,
        Health::Degraded => Tone::Warning,
        Health::Progressing | Health::Deleting => Tone::Busy,
        Health::Paused | Health::Hibernated => Tone::Idle,
        Health::Unknown => Tone::Unknown,
    }
}

pub fn of_member(member: &MemberSummary) -> (Tone, &str) {
    match (member.ready, member.note.as_deref()) {
        (_, Some(note)) => (Tone::Warning, note),
        (Some(true), None) => (Tone::Good, "Ready"),
        (Some(false), None) if member.responds == Some(true) => (Tone::Warning, "Not ready, but responds"),
        (Some(false), None) => (Tone::Bad, "Not ready"),
        (None, None) => (Tone::Unknown, "Unknown"),
    }
}

pub fn of_tenant(readiness: &Readiness) -> (Tone, &str) {
    if readiness.ready {
        (Tone::Good, "Ready")
    } else {
        (Tone::Warning, &readiness.reason)
    }
}

pub fn role(member: &MemberSummary) -> Html {
    html! { @match member.role {
        Some(MemberRole::Primary) => span.tag.primary { (Icon::Star) "Primary" },
        Some(role) => span.tag { (variant_name(&role)) },
        None => span.tag { "No role" },
    } }
}

/// The share of a member's volume that is in use, without its reserve.
pub fn disk(used: Option<u64>, free: Option<u64>) -> Html {
    view::quota(used, used.zip(free).map(|(used, free)| used.saturating_add(free)), units::size)
}

/// `is_outdated` means that the pods or the members contradict the conditions.
pub fn conditions(conditions: &[Condition], is_outdated: bool) -> Html {
    let tone = |condition: &Condition| match (condition.type_.as_str(), condition.status.as_str()) {
        (_, status) if is_outdated || status == "Unknown" => Tone::Unknown,
        ("Degraded" | "Stalled" | "CertificateExpiring" | "MajorityOnOneNode", "True") => Tone::Warning,
        ("QuotaPressure" | "QuotasExceedStorage" | "MemoryLimitLow", "True") => Tone::Warning,
        ("Progressing" | "Reconciling", "True") => Tone::Busy,
        ("Degraded" | "Stalled" | "Progressing" | "Reconciling", _) | (_, "True") => Tone::Good,
        ("Available", _) => Tone::Bad,
        _ => Tone::Warning,
    };
    let body = html! {
        @if conditions.is_empty() { (view::empty(Icon::Question, "No status yet", "The operator has not reported on this object.")) }
        ul.feed { @for condition in conditions {
            li {
                .what {
                    (view::status(tone(condition), &format!("{}: {}", condition.type_, condition.status)))
                    span.muted { (condition.reason) }
                    (units::time(Some(condition.last_transition_time.0)))
                }
                p { (condition.message) }
            }
        } }
    };
    view::panel("conditions", "Conditions", if is_outdated { "Outdated" } else { "" }, &body)
}

pub fn events(events: &Loaded<Objects<Event>>, is_relevant: impl Fn(&Event) -> bool) -> Html {
    let body = view::loaded(events, |events| {
        let relevant = events.items.iter().filter(|event| is_relevant(event));
        let mut events: Vec<_> = relevant.map(|event| EventSummary::of(event)).collect();
        events.sort_by_key(|event| Reverse(event.time));
        if events.is_empty() {
            return view::empty(Icon::Clock, "No recent events", "Kubernetes keeps events for about an hour.");
        }
        html! {
            ul.feed.bounded tabindex="0" aria-label="Events, newest first" { @for event in events.iter().take(MAX_EVENTS) {
                li {
                    .what {
                        (view::status(if event.type_ == "Warning" { Tone::Warning } else { Tone::Info }, &event.reason))
                        span.muted { (event.object) @if event.count > 1 { " × " (event.count) } }
                        (units::time(event.time))
                    }
                    p { (event.message) }
                }
            } }
            @if events.len() > MAX_EVENTS { p.footnote { (count((events.len() - MAX_EVENTS) as u64, "older event")) " not shown." } }
        }
    });
    view::panel("events", "Events", "", &body)
}

/// Says why a list covers only one namespace.
pub fn scope_note<K>(objects: &Objects<K>) -> Html {
    html! { @if let Some((namespace, reason)) = &objects.limited_to {
        p.footnote { (Icon::Lock) span { "Only namespace " strong { (namespace) } " is shown: " (reason.message) "." } }
    } }
}
