//! The slow requests and the hot keys of a tenant.

use std::time::Duration;

use maud::{Html, html};

use crate::{
    console::{
        source::Loaded,
        view::{self, Icon, units},
    },
    output::{age, count},
    slowlog::{MemberSlowRequest, SlowLog},
};

const MAX_REQUESTS: usize = 10;

pub fn panels(log: &Loaded<SlowLog>) -> Html {
    let threshold = log
        .value
        .as_ref()
        .map(|log| format!("{} or more, slowest first", units::micros(log.slow_threshold_us)));
    html! {
        (view::panel("slow-requests", "Slow requests", &threshold.unwrap_or_default(), &view::loaded(log, requests)))
        @if let Some(log) = &log.value {
            @let span = age(Duration::from_millis(log.hot_keys_duration_ms));
            (view::panel("hot-keys", "Hot keys", &format!("Estimated for the last {span}"), &hot_keys(log)))
        }
    }
}

fn requests(log: &SlowLog) -> Html {
    let header = [
        "Time",
        "Operation",
        "Key",
        "Caller",
        "Member",
        ">Size",
        ">Total",
        ">Wait",
        ">Compute",
        ">Commit",
    ];
    let rows = html! { @for entry in log.slow_requests.iter().take(MAX_REQUESTS) { (request_row(entry)) } };
    let hidden = log.slow_requests.len().saturating_sub(MAX_REQUESTS);
    html! {
        @if log.slow_requests.is_empty() {
            (view::empty(Icon::Check, "No slow requests", "Members keep them in memory until they restart."))
        } @else {
            .dense { (view::table(&header, &rows)) }
        }
        @if hidden > 0 {
            p.footnote { span {
                (count(hidden as u64, "other request")) " not shown. " code { "kubectl kv slowlog -o json" } " lists all."
            } }
        }
        @for warning in &log.warnings { p.footnote { (Icon::Info) span.sentence { (view::message(warning)) "." } } }
    }
}

fn request_row(entry: &MemberSlowRequest) -> Html {
    let request = &entry.request;
    html! { tr data-key=(format!("{} {}", entry.member, request.id)) {
        td.muted { (units::time(entry.time())) }
        td { (view::marked(&request.operation)) }
        td.text { @match &request.key {
            Some(key) => span.mono.exact { (view::marked(key)) },
            None => span.muted { (units::NONE) },
        } }
        td.text title=[&request.address] {
            @if request.caller.is_empty() { span.muted { (units::NONE) } } @else { span.exact { (view::marked(&request.caller)) } }
        }
        td { (entry.member) }
        td.number { (units::size(request.bytes)) }
        td.number { strong { (units::micros(request.total_us)) } }
        @for part_us in [request.wait_us, request.compute_us, request.commit_us] { td.number { (units::micros(part_us)) } }
    } }
}

fn hot_keys(log: &SlowLog) -> Html {
    if log.hot_keys.is_empty() {
        return view::empty(Icon::Key, "No hot keys", "A key appears here when it is requested often.");
    }

    let rows = html! { @for hot in &log.hot_keys {
        tr {
            td.wide { span.mono.exact { (view::marked(&hot.key)) } }
            td.meter { (view::share(&units::number(hot.reads.saturating_add(hot.writes)), log.share(hot))) }
            td.number { (units::number(hot.reads)) }
            td.number { (units::number(hot.writes)) }
        }
    } };
    html! { .dense { (view::table(&["Key", "Requests", ">Reads", ">Writes"], &rows)) } }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn keys_and_callers_stay_text() {
        let markup = "<img src=x>";
        let request = from_value(json!({"operation": markup, "key": markup, "caller": markup, "address": markup})).unwrap();
        let member = markup.to_owned();
        let log = SlowLog {
            slow_requests: vec![MemberSlowRequest { member, request }],
            hot_keys: vec![from_value(json!({"key": markup})).unwrap()],
            ..SlowLog::default()
        };

        let html = requests(&log).into_string() + &hot_keys(&log).into_string();
        assert!(!html.contains("<img"), "{html}");
        assert_eq!(html.matches("&lt;img").count(), 7);
    }
}
