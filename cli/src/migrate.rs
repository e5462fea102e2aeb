//! `kubectl kv redis`: makes one server of the Redis protocol equal to another, and compares them (ADR 67).
//!
//! A `pair` reads the same keys from both servers, and writes the `edit` that removes each difference. A `pass` does that for all keys,
//! and `follow` for those in the source's `changes`. A key is done only when a later comparison finds it equal.
//! `verdict` decides whether that proves the servers equal.

mod changes;
mod databases;
mod edit;
mod endpoint;
mod follow;
mod observation;
mod overlap;
mod pair;
mod pass;
mod read;
mod report;
mod stream;
mod value;
mod verdict;

use std::{path::PathBuf, time::Duration};

use self::{changes::Notifications, databases::Databases, endpoint::Endpoint, pair::Pair, report::Report, verdict::Side};
use crate::{
    connect::redis::{Login, RedisServer, TlsFiles},
    context::Context,
    error::{Error, ErrorKind, Result},
    flags::duration_between,
    output::{Confirmation, count},
};

const SOURCE_LOGIN: Login = Login {
    password_variable: "REDISCLI_AUTH",
    flag_prefix: "--redis",
    rights: "the rights `~* &* +@read +select +info +time +ping +psubscribe +config|get`",
    url_hint: "",
};
const TARGET_LOGIN: Login = Login {
    password_variable: "TARGET_REDISCLI_AUTH",
    flag_prefix: "--target",
    rights: "access to all keys",
    url_hint: "",
};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Make the target equal to the source, and check the result. Deletes the keys that only the target has
    Sync(SyncArgs),
    /// Compare the types, values and expiries of all keys. Exits with 4 if any differ
    Compare(Servers),
}

#[derive(Debug, clap::Args)]
pub struct SyncArgs {
    #[command(flatten)]
    servers: Servers,
    /// Keep copying changes until you pause the writers and type `done`. The source needs `notify-keyspace-events EA`
    #[arg(long)]
    follow: bool,
    /// Confirm that setting for a source that does not allow CONFIG GET
    #[arg(long, requires = "follow")]
    assume_notifications: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, clap::Args)]
pub struct Servers {
    /// A redis:// or rediss:// URL. It takes the password in REDISCLI_AUTH, and the --redis-*-file options
    source: String,
    /// Another URL, with the password in TARGET_REDISCLI_AUTH. If neither URL names a database, all are included
    target: String,
    #[command(flatten)]
    source_tls: TlsFiles,
    /// The CA of a rediss:// target. Default: the system's
    #[arg(long, value_name = "FILE")]
    target_ca_file: Option<PathBuf>,
    /// The client certificate for a rediss:// target
    #[arg(long, value_name = "FILE", requires = "target_key_file")]
    target_cert_file: Option<PathBuf>,
    /// The key of that certificate
    #[arg(long, value_name = "FILE", requires = "target_cert_file")]
    target_key_file: Option<PathBuf>,
    /// How long to retry while a kvfleet target is unavailable
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration_between("0s", "1h"))]
    retry_timeout: Duration,
}

pub async fn run(command: Command, context: &Context) -> Result<()> {
    if context.options.tenant.is_some() || context.options.grant.is_some() {
        return Err(Error::usage(
            "the password selects the tenant of a Redis port; omit --tenant and --grant",
        ));
    }
    let report = Report::new(context.output);
    let timeout = context.options.request_timeout;
    let task = tokio::task::spawn_blocking(move || match command {
        Command::Sync(args) => args.servers.with_pair(timeout, report, |pair| sync(pair, &args, report)),
        Command::Compare(servers) => servers.with_pair(timeout, report, |pair| pass::compare(pair, report)),
    });
    task.await.map_err(Error::other)?
}

fn sync(pair: &mut Pair<'_>, args: &SyncArgs, report: Report) -> Result<()> {
    pair.target.check_for_writes()?;
    if matches!(pair.databases, Databases::All) {
        refuse_missing_databases(pair)?;
    }
    let notifications = if args.assume_notifications {
        Notifications::Assumed
    } else {
        Notifications::Checked
    };
    if args.follow {
        notifications.check(&mut pair.source)?;
    }
    if pass::has_keys(pair, Side::Target)? {
        let existing = format!(
            "the {} of {}",
            count(pass::count_keys(pair, Side::Target)?, "key"),
            pair.target.label
        );
        if !pass::has_keys(pair, Side::Source)? {
            return Err(pair.source.unusable(&format!(
                "it is empty, so the sync would only delete {existing}; check the order of the URLs, or flush the target yourself"
            )));
        }
        let keys = count(pass::count_keys(pair, Side::Source)?, "key");
        let action = format!("replace {existing} with the {keys} of {}", pair.source.label);
        args.confirmation.ask(&action)?;
    }
    // From here on, a write of another client to the target stops every repair.
    pair.observe()?;
    let result = if args.follow {
        follow::run(pair, notifications, report)
    } else {
        pass::copy(pair, report, |_| Ok(())).and_then(|()| pass::compare(pair, report))
    };
    result.map_err(|error| {
        // Another run would delete the writes to the target.
        if pair.has_other_writer {
            return error;
        }
        // The exit code of an unavailable server would say that nothing was done.
        let kind = if error.kind == ErrorKind::Unavailable {
            ErrorKind::OutcomeUnknown
        } else {
            error.kind
        };
        let cause = error.message.trim_end_matches('.');
        Error::new(
            kind,
            format!("{cause}. The target is incomplete. To continue, run the command again."),
        )
    })
}

fn refuse_missing_databases(pair: &mut Pair<'_>) -> Result<()> {
    for database in pair.source.databases()? {
        if database != 0 && pair.source.count_keys(database)? > 0 && !pair.target.has_database(database)? {
            return Err(Error::other(format!(
                "the source has keys in database {database}, which the target lacks; copy one database at a time, by naming one in both URLs"
            )));
        }
    }
    Ok(())
}

fn refuse_other_databases(source: &mut Endpoint<'_>) -> Result<()> {
    for database in source.databases()? {
        if database != 0 && source.count_keys(database)? > 0 {
            return Err(source.unusable(&format!(
                "its database {database} would be omitted, because the target's URL names a database; name one in both URLs, or in neither"
            )));
        }
    }
    Ok(())
}

impl Servers {
    fn with_pair(&self, timeout: Duration, report: Report, action: impl FnOnce(&mut Pair<'_>) -> Result<()>) -> Result<()> {
        let target_tls = TlsFiles {
            redis_ca_file: self.target_ca_file.clone(),
            redis_cert_file: self.target_cert_file.clone(),
            redis_key_file: self.target_key_file.clone(),
        };
        let source = RedisServer::new(self.source.trim(), &self.source_tls, SOURCE_LOGIN, timeout)?;
        let target = RedisServer::new(self.target.trim(), &target_tls, TARGET_LOGIN, timeout)?;
        let databases = if source.names_database || target.names_database {
            Databases::One {
                source: source.database(),
                target: target.database(),
            }
        } else {
            Databases::All
        };
        let mut source = Endpoint::connect(&source, "source")?;
        if target.names_database && !source.server.names_database {
            refuse_other_databases(&mut source)?;
        }
        let target = Endpoint::connect(&target, "target")?;
        action(&mut Pair::new(source, target, databases, self.retry_timeout, report)?)
    }
}
