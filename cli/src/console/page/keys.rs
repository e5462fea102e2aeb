//! The key browser: one page of a folder, the selected record, and the latest changes.

use std::sync::Arc;

use kvfleet_api::{access::Scope, account::Whoami};
use maud::{Html, html};

use super::{largest, record};
use crate::{
    console::{
        access::Mode,
        data::{Activity, Data},
        route::{DEFAULT_DELIMITER, KeyQuery, TenantRef},
        view::{self, Icon, units},
    },
    output::count,
    sizes::{KeyPage, ListedKey},
};

pub fn render(data: &Arc<Data>, mode: Mode, tenant: &TenantRef, query: &KeyQuery) -> Html {
    let caller = data.caller(tenant);
    let alternatives = caller.value.as_ref().and_then(|caller| readable_instead(caller, &query.prefix));
    let sizes = query.size_scan.map(|number| data.largest(tenant, &query.prefix, number));
    let actions = html! {
        @if alternatives.is_none() { (scan_button(tenant, query, data.next_size_scan())) }
        @if mode == Mode::Write {
            @if !query.prefix.is_empty() && alternatives.is_none() {
                button.button #delete-range data-action="open-delete-range" { (Icon::Trash) "Delete prefix" }
            }
            button.button.primary #create data-action="open-create" { (Icon::Plus) "New key" }
        }
    };
    let usage = data.usage(tenant);
    let subtitle = html! {
        span { "Tenant " (data.tenant_name(tenant)) }
        @if let Some(usage) = usage.current() {
            span { (count(usage.keys.used, "key")) }
            span { (units::size(usage.storage.used)) }
        }
        @if let Some(grant) = &tenant.grant { span { "Using grant " (grant) } }
    };
    let (entries, feed) = match &alternatives {
        Some(prefixes) => (
            readable_folders(tenant, query, prefixes),
            html! { p.footnote { (Icon::Pulse) "Open a folder to see its changes." } },
        ),
        None if caller.is_loading() => (view::placeholder(), view::placeholder()),
        None => (
            view::loaded(&data.keys(tenant, query), |page| list(tenant, query, page)),
            view::loaded(&data.activity(tenant, &query.prefix), |activity| changes(tenant, query, activity)),
        ),
    };
    html! {
        (view::heading("Keys", &html! {}, &subtitle, &actions))
        // Edits apply to what is on the screen, which may lag behind the address bar.
        .browser #browser data-url=(tenant.keys_url(query.clone())) {
            section.panel #keys aria-label="Keys" {
                .toolbar { (view::search("prefix", &query.prefix, "Search by prefix")) (delimiters(tenant, query)) }
                (folder_path(tenant, query))
                (entries)
            }
            .stack {
                @if query.key.is_some() || query.size_scan.is_none() {
                    section.panel #record aria-label="Record" { @match &query.key {
                        Some(key) => (record::render(&data.record(tenant, key), mode, tenant, query)),
                        None => (view::empty(Icon::Record, "Select a key", "Its value, metadata and expiry appear here.")),
                    } }
                }
                @if let Some(sizes) = &sizes { (largest::render(sizes, usage.value.as_deref(), tenant, query)) }
                (view::panel("changes", "Live changes", "", &feed))
            }
        }
    }
}

/// A scan reads every key with the prefix, so it starts only on request.
fn scan_button(tenant: &TenantRef, query: &KeyQuery, number: u32) -> Html {
    let url = tenant.keys_url(KeyQuery {
        size_scan: Some(number),
        ..query.select(None)
    });
    let text = if query.size_scan.is_some() { "Scan again" } else { "Find largest" };
    html! { a.button #find-largest href=(url) { (Icon::Gauge) (text) } }
}

/// Returns the prefixes that the caller may read, without nested ones, or `None` if it may read `prefix`.
fn readable_instead<'a>(caller: &'a Whoami, prefix: &str) -> Option<Vec<&'a str>> {
    let rules = caller.permissions.rules.iter().filter(|rule| rule.scopes.contains(&Scope::Read));
    let mut prefixes: Vec<_> = rules.map(|rule| rule.prefix.as_str()).collect();
    prefixes.sort_unstable();
    prefixes.dedup_by(|later, earlier| later.starts_with(*earlier));
    let is_readable = caller.permissions.admin || prefixes.iter().any(|own| prefix.starts_with(own));
    (!is_readable).then_some(prefixes)
}

/// Lists the readable prefixes that match the search, or all if none does.
fn readable_folders(tenant: &TenantRef, query: &KeyQuery, prefixes: &[&str]) -> Html {
    if prefixes.is_empty() {
        return view::empty(
            Icon::Lock,
            "Permission needed",
            "This credential may not read any key. The Access page shows its rules.",
        );
    }
    let has_match = prefixes.iter().any(|prefix| prefix.starts_with(&query.prefix));
    html! {
        p.footnote data-key="readable" { (Icon::Lock) span {
            @if !has_match { "You may not read " code.exact { (view::marked(&query.prefix)) } ". " }
            "Your credential may read these prefixes:"
        } }
        .list data-key="prefixes" { @for prefix in prefixes.iter().filter(|prefix| !has_match || prefix.starts_with(&query.prefix)) {
            (folder_row(tenant, query, prefix, &view::marked(prefix)))
        } }
    }
}

fn folder_row(tenant: &TenantRef, query: &KeyQuery, prefix: &str, name: &Html) -> Html {
    html! { a.row.folder href=(tenant.keys_url(query.at(prefix))) data-key=(format!("{prefix:?}/")) {
        (Icon::Folder) span.name.mono.exact { (name) } (Icon::Chevron)
    } }
}

fn delimiters(tenant: &TenantRef, query: &KeyQuery) -> Html {
    let choices = [
        (DEFAULT_DELIMITER, "/", "Folders by slash"),
        (":", ":", "Folders by colon"),
        ("", "Flat", "Flat list"),
    ];
    html! { .segments role="group" aria-label="Delimiter" { @for (delimiter, text, label) in choices {
        @let choice = KeyQuery { delimiter: delimiter.to_owned(), cursor: None, ..query.clone() };
        @let current = (query.delimiter == delimiter).then_some("true");
        a href=(tenant.keys_url(choice)) title=(label) aria-label=(label) aria-current=[current] { (text) }
    } } }
}

fn folder_path(tenant: &TenantRef, query: &KeyQuery) -> Html {
    let folder = query.folder_of(&query.prefix);
    let steps = folder.split_inclusive(query.delimiter.as_str()).scan(0, |end, name| {
        *end += name.len();
        Some((name, folder.get(..*end)?))
    });
    html! { nav.path data-key="path" aria-label="Folder" {
        a href=(tenant.keys_url(query.at(""))) { (Icon::Folder) "All keys" }
        @for (name, prefix) in steps.filter(|(name, _)| !name.is_empty()) {
            (Icon::Chevron) a.mono.exact href=(tenant.keys_url(query.at(prefix))) { span { (view::marked(name)) } }
        }
    } }
}

fn list(tenant: &TenantRef, query: &KeyQuery, page: &KeyPage) -> Html {
    let folder = query.folder_of(&query.prefix);
    let name = |key: &str| view::marked(key.strip_prefix(folder).filter(|name| !name.is_empty()).unwrap_or(key));
    let with_cursor = |cursor| tenant.keys_url(KeyQuery { cursor, ..query.clone() });
    let key_row = |record: &ListedKey| {
        let is_selected = query.key.as_ref() == Some(&record.key);
        let url = tenant.keys_url(query.select(Some(&record.key)));
        let bytes = record.quota_bytes;
        html! { a.row href=(url) aria-current=[is_selected.then_some("true")] data-key=(format!("{:?}", record.key)) {
            (Icon::Record) span.name.mono.exact { (name(&record.key)) }
            @if let Some(expiry) = &record.expires_at { span.expiry { (Icon::Clock) (units::time_of(expiry)) } }
            span.kind { (record::kind_name(&record.kind, record.content_type.as_deref())) }
            span.size title=(format!("Key, value and metadata: {}", count(bytes, "byte"))) { (units::size(bytes)) }
        } }
    };
    let is_empty = page.items.is_empty() && page.prefixes.is_empty();
    html! {
        .list data-key=(format!("{:?} {:?}", query.prefix, query.cursor)) {
            @for folder in &page.prefixes { (folder_row(tenant, query, &folder.prefix, &name(&folder.prefix))) }
            @for record in &page.items { (key_row(record)) }
            @if is_empty && page.cursor.is_some() {
                (view::empty(Icon::Clock, "Only expired or deleted keys here", "More keys may follow on the next page."))
            } @else if is_empty && query.cursor.is_some() {
                (view::empty(Icon::Key, "No more keys", "This is the end of the folder."))
            } @else if is_empty && query.prefix.is_empty() {
                (view::empty(Icon::Key, "No keys yet", "Write one with `kubectl kv put greeting hello`."))
            } @else if is_empty {
                (view::empty(Icon::Search, "No key has this prefix", "The search matches the start of a key, in its exact letter case."))
            }
        }
        footer.pager data-key="pager" {
            span {
                @if !page.prefixes.is_empty() { (count(page.prefixes.len() as u64, "folder")) " · " }
                (count(page.items.len() as u64, "key"))
                @if page.cursor.is_some() || query.cursor.is_some() { " on this page" }
            }
            @if query.cursor.is_some() { a.button #first-page href=(with_cursor(None)) { "First page" } }
            @if page.cursor.is_some() { a.button #next-page href=(with_cursor(page.cursor.clone())) { "Next page" (Icon::Chevron) } }
        }
    }
}

fn changes(tenant: &TenantRef, query: &KeyQuery, activity: &Activity) -> Html {
    html! {
        @if activity.changes.is_empty() {
            p.footnote { (Icon::Pulse) "Watching. Writes and deletes with this prefix appear here." }
        } @else {
            ul.changes { @for change in &activity.changes {
                li data-key=(format!("{} {}", change.revision, change.kind)) {
                    span.tag.(if change.kind == "put" { "good" } else { "bad" }) { (change.kind) }
                    a.mono.exact href=(tenant.keys_url(query.select(Some(&change.key)))) { (view::marked(&change.key)) }
                    (units::time_of(&change.time))
                }
            } }
        }
        @if activity.has_gaps {
            p.footnote { (Icon::Info) (view::message("Some changes were skipped. `kubectl kv watch` shows every one.")) }
        }
    }
}
