//! The moves of a cluster's tenants, and why they are blocked.

use kvfleet_crds::{cluster::MovePhase, variant_name};
use maud::{Html, html};

use crate::{
    console::view::{self, Tone, units},
    fleet::moves::MoveSummary,
};

fn tone(entry: &MoveSummary) -> Tone {
    if entry.reason.is_some() { Tone::Warning } else { Tone::Busy }
}

fn details(entry: &MoveSummary) -> Html {
    let state = match entry.phase {
        MovePhase::Pending => entry.message.as_deref().unwrap_or_default(),
        MovePhase::Copying => "The source serves the tenant.",
        MovePhase::Switching => "Requests wait for the target.",
        MovePhase::Finishing => "The target serves the tenant.",
        MovePhase::Cancelling => "The tenant stays on the source.",
    };
    view::message(
        &entry
            .blocker()
            .map_or_else(|| state.to_owned(), |blocker| format!("Blocked by {blocker}")),
    )
}

pub fn panel(moves: &[MoveSummary]) -> Html {
    let body = html! { @for entry in moves {
        tr data-key={ (entry.tenant) "/" (entry.from) } {
            td { (entry.tenant) }
            td.number { (entry.from) }
            td.number { (entry.to) }
            td { (view::status(tone(entry), &variant_name(&entry.phase))) }
            td.meter { .quota {
                .numbers {
                    span { (units::size(entry.bytes)) }
                    @if let Some(percent) = entry.percent() { span.muted { (percent) "% copied" } }
                }
                @if let Some(percent) = entry.percent() { (view::bar(percent as f64 / 100.0, "accent")) }
            } }
            td.wide { (details(entry)) }
        }
    } };
    let table = view::table(&["Tenant", ">From shard", ">To shard", "Phase", "Size", "Details"], &body);
    view::panel("moves", "Moves", "", &table)
}

/// Shows a move on the page of its tenant.
pub fn callout(entry: &MoveSummary) -> Html {
    let title = format!(
        "Move from shard {} to shard {}: {}",
        entry.from,
        entry.to,
        variant_name(&entry.phase)
    );
    view::callout(tone(entry), &title, &details(entry))
}
