//! A standby: a restore that keeps its stages at the backup's newest recovery points, and commits them when it is promoted
//! (docs/internals/adr/0070).
//!
//! `source` and `target` observe the backup and the shards. `plan` chooses each tenant's next step, and `schedule` starts it as a job of
//! `load`, `round` or `commit`. All run in one task and share a `State`. Progress is stored only in the seals.
//!
//! `docs/internals/stages.md` explains rounds and promotions, with an example.

mod commit;
mod context;
mod freshness;
mod guard;
mod inventory;
mod load;
mod plan;
mod promotion;
mod report;
mod round;
mod schedule;
mod source;
mod stage;
mod state;
mod target;
#[cfg(test)]
mod tests;
mod verify;
mod warnings;

use std::time::{Duration, Instant};

use futures::{StreamExt, future::join_all};

pub(super) use self::commit::drop_sealed;
use self::{context::Context, schedule::Jobs};
pub use self::{context::StandbyOptions, state::Mode};
use crate::{
    error::{Error, Result},
    members::Members,
    progress::{self, Progress},
    transfer,
};

/// The steps are chosen at the first interval after a change, and otherwise at the second.
const PLAN_INTERVALS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(500));
/// With the time to drop the unfinished loads, this is within the grace period of a pod.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns once the standby is promoted, or after `stop` has completed.
pub async fn run(members: &Members, options: &StandbyOptions<'_>, progress: &Progress, stop: impl Future<Output = ()>) -> Result<()> {
    let source = options.source_cluster();
    let target = members.cluster();
    if source == target {
        return Err(Error::invalid(
            "--cluster-id (from.clusterId) is the standby's own id; give that of the primary",
        ));
    }
    tracing::info!(source, target, mode = ?options.mode, "starting the standby");
    let context = Context::new(members, options, progress);
    let mut jobs = Jobs::new();
    let error = tokio::select! {
        () = Box::pin(work(&context, &mut jobs)) => {
            let guarded = Box::pin(guard::update(&context)).await;
            return warnings::finish(&context.state(), progress).and(guarded);
        }
        error = Box::pin(source::watch(&context)) => error,
        error = Box::pin(target::watch(&context)) => error,
        never = Box::pin(verify::run(&context)) => match never {},
        () = stop => progress::interrupted("the standby keeps its loaded tenants; run the command again to continue"),
    };
    context.stop_reading();
    if tokio::time::timeout(STOP_TIMEOUT, jobs.count()).await.is_err() {
        tracing::warn!("some changes are only partly loaded; the next run completes them");
    }
    let shards: Vec<_> = members.topology().shards.iter().map(|number| members.shard(*number)).collect();
    // An unsealed stage that remains is dropped by the next run, or after an hour.
    join_all(shards.iter().map(|shard| transfer::drop_staged(shard, &options.transfer, None))).await;
    Err(error)
}

async fn work<'a>(context: &'a Context<'a>, jobs: &mut Jobs<'a>) {
    let mut ticks = tokio::time::interval(PLAN_INTERVALS.0);
    let mut planned = Instant::now();
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut reporter = report::Reporter::default();
    loop {
        tokio::select! {
            _ = jobs.next(), if !jobs.is_empty() => continue,
            _ = ticks.tick() => {}
        }
        if !context.has_changed.get() && planned.elapsed() < PLAN_INTERVALS.1 {
            continue;
        }
        let waiting = promotion::decide(&mut context.change());
        schedule::start_jobs(context, jobs);
        reporter.publish(context, waiting);
        if jobs.is_empty() && promotion::is_finished(&context.state()) {
            match commit::drop_duplicates(context).await {
                Ok(()) => return,
                Err(error) => reporter.publish(context, Some(format!("unused copies of tenants are not deleted yet: {error}"))),
            }
        }
        context.has_changed.set(false);
        planned = Instant::now();
    }
}
