//! The selected record of the key browser.

use kvfleet_client::data::Record;
use maud::{Markup, html};

use crate::{
    console::{
        access::Mode,
        route::{KeyQuery, TenantRef, ValueFormat},
        source::Loaded,
        view::{self, Icon, units, value},
    },
    output::escape,
};

pub fn render(record: &Loaded<Option<Record>>, mode: Mode, tenant: &TenantRef, query: &KeyQuery) -> Markup {
    let exists = record.value.as_deref().is_some_and(Option::is_some);
    html! {
        header {
            h2.mono.exact { (view::marked(query.key.as_deref().unwrap_or_default())) }
            @if exists { .actions {
                button.button.square #download aria-label="Download" title="Download" { (Icon::Download) }
                @if mode == Mode::Write {
                    button.button.square #delete data-action="open-delete" aria-label="Delete" title="Delete" { (Icon::Trash) }
                    button.button #edit data-action="open-edit" { (Icon::Pencil) "Edit" }
                }
            } }
        }
        (view::loaded(record, |record| match record {
            // The key resets the scroll position for another record.
            Some(record) => html! { div data-key=(format!("{:?}", record.key)) { (details(record, mode, tenant, query)) } },
            None => view::empty(Icon::Search, "This key does not exist", "It may have been deleted, or have expired."),
        }))
    }
}

fn details(record: &Record, mode: Mode, tenant: &TenantRef, query: &KeyQuery) -> Markup {
    let bytes = record.value.as_deref().unwrap_or_default();
    let formats = value::formats(bytes);
    let chosen = query.format.filter(|format| formats.contains(format));
    let chosen = chosen.or(formats.last().copied()).unwrap_or(ValueFormat::Hex);
    let choice = |format: ValueFormat| {
        let url = tenant.keys_url(KeyQuery {
            format: Some(format),
            ..query.clone()
        });
        (format.label(), url, format == chosen)
    };
    html! {
        dl.properties {
            div { dt { "Kind" } dd { (record.kind) } }
            div { dt { "Size" } dd title=(format!("{} bytes", bytes.len())) { (units::size(bytes.len() as u64)) } }
            div { dt { "Revision" } dd { (record.revision) } }
            div { dt { "Updated" } dd { (units::time_of(&record.updated_at)) } }
            div { dt { "Expires" } dd {
                span #expiry { @match &record.expires_at { Some(time) => (units::time_of(time)), None => "Never" } }
                @if mode == Mode::Write { button.link #ttl data-action="open-ttl" { "Edit TTL" } }
            } }
        }
        .toolbar {
            (view::segments("Format", ValueFormat::ALL.into_iter().filter(|format| formats.contains(format)).map(choice)))
            @if let Some(media_type) = &record.content_type { span.muted.mono { (escape(media_type)) } }
        }
        @if bytes.is_empty() { p.footnote { "The value is empty." } } @else { (value::render(bytes, chosen)) }
        @if !record.meta.is_empty() {
            h3.caption { "Metadata" }
            dl.facts.mono { @for (name, text) in &record.meta { div { dt { (view::marked(name)) } dd { (view::marked(text)) } } } }
        }
    }
}
