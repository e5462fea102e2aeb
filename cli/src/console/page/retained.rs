//! The data that a cluster retains without a Tenant.

use maud::{Html, html};

use crate::{
    console::view::{self, units},
    fleet::retained::RetainedSummary,
};

pub fn panel(retained: &RetainedSummary) -> Html {
    let body = html! { @for data in &retained.tenants {
        tr data-key=(data.id) {
            td { (data.name) }
            td { (data.owner) }
            td.number { (data.shard) }
            td.number { (units::size(data.bytes)) }
            td { (units::time(Some(data.since))) }
        }
    } };
    let table = view::table(&["Tenant", "Former owner", ">Shard", ">Size", "Retained since"], &body);
    let omitted = match retained.unlisted {
        0 => String::new(),
        unlisted => format!("{unlisted} smaller tenants are not listed. "),
    };
    view::panel(
        "retained",
        "Retained data",
        &format!("{omitted}kubectl kv purge TENANT destroys it"),
        &table,
    )
}
