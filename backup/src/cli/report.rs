//! Publishes the progress of a restore or a drill: on the status server, as a progress bar, and at the end in a file and on stdout.

use std::{fs::File, io::Write, path::PathBuf, pin::Pin, time::Duration};

use futures::{FutureExt, future::Shared};
use indicatif::HumanCount;
use kvfleet_api::backup::RestoreReport;

use super::terminal;
use crate::{
    clock,
    error::{Error, Result},
    progress::{self, Progress},
    recovery::Backup,
    status_server::{self, StatusOptions},
};

const REDRAW_INTERVAL: Duration = Duration::from_millis(250);

/// Completes at the first SIGTERM or SIGINT.
pub(super) type Stop = Shared<Pin<Box<dyn Future<Output = ()> + Send>>>;

#[derive(clap::Args)]
pub(super) struct ReportArguments {
    #[command(flatten)]
    status: StatusOptions,
    /// Write the final status as JSON to this file
    #[arg(long, value_name = "FILE")]
    report_file: Option<PathBuf>,
}

impl ReportArguments {
    /// Runs a command, and reports its result whatever it is. `verb` starts the summary, such as "Restored".
    pub(super) async fn run(&self, verb: &str, progress: Progress, command: impl AsyncFnOnce(&Progress, Stop) -> Result<()>) -> Result<()> {
        let unwritable = |error| Error::invalid(format!("cannot write --report-file: {error}; choose another path"));
        // The file is not replaced by a rename, because a container's termination log is a mount point.
        let file = self.report_file.as_ref().map(File::create).transpose().map_err(unwritable)?;
        let work = async {
            let stop = terminal::termination()?.boxed().shared();
            let served = progress.clone();
            status_server::start(&self.status, move || served.report()).await?;
            command(&progress, stop).await
        };
        let result = tokio::select! {
            result = Box::pin(work) => result,
            never = draw(&progress) => match never {},
        };
        if let Err(error) = result {
            progress.fail(None, error);
        }
        let result = progress.finish();
        let report = progress.report();
        let written = file.map_or(Ok(()), |mut file| file.write_all(&progress::encode_report(report.clone())));
        if report.total > 0 || result.is_ok() {
            terminal::print(summary(verb, &report))?;
        }
        result.and(written.map_err(unwritable))
    }
}

/// Opens the backup, unless a signal comes first.
pub(super) async fn open(opening: impl Future<Output = Result<Backup>>, stop: &Stop) -> Result<Backup> {
    tokio::select! {
        backup = opening => backup,
        () = stop.clone() => Err(progress::interrupted("nothing was changed")),
    }
}

async fn draw(progress: &Progress) -> std::convert::Infallible {
    let bar = terminal::progress_bar("tenants");
    while !bar.is_hidden() {
        let report = progress.report();
        bar.set_length(report.total);
        bar.set_position(report.restored);
        bar.set_message(format!("{} records", HumanCount(report.records)));
        tokio::time::sleep(REDRAW_INTERVAL).await;
    }
    std::future::pending().await
}

fn summary(verb: &str, report: &RestoreReport) -> String {
    let restored = report.restored;
    let total = report.total;
    let seconds = report.seconds;
    let Some(oldest) = report.oldest_point_ms.map(clock::format) else {
        return format!("{verb} {restored} of {total} tenants.");
    };
    let records = report.records;
    let expired = report.expired;
    format!(
        "{verb} {restored} of {total} tenants in {seconds} s: {records} records ({expired} more had expired). Oldest recovery point: {oldest}."
    )
}
