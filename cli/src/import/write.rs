//! Writes batches, each exactly once.
//!
//! It uses `POST /batch`, because `POST /import` takes no idempotency key: after a lost response, a retry would find its own keys, and count
//! them as skipped or fail on them. Only a value that no batch can hold goes to `POST /import`.

use std::time::Duration;

use kvfleet_api::{
    Code,
    batch::{BatchResponse, OperationResult},
};
use kvfleet_client::data::Imported;
use serde::de::IgnoredAny;

use super::{
    record::{Invalid, Omission, OnConflict, OnInvalid, Position, Skip},
    report::Report,
    request::Request,
    rules::Encoded,
    sink::{Batch, PartLine},
};
use crate::{
    connect::{Attempts, Effect, TenantConnection, random_id},
    error::{Error, ErrorKind, Result},
};

pub const CONFLICT: &str = "the key exists in the tenant; use --on-conflict skip or overwrite";

type Pending = (Position, Encoded);

/// The result for one record.
#[derive(Clone)]
enum Outcome {
    Written,
    Rejected(Code, String),
    /// Another record of the request was rejected.
    NotApplied,
}

pub struct Writer<'a> {
    connection: &'a TenantConnection,
    on_conflict: OnConflict,
    on_invalid: OnInvalid,
    retry_timeout: Duration,
    done: Option<Position>,
    /// Connects the requests of the current large collection.
    upload_id: String,
    /// Set if one of its parts was rejected. The later ones are not sent.
    upload_outcome: Option<Outcome>,
}

impl<'a> Writer<'a> {
    pub fn new(connection: &'a TenantConnection, on_conflict: OnConflict, on_invalid: OnInvalid, retry_timeout: Duration) -> Self {
        Writer {
            connection,
            on_conflict,
            on_invalid,
            retry_timeout,
            done: None,
            upload_id: String::new(),
            upload_outcome: None,
        }
    }

    /// Returns the position up to which every entry is written or reported.
    pub fn done(&self) -> Option<Position> {
        self.done
    }

    pub async fn batch(&mut self, mut batch: Batch, report: &mut Report) -> Result<()> {
        let last = batch.records.last().map(|(position, _)| *position);
        // A round repeats only records that were not applied.
        let mut rounds = Attempts::new(Effect::Read, self.retry_timeout).interruptible();
        // Each round settles a record or uses up retry time.
        while let Some((first, _)) = batch.records.first() {
            let first = *first;
            let sent = batch.records.len();
            let outcomes = self.send(&batch, rounds.remaining()).await.map_err(|error| {
                if error.kind == ErrorKind::OutcomeUnknown {
                    report.add_unknown(sent as u64);
                }
                error.context(format_args!("stopped at {first}"))
            })?;
            let mut stop = None;
            let mut transient = None;
            for (pending, outcome) in std::mem::take(&mut batch.records).into_iter().zip(outcomes) {
                match outcome {
                    Outcome::Written => report.add_written(1),
                    Outcome::NotApplied => batch.records.push(pending),
                    Outcome::Rejected(code, detail) if code.retryable() => {
                        let (position, record) = &pending;
                        transient.get_or_insert_with(|| stopped(*position, &record.key, code, &detail));
                        batch.records.push(pending);
                    }
                    Outcome::Rejected(code, detail) => {
                        let result = self.rejected(&pending, code, &detail, report);
                        stop = stop.or(result.err());
                    }
                }
            }
            match (stop, transient) {
                (Some(error), _) => return Err(error),
                (None, Some(error)) => rounds.wait(error).await?,
                (None, None) => {}
            }
        }
        self.done = last.or(self.done);
        match batch.part {
            Some(part) => self.send_part(part).await,
            None => Ok(()),
        }
    }

    async fn send_part(&mut self, PartLine { position, json, is_first }: PartLine) -> Result<()> {
        if is_first {
            self.upload_id = random_id()?;
            self.upload_outcome = None;
        }
        if self.upload_outcome.is_some() {
            return Ok(());
        }
        // A part changes no record, whether or not it arrived.
        let request = self.upload_request(Effect::Read, json)?;
        let error = match request.send(self.connection, self.retry_timeout).await {
            Ok(IgnoredAny) => return Ok(()),
            Err(error) => error,
        };
        if let Some(problem) = error.problem.as_ref().filter(|problem| matches!(problem.status, 400 | 409 | 413)) {
            self.upload_outcome = Some(Outcome::Rejected(problem.code, problem.detail.clone()));
            return Ok(());
        }
        Err(error.context(format_args!("stopped at {position}")))
    }

    fn upload_request(&self, effect: Effect, line: String) -> Result<Request> {
        // With `skip`, the response would not say why a record was skipped.
        let on_conflict = if self.on_conflict == OnConflict::Overwrite {
            "overwrite"
        } else {
            "fail"
        };
        let request = Request::new(effect, "import", line)?.with_parameter("upload", &self.upload_id);
        Ok(request.with_parameter("on_conflict", on_conflict))
    }

    /// Reports a record that the member rejected. Fails if the import must stop.
    fn rejected(&self, pending: &Pending, code: Code, detail: &str, report: &mut Report) -> Result<()> {
        let (position, Encoded { key, .. }) = pending;
        let skip = match code {
            Code::KeyExists if self.on_conflict == OnConflict::Skip => Some(Skip::Exists),
            Code::StaleTimestamp if self.on_conflict != OnConflict::Fail => Some(Skip::Stale),
            _ => None,
        };
        if let Some(skip) = skip {
            return report.omit(&Omission::skipped(*position, key, skip));
        }
        let detail = if code == Code::KeyExists { CONFLICT } else { detail };
        let is_invalid = matches!(code.status(), 400 | 413);
        if is_invalid || code.status() == 409 {
            report.omit(&Omission::refused(*position, Invalid::new(key, detail)))?;
        }
        if is_invalid && self.on_invalid == OnInvalid::Skip {
            return Ok(());
        }
        Err(stopped(*position, key, code, detail))
    }

    /// Returns one outcome for each record.
    async fn send(&self, batch: &Batch, timeout: Duration) -> Result<Vec<Outcome>> {
        let result = match batch.records.as_slice() {
            [(_, record)] if batch.is_oversized => self.send_alone(record, timeout).await.map(|outcome| vec![outcome]),
            records => self.send_together(records, timeout).await,
        };
        let error = match result {
            Err(error) if error.kind != ErrorKind::OutcomeUnknown => error,
            result => return result,
        };
        let Some(problem) = &error.problem else { return Err(error) };
        let pointed = || problem.pointer.as_ref()?.strip_prefix("/ops/")?.split('/').next()?.parse().ok();
        let index = pointed().or((batch.is_oversized && matches!(problem.status, 400 | 409 | 413)).then_some(0));
        let Some(index) = index.filter(|index| *index < batch.records.len()) else {
            return Err(error);
        };
        let outcome = |other| {
            if other == index {
                Outcome::Rejected(problem.code, problem.detail.clone())
            } else {
                Outcome::NotApplied
            }
        };
        Ok((0..batch.records.len()).map(outcome).collect())
    }

    async fn send_together(&self, records: &[Pending], timeout: Duration) -> Result<Vec<Outcome>> {
        let op = if self.on_conflict == OnConflict::Overwrite {
            "put"
        } else {
            "create"
        };
        let fields = records.iter().map(|(_, record)| record.json.strip_prefix('{').unwrap_or_default());
        let ops: Vec<_> = fields.map(|fields| format!(r#"{{"op":"{op}",{fields}"#)).collect();
        let body = format!(r#"{{"atomic":{},"ops":[{}]}}"#, self.on_conflict == OnConflict::Fail, ops.join(","));
        drop(ops);
        let BatchResponse { results, .. } = Request::new(Effect::Idempotent, "batch", body)?
            .send(self.connection, timeout)
            .await?;
        if results.len() != records.len() {
            return Err(Error::new(
                ErrorKind::OutcomeUnknown,
                "the response does not have a result for each record",
            ));
        }
        let outcome = |result: OperationResult| match result.code {
            None => Outcome::Written,
            Some(code) => Outcome::Rejected(code, result.detail.unwrap_or_default()),
        };
        Ok(results.into_iter().map(outcome).collect())
    }

    /// Writes a value that is too large for a batch.
    async fn send_alone(&self, record: &Encoded, timeout: Duration) -> Result<Outcome> {
        let request = match &self.upload_outcome {
            Some(outcome) if record.has_parts => return Ok(outcome.clone()),
            None if record.has_parts => self.upload_request(Effect::Repeatable, record.json.clone())?,
            _ if self.on_conflict == OnConflict::Overwrite => Request::new(Effect::Repeatable, "import", record.json.clone())?,
            _ => {
                let request = Request::new(Effect::Idempotent, "keys", record.json.clone())?;
                let IgnoredAny = request.send(self.connection, timeout).await?;
                return Ok(Outcome::Written);
            }
        };
        let response: Imported = request.send(self.connection, timeout).await?;
        Ok(match response.imported {
            0 => Outcome::Rejected(Code::StaleTimestamp, String::new()),
            _ => Outcome::Written,
        })
    }
}

fn stopped(position: Position, key: &str, code: Code, detail: &str) -> Error {
    let omission = Omission::refused(position, Invalid::new(key, format_args!("{detail} ({})", code.as_str())));
    Error::new(ErrorKind::of_status(code.status()), format!("stopped at {omission}"))
}
