//! `watch`: prints each change once and in order, across broken connections.
//!
//! It polls, because a page of the feed is atomic and ends with the exact revision to resume from. A stream that breaks between an `expire`
//! and its `put` would repeat a change.

use std::{collections::HashMap, time::Duration};

use kvfleet_api::Code;
use kvfleet_client::data::{Change, Record};
use serde_json::json;

use super::{
    pages::{ChangesPage, ScanPage},
    resume::{Outage, ResumeOptions},
};
use crate::{
    connect::{TenantConnection, fetch, parse_response},
    error::{Error, Result},
    output::{self, Output, escape},
};

/// A short poll detects a dead member soon.
const POLL_WAIT: Duration = Duration::from_secs(5);
const PAGE_SIZE: &str = "1000";
/// The number of characters of a value that the text format shows.
const SHOWN_CHARACTERS: usize = 200;
/// Bounds the keys that are remembered because they were written while `--initial` read the records.
const MAX_AHEAD_BYTES: usize = 32 << 20;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Print only changes of keys that start with this text
    #[arg(allow_negative_numbers = true)]
    prefix: Option<String>,
    /// Print only changes of exactly this key
    #[arg(long, conflicts_with = "prefix", allow_negative_numbers = true, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Start after this revision. Default: now
    #[arg(long, value_name = "REVISION")]
    since: Option<u64>,
    /// Start at this time: RFC 3339 or Unix milliseconds
    #[arg(long, value_name = "TIME", conflicts_with_all = ["since", "initial"])]
    since_time: Option<String>,
    /// First print every current record
    #[arg(long, conflicts_with = "since")]
    initial: bool,
    #[command(flatten)]
    resume: ResumeOptions,
}

struct Watch<'a> {
    tenant: &'a TenantConnection,
    output: Output,
    /// At most one of `prefix` and `key` is set.
    prefix: Option<&'a str>,
    key: Option<&'a str>,
    /// All changes up to this revision have been printed, or are covered by the initial records.
    revision: u64,
    phase: Phase,
    ahead: Ahead,
    /// `None` if the cluster's own maximum is shorter than [`POLL_WAIT`].
    wait: Option<Duration>,
}

enum Phase {
    Records { cursor: Option<String> },
    Changes,
}

/// The initial records that are newer than the start of the feed. The feed delivers their changes again.
#[derive(Default)]
struct Ahead {
    revisions: HashMap<String, u64>,
    newest: u64,
    bytes: usize,
}

impl Ahead {
    fn insert(&mut self, record: &Record) -> Result<()> {
        self.bytes += record.key.len() + size_of::<(String, u64)>();
        if self.bytes > MAX_AHEAD_BYTES {
            return Err(Error::other(
                "too many keys changed while --initial read them; use a longer prefix, or `export` and then `watch --since`",
            ));
        }
        self.newest = self.newest.max(record.revision);
        self.revisions.insert(record.key.clone(), record.revision);
        Ok(())
    }

    fn covers(&self, change: &Change) -> bool {
        self.revisions.get(&change.key).is_some_and(|revision| change.revision <= *revision)
    }
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let key = args.key.as_deref();
    let prefix = args.prefix.as_deref();
    // A wrong endpoint or token fails here, as in any command.
    let query = [("prefix", prefix), ("key", key), ("timeout", Some("0s"))];
    let now: ChangesPage = tenant.read_json("changes", &query).await?;
    let mut watch = Watch {
        tenant,
        output,
        prefix,
        key,
        revision: args.since.unwrap_or(now.revision),
        phase: if args.initial {
            Phase::Records { cursor: None }
        } else {
            Phase::Changes
        },
        ahead: Ahead::default(),
        wait: Some(POLL_WAIT),
    };
    if watch.revision > now.revision {
        let since = watch.revision;
        let now = now.revision;
        output.note(format_args!(
            "warning: --since {since} is ahead of the current revision {now}; check that it is from this tenant"
        ));
    }
    if let Some(time) = &args.since_time {
        watch.revision = super::pages::revision_before(tenant, key.or(prefix), time).await?;
    }
    output.note(format_args!("Watching for changes after revision {}.", watch.revision));
    let result = tokio::select! {
        result = watch.follow(args.resume) => result,
        () = closed_stdout() => Ok(()),
    };
    result.map_err(|error| watch.with_remedy(error))
}

impl Watch<'_> {
    async fn follow(&mut self, options: ResumeOptions) -> Result<()> {
        let tenant = self.tenant;
        let mut outage = Outage::new(options, self.tenant);
        outage.end();
        loop {
            let result = match &self.phase {
                Phase::Records { cursor } => tenant.while_member_serves(Box::pin(self.print_records(cursor.clone()))).await,
                Phase::Changes => tenant.while_member_serves(Box::pin(self.print_changes())).await,
            };
            let warn = |error: &Error| self.output.note(format_args!("warning: {error}; resuming"));
            match result {
                Ok(()) => outage.end(),
                Err(error) => outage.wait(error, warn).await?,
            }
        }
    }

    async fn print_records(&mut self, cursor: Option<String>) -> Result<()> {
        // A key sorts before all longer keys that start with it.
        let limit = if self.key.is_some() { "1" } else { PAGE_SIZE };
        // The read is linearizable, so it is not older than the start of the feed.
        let query = [
            ("prefix", self.key.or(self.prefix)),
            ("limit", Some(limit)),
            ("cursor", cursor.as_deref()),
            ("consistency", Some("linearizable")),
        ];
        let mut page: ScanPage = self.tenant.read_json("keys", &query).await?;
        if self.key.is_some() {
            page.cursor = None;
        }

        let mut lines = Vec::new();
        for item in &page.items {
            let record: Record = parse_response(item.get().as_bytes())?;
            if self.key.is_some_and(|key| key != record.key) {
                continue;
            }
            if record.revision > self.revision {
                self.ahead.insert(&record)?;
            }
            lines.push(if self.output.is_json() {
                let key = json!(record.key);
                let revision = record.revision;
                let time = json!(record.updated_at);
                format!(r#"{{"type":"put","key":{key},"revision":{revision},"time":{time},"initial":true,"item":{item}}}"#)
            } else {
                text_line(record.revision, "initial", &record.key, Some(&record))
            });
        }
        if page.cursor.is_none() && self.output.is_json() {
            lines.push(format!(r#"{{"type":"bookmark","revision":{}}}"#, self.revision));
        }
        self.phase = page.cursor.map_or(Phase::Changes, |cursor| Phase::Records { cursor: Some(cursor) });
        self.print(&lines)
    }

    async fn print_changes(&mut self) -> Result<()> {
        let request = self.tenant.stream_request("changes").await?;
        let request = request
            .query(&[("prefix", self.prefix), ("key", self.key), ("limit", Some(PAGE_SIZE))])
            .query(&[("since", self.revision)])
            .query(&[("timeout", self.wait.map(|wait| format!("{}s", wait.as_secs())))]);
        let is_about_wait = |error: &Error| {
            error
                .problem
                .as_ref()
                .is_some_and(|problem| problem.pointer.as_deref() == Some("timeout"))
        };
        let body = match fetch(request.timeout(POLL_WAIT + self.tenant.timeout())).await {
            Err(error) if is_about_wait(&error) && self.wait.take().is_some() => return Ok(()),
            body => body?,
        };
        let page: ChangesPage = parse_response(&body)?;
        let mut lines = Vec::new();
        for json in &page.changes {
            let change: Change = parse_response(json.get().as_bytes())?;
            if self.ahead.covers(&change) {
                continue;
            }
            lines.push(if self.output.is_json() {
                json.get().to_owned()
            } else {
                text_line(change.revision, &change.kind, &change.key, change.item.as_ref())
            });
        }
        self.revision = self.revision.max(page.revision);
        if self.revision >= self.ahead.newest {
            self.ahead = Ahead::default();
        }
        self.print(&lines)
    }

    fn print(&self, lines: &[String]) -> Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        // A JSON value is embedded as it was written. Its line breaks are white space.
        let lines: Vec<_> = lines.iter().map(|line| line.replace(['\r', '\n'], "")).collect();
        if self.output.is_json() {
            self.output.json_text(&lines.join("\n"))
        } else {
            self.output.text(lines.join("\n"))
        }
    }

    fn with_remedy(&self, mut error: Error) -> Error {
        let revision = self.revision;
        error.message = match (error.problem.as_deref(), &self.phase) {
            (Some(problem), _) if problem.code == Code::RevisionCompacted => {
                let skip = problem
                    .oldest_revision
                    .map(|oldest| format!(", or skip them with --since {oldest}"));
                let remedy = format!("start from the current records with --initial{}", skip.unwrap_or_default());
                format!(
                    "the changes after revision {revision} are no longer retained (revision-compacted), \
                     as after a restore or a move of the tenant; {remedy}"
                )
            }
            (Some(problem), _) if problem.status == 400 => return error,
            (_, Phase::Records { .. }) => format!("{error}; the initial records are incomplete"),
            (_, Phase::Changes) => format!("{error}; continue with --since {revision}"),
        };
        error
    }
}

fn text_line(revision: u64, kind: &str, key: &str, record: Option<&Record>) -> String {
    let value = record.map(|record| match (&record.value, record.count) {
        (Some(value), _) => match str::from_utf8(value) {
            Ok(text) => match text.char_indices().nth(SHOWN_CHARACTERS).and_then(|(end, _)| text.get(..end)) {
                Some(start) => format!("{}… ({})", escape(start), output::bytes(value.len() as u64)),
                None => escape(text).into_owned(),
            },
            Err(_) => format!("({} of binary data)", output::bytes(value.len() as u64)),
        },
        (None, Some(count)) => format!("({})", output::count(count, "element")),
        (None, None) => "(value unchanged)".to_owned(),
    });
    let value = value.map(|value| format!("\t{value}")).unwrap_or_default();
    format!("{revision}\t{kind}\t{}{value}", output::key_for_stdout(key))
}

/// Completes when the reader of a pipe has gone, so that `watch | head -1` does not wait for a second change.
async fn closed_stdout() {
    // The unchecked constructor leaves the descriptor in blocking mode. It fails for a regular file.
    #[cfg(target_os = "linux")]
    if let Ok(descriptor) = std::os::fd::AsFd::as_fd(&std::io::stdout()).try_clone_to_owned()
        && let Ok(pipe) = tokio::net::unix::pipe::Sender::from_owned_fd_unchecked(descriptor)
        && pipe.ready(tokio::io::Interest::ERROR).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}
