//! `slowlog`: the slow requests and the hot keys of a tenant.

mod merge;

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kvfleet_api::activity::HotKey;

pub use self::merge::{MemberSlowRequest, SlowLog};
use crate::{
    connect::{Need, ShardMembers},
    context::Context,
    error::{Error, Result},
    fleet::page::{Page, Row, Tone, UNKNOWN, age, micros, number, or_unknown, percent},
    output,
};

const REQUEST_HEADER: [&str; 10] = [
    "AGE",
    "MEMBER",
    "OPERATION",
    "CALLER",
    "SIZE",
    "TOTAL",
    "WAIT",
    "COMPUTE",
    "COMMIT",
    "KEY",
];
const KEY_HEADER: [&str; 4] = ["SHARE", "READS", "WRITES", "KEY"];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The number of slow requests to show, slowest first. -o json has all
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    limit: u16,
}

pub async fn run(args: &Args, context: &Context) -> Result<()> {
    let tenant = context.tenant_for(Need::LocalRead).await?;
    let read = SlowLog::read(&tenant, &mut ShardMembers::default()).await;
    let log = read.map_err(|error| tenant.explain(error))?;

    let output = context.output;
    if output.is_json() {
        output.json(&log)?;
    } else {
        page(&log, args.limit.into()).print(output)?;
        for warning in &log.warnings {
            output.note(format_args!("warning: {}", output::escape(warning)));
        }
    }
    if log.has_failures {
        return Err(Error::partial("the entries of some members are missing; see `kubectl kv status`"));
    }
    Ok(())
}

fn page(log: &SlowLog, limit: usize) -> Page {
    let mut page = Page::default();
    let members = output::names(&log.members);
    let threshold = micros(log.slow_threshold_us);
    if log.slow_requests.is_empty() {
        page.line(Tone::Plain, format_args!("No request of {threshold} or more on {members}."));
    } else {
        page.line(
            Tone::Plain,
            format_args!("Requests of {threshold} or more on {members}, slowest first:"),
        );
        page.table(&REQUEST_HEADER, log.slow_requests.iter().take(limit).map(request_row).collect());
    }
    let hidden = log.slow_requests.len().saturating_sub(limit);
    if hidden > 0 {
        page.line(Tone::Plain, format_args!("… and {hidden} more; --limit shows them"));
    }

    page.line(Tone::Plain, "");
    let span = output::age(Duration::from_millis(log.hot_keys_duration_ms));
    if log.hot_keys.is_empty() {
        page.line(Tone::Plain, format_args!("No hot keys in the last {span}."));
    } else {
        let requests = output::count(log.keyed_requests, "request");
        page.line(Tone::Plain, format_args!("Hot keys of the last {span}, estimated from {requests}:"));
        page.table(&KEY_HEADER, log.hot_keys.iter().map(|hot| key_row(log, hot)).collect());
    }
    page
}

impl MemberSlowRequest {
    pub fn time(&self) -> Option<Timestamp> {
        Timestamp::from_millisecond(self.request.time_ms.try_into().ok()?).ok()
    }
}

fn request_row(entry: &MemberSlowRequest) -> Row {
    let request = &entry.request;
    let caller = match (request.caller.as_str(), &request.address) {
        ("", _) => UNKNOWN.to_owned(),
        (caller, Some(address)) => format!("{caller} ({address})"),
        (caller, None) => caller.to_owned(),
    };
    let cells = vec![
        or_unknown(entry.time().map(age)),
        entry.member.clone(),
        request.operation.clone(),
        caller,
        output::bytes(request.bytes),
        micros(request.total_us),
        micros(request.wait_us),
        micros(request.compute_us),
        micros(request.commit_us),
        request.key.as_deref().map(output::key).unwrap_or_default().into_owned(),
    ];
    (Tone::Plain, cells)
}

fn key_row(log: &SlowLog, hot: &HotKey) -> Row {
    let cells = vec![
        percent(log.share(hot)),
        number(hot.reads),
        number(hot.writes),
        output::key(&hot.key).into_owned(),
    ];
    (Tone::Plain, cells)
}
