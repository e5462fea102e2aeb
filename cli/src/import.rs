//! `kubectl kv import`: writes the records of a file or of a Redis server to a tenant.
//!
//! A `source` is read on a thread of its own into a `sink`, which applies the tenant's `rules` and forms batches. A source that can be read
//! twice is read first by `check`, which writes nothing, and then by `write`. The `report` accounts for every record.

mod check;
mod duplicates;
mod number;
mod record;
mod report;
mod request;
mod rules;
mod sink;
mod source;
mod write;

use std::{path::PathBuf, sync::Arc, time::Duration};

use tokio::sync::mpsc;

use self::{
    check::Check,
    record::{OnConflict, OnInvalid},
    report::{Listing, Report},
    rules::{Renaming, Rules, parse_ttl},
    sink::{Batch, OnPartial, Sink},
    source::{Source, SourceOptions},
    write::Writer,
};
use crate::{
    connect::TenantConnection,
    context::Context,
    error::{Error, Result},
    flags::duration_between,
    output::{Confirmation, count},
};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// A file, `-` for stdin, or a redis:// or rediss:// URL. The Redis password is read from REDISCLI_AUTH
    source: PathBuf,
    #[command(flatten)]
    options: SourceOptions,
    /// Remove this from the start of every key. A key without it is invalid. With --prefix, this copies a folder
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    strip_prefix: String,
    /// Prepend this to every key, after --strip-prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// What to do with a key that exists in the tenant. Default: ask before overwriting, or stop if the source cannot be checked first
    #[arg(long, value_enum, ignore_case = true, value_name = "ACTION")]
    on_conflict: Option<OnConflict>,
    /// The TTL of records that have no expiry in the source, and of etcd's leased keys. 0: none
    #[arg(long, value_name = "DURATION", value_parser = parse_ttl)]
    ttl: Option<u64>,
    /// Check the source and show the numbers, but write nothing
    #[arg(long)]
    dry_run: bool,
    /// List the records that cannot be imported, import the others, and exit with 8 if any were left out
    #[arg(long)]
    skip_invalid: bool,
    /// Import a source that is incomplete, such as an export without its end line
    #[arg(long)]
    allow_partial: bool,
    /// How long to retry a request while the tenant is unavailable
    // The limit is below the default retention of idempotency keys, after which a retry would be applied again.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration_between("0s", "5m"))]
    retry_timeout: Duration,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// An import whose source is open and whose tenant is reached.
struct Import<'a> {
    args: &'a Args,
    context: &'a Context,
    connection: TenantConnection,
    source: Arc<Source>,
    rules: Arc<Rules>,
    on_invalid: OnInvalid,
}

pub async fn run(args: Args, context: &Context) -> Result<()> {
    let path = args.source.clone();
    let options = args.options.clone();
    let timeout = context.options.request_timeout;
    let opened = tokio::task::spawn_blocking(move || Source::open(&path, options, timeout));
    let source = Arc::new(opened.await.map_err(Error::other)??);
    let connection = context.tenant().await?;
    let client = connection.client().await?;
    let usage = client.usage().await?;
    let caller = client.whoami().await?;
    let rules = Rules::new(
        usage.limits.clone(),
        &caller.permissions,
        Renaming {
            strip: args.strip_prefix.clone(),
            prepend: args.prefix.clone(),
        },
        args.ttl,
        args.retry_timeout,
    );
    let import = Import {
        args: &args,
        context,
        rules: Arc::new(rules.map_err(|error| error.context(connection.label()))?),
        connection,
        source,
        on_invalid: if args.skip_invalid { OnInvalid::Skip } else { OnInvalid::Stop },
    };

    let mut may_overwrite = args.confirmation.is_given();
    if args.dry_run || import.source.is_repeatable() {
        // The import of a pipe has no check, so it cannot ask.
        let may_replace = may_overwrite || import.source.is_repeatable();
        let default = if may_replace { OnConflict::Overwrite } else { OnConflict::Stop };
        let on_conflict = args.on_conflict.unwrap_or(default);
        let mut check = Check::new(&import.connection, usage, on_conflict, args.retry_timeout);
        import.check(&mut check).await?;
        // The check has asked about the keys that it found.
        may_overwrite |= check.replaced_keys() > 0;
    }
    if args.dry_run {
        return Ok(());
    }

    let default = if may_overwrite { OnConflict::Overwrite } else { OnConflict::Stop };
    import.write(args.on_conflict.unwrap_or(default)).await
}

impl Import<'_> {
    /// Reads the whole source without writing, and fails if the import would.
    async fn check(&self, check: &mut Check<'_>) -> Result<()> {
        let listing = match (self.args.dry_run, self.on_invalid) {
            (true, _) => Listing::All,
            (false, OnInvalid::Stop) => Listing::FirstRefused,
            (false, OnInvalid::Skip) => Listing::None,
        };
        let mut report = Report::new(self.context.output, self.source.progress(self.context.output, "checking"), listing);
        let read = self
            .read(OnInvalid::Skip, &mut report, async |batch, report| check.batch(batch, report).await)
            .await;
        let result = match read {
            Ok(()) => check.finish(self.on_invalid, &mut report).await,
            error => error,
        };
        let result = result.map_err(|error| append(error, "Nothing was written."));
        let replaced = (check.replaced_keys() > 0).then(|| count(check.replaced_keys(), "existing key"));
        if self.args.dry_run {
            if let Some(keys) = replaced {
                report.warn(format!("the import replaces {keys}"));
            }
            report.finish_dry_run(result)
        } else if result.is_err() {
            report.finish_unwritten(result)
        } else if let (Some(keys), None) = (replaced, self.args.on_conflict) {
            report.progress().finish_and_clear();
            let action = format!("replace {keys} of {} (--on-conflict skip keeps them)", self.connection.label());
            // The check has taken over Ctrl-C.
            let confirmation = self.args.confirmation;
            tokio::select! {
                answer = tokio::task::spawn_blocking(move || confirmation.ask(&action)) => answer.map_err(Error::other)?,
                _ = tokio::signal::ctrl_c() => Err(Error::other("interrupted. Nothing was written.")),
            }
        } else {
            Ok(())
        }
    }

    async fn write(&self, on_conflict: OnConflict) -> Result<()> {
        let mut report = Report::new(
            self.context.output,
            self.source.progress(self.context.output, "writing"),
            Listing::All,
        );
        if !self.source.is_repeatable() {
            report.warn_now("a stream cannot be checked before the first write; to have it checked, import a file");
        }
        let mut writer = Writer::new(&self.connection, on_conflict, self.on_invalid, self.args.retry_timeout);
        let result = self
            .read(self.on_invalid, &mut report, async |batch, report| {
                writer.batch(batch, report).await
            })
            .await;
        let result = result.map_err(|error| append(error, &self.how_to_continue(&writer, &report)));
        report.finish(result)
    }

    /// Reads the source once, and passes each batch to `consume`. Ctrl-C takes effect between two batches, so that the numbers are exact.
    async fn read(
        &self,
        on_invalid: OnInvalid,
        report: &mut Report,
        mut consume: impl AsyncFnMut(Batch, &mut Report) -> Result<()>,
    ) -> Result<()> {
        let (sender, mut batches) = mpsc::channel(1);
        let on_partial = if self.args.allow_partial {
            OnPartial::Warn
        } else {
            OnPartial::Stop
        };
        let mut sink = Sink::new(Arc::clone(&self.rules), on_invalid, on_partial, sender);
        let source = Arc::clone(&self.source);
        let progress = report.progress();
        let reader = tokio::task::spawn_blocking(move || {
            let result = source.read(&mut sink, &progress);
            sink.finish(result)
        });
        let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
        loop {
            let mut batch = tokio::select! {
                biased;
                _ = &mut interrupt => return Err(Error::other("interrupted")),
                batch = batches.recv() => match batch {
                    Some(batch) => batch,
                    None => break,
                },
            };
            batch.omissions.drain(..).try_for_each(|omission| report.omit(&omission))?;
            consume(batch, report).await?;
        }
        for warning in reader.await.map_err(Error::other)?? {
            report.warn(warning);
        }
        Ok(())
    }

    fn how_to_continue(&self, writer: &Writer<'_>, report: &Report) -> String {
        let written = report.written();
        let unknown = report.unknown();
        if written + unknown == 0 {
            return "Nothing was written.".to_owned();
        }
        let done = writer.done().map(|position| format!("The source is imported up to {position}. "));
        let doubt = (unknown > 0).then(|| format!("The outcome for the next {} is unknown. ", count(unknown, "record")));
        let flag = match self.args.on_conflict {
            None | Some(OnConflict::Stop) => " with --on-conflict skip, or with --on-conflict overwrite to replace existing keys",
            Some(OnConflict::Fail) => " with --on-conflict skip",
            Some(OnConflict::Overwrite | OnConflict::Skip) => "",
        };
        let done = done.unwrap_or_default();
        let doubt = doubt.unwrap_or_default();
        format!("{done}{doubt}To continue, import the same source again{flag}.")
    }
}

fn append(mut error: Error, sentence: &str) -> Error {
    error.message = format!("{}. {sentence}", error.message.trim_end_matches('.'));
    error
}
