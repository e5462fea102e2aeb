//! The largest folders and keys under the prefix of the key browser.

use kvfleet_api::usage::Usage;
use maud::{Html, html};

use crate::{
    console::{
        route::{DEFAULT_DELIMITER, KeyQuery, TenantRef},
        source::Loaded,
        view::{self, units},
    },
    output::{age, count},
    sizes::{Entry, SizeReport, share},
};

/// The quantity by which a table is ranked.
#[derive(Clone, Copy)]
enum Measure {
    Bytes,
    Keys,
}

pub fn render(report: &Loaded<SizeReport>, usage: Option<&Usage>, tenant: &TenantRef, query: &KeyQuery) -> Html {
    let finished = report.current().filter(|report| report.is_complete);
    let note = finished.map_or_else(String::new, |_| format!("Scanned {} ago", age(report.confirmed.elapsed())));
    let body = view::loaded(report, |report| rankings(report, usage, tenant, query));
    view::panel("largest", "Largest folders and keys", &note, &body)
}

fn rankings(report: &SizeReport, usage: Option<&Usage>, tenant: &TenantRef, query: &KeyQuery) -> Html {
    let largest = &report.largest;
    let folder_url = |prefix: &str| {
        let delimiter = if prefix.ends_with(':') { ":" } else { DEFAULT_DELIMITER };
        tenant.keys_url(KeyQuery {
            delimiter: delimiter.to_owned(),
            size_scan: query.size_scan,
            ..query.at(prefix)
        })
    };
    let key_url = |key: &str| tenant.keys_url(query.select(Some(key)));
    let table = |id: &str, title: &str, entries: &[Entry], measure: Measure, url: &dyn Fn(&str) -> String| {
        html! { @if !entries.is_empty() {
            .ranking id=(id) {
                h3.caption { (title) }
                @for entry in entries { (row(entry, &largest.total, measure, usage, &url(&entry.name))) }
            }
        } }
    };

    html! {
        (progress(report, usage))
        (table("folders-by-bytes", "Folders by size", &largest.folders_by_bytes, Measure::Bytes, &folder_url))
        (table("folders-by-keys", "Folders by number of keys", &largest.folders_by_keys, Measure::Keys, &folder_url))
        (table("keys-by-bytes", "Keys by size", &largest.keys, Measure::Bytes, &key_url))
    }
}

fn progress(report: &SizeReport, usage: Option<&Usage>) -> Html {
    let total = &report.largest.total;
    // The number of keys is known only for the whole tenant.
    let expected = usage.filter(|_| total.name.is_empty()).map(|usage| usage.keys.used.max(total.keys));
    html! { .scan #scan role="status" {
        @if report.is_complete {
            p { (count(total.keys, "key")) " · " (units::size(total.bytes)) }
        } @else if let Some(expected) = expected {
            p { "Scanning: " (units::number(total.keys)) " of " (count(expected, "key")) ". The results are partial." }
            (view::bar(total.keys as f64 / expected.max(1) as f64, "accent"))
        } @else {
            p { "Scanning: " (count(total.keys, "key")) " so far. The results are partial." }
        }
    } }
}

/// The bar shows the entry's share of `total`.
fn row(entry: &Entry, total: &Entry, measure: Measure, usage: Option<&Usage>, url: &str) -> Html {
    let (amount, whole, text, quota) = match measure {
        Measure::Bytes => (entry.bytes, total.bytes, units::size(entry.bytes), usage.map(|usage| usage.storage)),
        Measure::Keys => (entry.keys, total.keys, count(entry.keys, "key"), usage.map(|usage| usage.keys)),
    };
    html! { a href=(url) data-key=(format!("{:?}", entry.name)) {
        span.name.mono.exact { (view::marked(&entry.name)) }
        (view::bar(amount as f64 / whole.max(1) as f64, "accent"))
        span.amount { (text) }
        span.share { @if let Some(quota) = quota { (share(amount, quota.provisioned)) " of quota" } }
    } }
}
