//! The selected record of the key browser.

use std::collections::BTreeMap;

use kvfleet_api::record::Kind;
use kvfleet_client::data::Record;
use kvfleet_redis::value::Type;
use maud::{Html, html};
use serde_json::{Value, value::RawValue};

use crate::{
    console::{
        access::Mode,
        route::{KeyQuery, TenantRef, ValueFormat},
        source::Loaded,
        view::{self, Icon, units, value},
    },
    output::{count, escape},
    sized_record::SizedRecord,
};

pub fn render(record: &Loaded<Option<SizedRecord>>, mode: Mode, tenant: &TenantRef, query: &KeyQuery) -> Html {
    let found = record.value.as_deref().and_then(Option::as_ref);
    let has_value = found.is_some_and(|found| found.record.value.is_some());
    html! {
        header {
            h2.mono.exact { (view::marked(query.key.as_deref().unwrap_or_default())) }
            @if found.is_some() { .actions {
                @if has_value { button.button.square #download aria-label="Download" title="Download" { (Icon::Download) } }
                @if mode == Mode::Write {
                    button.button.square #delete data-action="open-delete" aria-label="Delete" title="Delete" { (Icon::Trash) }
                    @if has_value { button.button #edit data-action="open-edit" { (Icon::Pencil) "Edit" } }
                }
            } }
        }
        (view::loaded(record, |record| match record {
            // The key resets the scroll position for another record.
            Some(found) => html! { div data-key=(format!("{:?}", found.record.key)) { (details(found, mode, tenant, query)) } },
            None => view::empty(Icon::Search, "This key does not exist", "It may have been deleted, or have expired."),
        }))
    }
}

const SORTED_SET: &str = "sorted set";

/// Returns the Redis type of a collection, and the kind of any other record.
pub fn kind_name<'a>(kind: &'a str, content_type: Option<&str>) -> &'a str {
    match Kind::parse(kind).map(|kind| Type::of(kind, content_type)) {
        None | Some(Type::String) => kind,
        Some(Type::SortedSet) => SORTED_SET,
        Some(collection) => collection.name(),
    }
}

/// Orders the JSON of a sorted set as Redis does: by score, and then by member.
fn by_score(value: &[u8]) -> Option<String> {
    let scores: BTreeMap<String, &RawValue> = serde_json::from_slice(value).ok()?;
    let mut entries = Vec::new();
    for (member, score) in scores {
        // An infinite score is a string.
        let number: f64 = score.get().trim_matches('"').parse().ok()?;
        entries.push((number, format!("{}:{score}", Value::String(member))));
    }
    entries.sort_by(|a, b| a.0.total_cmp(&b.0));
    let entries: Vec<_> = entries.into_iter().map(|(_, entry)| entry).collect();
    Some(format!("{{{}}}", entries.join(",")))
}

fn large_collection(record: &Record) -> Html {
    let name = kind_name(&record.kind, record.content_type.as_deref());
    let title = format!("A {name} of {}", count(record.count.unwrap_or(0), "element"));
    view::empty(
        Icon::Record,
        &title,
        "A collection above 8 MiB is not shown. Read it on the Redis port, or export it.",
    )
}

fn details(SizedRecord { record, size }: &SizedRecord, mode: Mode, tenant: &TenantRef, query: &KeyQuery) -> Html {
    let bytes = record.value.as_deref().unwrap_or_default();
    let formats = value::formats(bytes);
    let chosen = query.format.filter(|format| formats.contains(format));
    let chosen = chosen.or(formats.last().copied()).unwrap_or(ValueFormat::Hex);
    let kind = kind_name(&record.kind, record.content_type.as_deref());
    let ordered = (kind == SORTED_SET && chosen == ValueFormat::Json)
        .then(|| by_score(bytes))
        .flatten();
    let bytes = ordered.as_ref().map_or(bytes, String::as_bytes);
    let choice = |format: ValueFormat| {
        let url = tenant.keys_url(KeyQuery {
            format: Some(format),
            ..query.clone()
        });
        (format.label(), url, format == chosen)
    };
    html! {
        dl.properties {
            div { dt { "Kind" } dd { (kind) } }
            div { dt { "Size" } dd title=(format!("{size} bytes")) { (units::size(*size)) } }
            div { dt { "Revision" } dd { (record.revision) } }
            div { dt { "Updated" } dd { (units::time_of(&record.updated_at)) } }
            div { dt { "Expires" } dd {
                span #expiry { @match &record.expires_at { Some(time) => (units::time_of(time)), None => "Never" } }
                @if mode == Mode::Write { button.link #ttl data-action="open-ttl" { "Edit TTL" } }
            } }
        }
        @if record.value.is_none() { (large_collection(record)) } @else {
            .toolbar {
                (view::segments("Format", ValueFormat::ALL.into_iter().filter(|format| formats.contains(format)).map(choice)))
                @if let Some(media_type) = &record.content_type { span.muted.mono { (escape(media_type)) } }
            }
            @if bytes.is_empty() { p.footnote { "The value is empty." } } @else { (value::render(bytes, chosen)) }
        }
        @if !record.meta.is_empty() {
            h3.caption { "Metadata" }
            dl.facts.mono { @for (name, text) in &record.meta { div { dt { (view::marked(name)) } dd { (view::marked(text)) } } } }
        }
    }
}
