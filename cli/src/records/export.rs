//! `export`: copies the member's lines to a file or to stdout, and resumes after the last complete one.

mod destination;
mod spool;

use std::{
    io::{self, IsTerminal},
    path::PathBuf,
    time::Duration,
};

use indicatif::ProgressBar;
use kvfleet_api::export::end_line;
use kvfleet_client::data::{
    self,
    raw::{ExportError, ExportLine, ExportLines},
};
use reqwest::Method;
use serde::Serialize;
use tokio::time::timeout;

use self::{destination::Destination, spool::PartSpool};
use super::{
    put::revision_of,
    resume::{Outage, ResumeOptions},
};
use crate::{
    connect::{TenantConnection, send},
    error::{Error, Result},
    interrupt,
    output::{self, Output},
};

/// Replaces the time limit of a whole response, which an export does not need.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3_600);
/// A member reports an error if it cannot produce a chunk in 10 s.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Export only keys that start with this text
    #[arg(allow_negative_numbers = true)]
    prefix: Option<String>,
    /// Write to this file instead of stdout. It is replaced only by a complete export
    #[arg(short, long)]
    file: Option<PathBuf>,
    #[command(flatten)]
    resume: ResumeOptions,
}

#[derive(Serialize)]
struct Summary {
    count: u64,
    /// The revision of the exported state.
    revision: u64,
    /// The number of responses that continued an interrupted one.
    resumed: u64,
}

struct Export<'a> {
    tenant: &'a TenantConnection,
    prefix: Option<&'a str>,
    destination: Destination,
    bar: ProgressBar,
    outage: Outage,
    lines: ExportLines,
    count: u64,
    revision: Option<u64>,
    resumed: u64,
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let file = args.file.as_deref().filter(|path| path.as_os_str() != "-");
    // The handlers precede the temporary file, which is removed when the export is dropped.
    let interrupt = file.map(|_| interrupt::listen()).transpose()?;
    let bar = match file {
        None if output.is_terminal() => ProgressBar::hidden(),
        _ => output.progress(expected_count(args, tenant).await, Some("records")),
    };
    let export = Export {
        tenant,
        prefix: args.prefix.as_deref(),
        destination: file.map_or(Ok(Destination::Stdout(output)), Destination::create)?,
        bar: bar.clone(),
        outage: Outage::new(args.resume, tenant),
        lines: ExportLines::default(),
        count: 0,
        revision: None,
        resumed: 0,
    };
    let result = match interrupt {
        Some(interrupt) => tokio::select! {
            result = export.run(output) => result,
            () = interrupt => Err(Error::other("interrupted")),
        },
        None => export.run(output).await,
    };
    bar.finish_and_clear();
    let summary = result.map_err(|error| error.context("the export is incomplete"))?;
    match file {
        Some(path) if !destination::is_stream(path) => output.result(&summary, summary.text()),
        _ if output.is_json() => serde_json::to_string(&summary).map(|json| output.note(json)).map_err(Error::other),
        _ => {
            output.note(summary.text());
            Ok(())
        }
    }
}

/// Returns the length of the progress bar, if one is drawn and the length takes only one request.
async fn expected_count(args: &Args, tenant: &TenantConnection) -> Option<u64> {
    if !io::stderr().is_terminal() || args.prefix.is_some() {
        return None;
    }
    let response = send(tenant.request(Method::GET, "usage").await.ok()?).await.ok()?;
    Some(response.json::<data::Usage>().await.ok()?.keys.used)
}

impl Export<'_> {
    async fn run(mut self, output: Output) -> Result<Summary> {
        while let Err(error) = self.copy_response().await {
            self.wait(error, output).await?;
        }
        let count = self.count;
        let revision = self.revision.unwrap_or_default();
        self.destination.write(end_line(count, revision).as_bytes())?;
        self.destination.finish()?;
        Ok(Summary {
            count,
            revision,
            resumed: self.resumed,
        })
    }

    async fn wait(&mut self, error: Error, output: Output) -> Result<()> {
        let warn = |error: &Error| self.bar.suspend(|| output.note(format_args!("warning: {error}; resuming")));
        self.outage.wait(error, warn).await
    }

    /// Requests the remaining records, and copies them until the end line.
    async fn copy_response(&mut self) -> Result<()> {
        self.lines.restart();
        let start_after = self.lines.last_key();
        let request = self.tenant.stream_request("export").await?;
        let request = request.query(&[("prefix", self.prefix), ("start_after", start_after)]);
        let request = request.query(&[("revision", start_after.and(self.revision))]);
        let response = async {
            let response = timeout(self.tenant.request_timeout(), send(request.timeout(RESPONSE_TIMEOUT))).await;
            response.map_err(|_| Error::unavailable("no response within --request-timeout"))?
        };
        let mut response = self.tenant.while_member_serves(Box::pin(response)).await?;
        if start_after.is_some() {
            self.resumed += 1;
        } else {
            let missing = || Error::other("the response has no KV-Revision header; check the endpoint and any proxy before it");
            self.revision = Some(revision_of(&response).ok_or_else(missing)?);
        }
        let mut records = Vec::new();
        let mut parts = PartSpool::default();
        while !self.lines.is_complete() {
            let chunk = async {
                match timeout(CHUNK_TIMEOUT, response.chunk()).await {
                    Ok(Ok(Some(chunk))) => Ok(chunk),
                    _ => Err(data::Error::BrokenOff.into()),
                }
            };
            let chunk = self.tenant.while_member_serves(chunk).await?;
            // The records before an error are counted, so they must be written.
            let parsed = self.take_records(&chunk, &mut records, &mut parts);
            if !records.is_empty() {
                self.destination.write(&records)?;
                self.bar.set_position(self.count);
                self.outage.end();
                records.clear();
            }
            parsed?;
        }
        Ok(())
    }

    /// Appends the lines that `chunk` completes to `records`. The parts of a large collection are written when its last line arrives.
    fn take_records(&mut self, chunk: &[u8], records: &mut Vec<u8>, parts: &mut PartSpool) -> Result<()> {
        let convert = |error| match error {
            ExportError::Refused(problem) => data::Error::Refused(problem).into(),
            error => Error::other(error),
        };
        self.lines.push(chunk);
        while let Some(line) = self.lines.next_line_or_part().map_err(convert)? {
            match line {
                ExportLine::Part(line) => parts.push(&line, &self.destination)?,
                ExportLine::Record(line) => {
                    parts.drain(|part| {
                        records.extend_from_slice(part);
                        self.destination.write(&std::mem::take(records))
                    })?;
                    records.extend_from_slice(&line);
                    self.count += 1;
                }
            }
        }
        Ok(())
    }
}

impl Summary {
    fn text(&self) -> String {
        format!("exported {} at revision {}", output::count(self.count, "record"), self.revision)
    }
}
