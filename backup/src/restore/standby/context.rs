//! The options and the resources that all parts of a standby share.

use std::{
    cell::{Cell, Ref, RefCell, RefMut},
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use kvfleet_api::backup::{SealRequest, StandbyStep, Transfer};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};

use super::{
    stage::Stage,
    state::{Failed, Mode, State, Tenant},
};
use crate::restore::slots::Slots;
use crate::{
    error::{Error, Reason, Result},
    findings::Findings,
    members::{Members, Shard},
    merge::{MergePlan, Merger, Source, TempSpace},
    progress::Progress,
    recovery::Selection,
};

/// Requests are retried for the duration of a few elections. After that, the error belongs in the status.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

pub struct StandbyOptions<'a> {
    pub mode: Mode,
    pub transfer: String,
    pub verify_interval: Duration,
    pub temp: TempSpace,
    pub selection: &'a Selection,
    /// Opens the repository, and reads the identities again.
    pub connect: &'a dyn Fn(Findings) -> Result<Source>,
}

impl StandbyOptions<'_> {
    pub(super) fn source_cluster(&self) -> String {
        self.selection.cluster_id.as_deref().unwrap_or_default().trim().to_ascii_lowercase()
    }
}

/// Jobs of different classes do not wait for each other. The numbers are those of the primary's shards.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum JobClass {
    Round(u32),
    /// A round of tenants that are far behind.
    CatchUp(u32),
    Load,
    Verify,
}

pub(super) struct Context<'a> {
    pub(super) members: &'a Members,
    pub(super) options: &'a StandbyOptions<'a>,
    pub(super) progress: &'a Progress,
    pub(super) slots: Slots,
    pub(super) has_changed: Cell<bool>,
    /// Requests a read of the shards.
    pub(super) outdated: Notify,
    state: RefCell<State>,
    jobs: RefCell<BTreeMap<JobClass, Arc<Semaphore>>>,
    /// Reading increments takes up to 60 MiB.
    short_reads: Semaphore,
    long_reads: Semaphore,
    is_stopped: watch::Sender<bool>,
}

impl<'a> Context<'a> {
    pub(super) fn new(members: &'a Members, options: &'a StandbyOptions<'a>, progress: &'a Progress) -> Self {
        let mode = options.mode;
        Context {
            members,
            options,
            progress,
            slots: Slots::default(),
            has_changed: Cell::default(),
            outdated: Notify::new(),
            state: RefCell::new(State { mode, ..State::default() }),
            jobs: RefCell::default(),
            short_reads: Semaphore::new(4),
            long_reads: Semaphore::new(2),
            is_stopped: watch::Sender::new(false),
        }
    }

    pub(super) fn state(&self) -> Ref<'_, State> {
        self.state.borrow()
    }

    pub(super) fn change(&self) -> RefMut<'_, State> {
        self.has_changed.set(true);
        self.state.borrow_mut()
    }

    pub(super) fn tenant(&self, name: &str) -> RefMut<'_, Tenant> {
        RefMut::map(self.change(), |state| state.tenants.entry(name.to_owned()).or_default())
    }

    pub(super) async fn wait_until(&self, condition: impl Fn(&State) -> bool) {
        while !condition(&self.state()) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    pub(super) fn shard(&self, number: u32) -> Shard {
        self.members.shard(number).with_retry_timeout(RETRY_TIMEOUT)
    }

    /// Returns `None` if too many jobs of the class are running.
    pub(super) fn admit(&self, class: JobClass) -> Option<OwnedSemaphorePermit> {
        // A job lasts as long as its slowest tenant, so the other tenants need another job.
        let limit = if class == JobClass::Load { 32 } else { 2 };
        let semaphore = Arc::clone(
            self.jobs
                .borrow_mut()
                .entry(class)
                .or_insert_with(|| Arc::new(Semaphore::new(limit))),
        );
        semaphore.try_acquire_owned().ok()
    }

    /// Ends the tenant's job. After an error its stage is unknown, so the next job waits for a read of the shard.
    pub(super) fn release(&self, name: &str, result: Result<()>) {
        let mut tenant = self.tenant(name);
        tenant.is_busy = false;
        tenant.released = Some(Instant::now());
        tenant.failed = result.err().map(|error| Failed::after(tenant.failed.take(), error));
        if tenant.failed.is_some() {
            self.outdated.notify_one();
        }
    }

    /// Cancels the work that needs the repository. Changes that are already downloaded are still loaded.
    pub(super) fn stop_reading(&self) {
        self.is_stopped.send_replace(true);
    }

    pub(super) async fn unless_stopped<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut is_stopped = self.is_stopped.subscribe();
        tokio::select! {
            biased;
            _ = is_stopped.wait_for(|is_stopped| *is_stopped) => Err(Error::new(Reason::RepositoryUnreachable, "the download was cancelled")),
            result = work => result,
        }
    }

    pub(super) async fn read(&self, class: JobClass, source: &Source, plan: MergePlan) -> Result<Merger> {
        let reads = if matches!(class, JobClass::Round(_)) {
            &self.short_reads
        } else {
            &self.long_reads
        };
        self.unless_stopped(async {
            let _permit = reads.acquire().await;
            Merger::read(source, plan, &self.options.temp).await
        })
        .await
    }

    /// Seals stages of one shard, and ends the jobs of their tenants. Each stage has the note of its request.
    pub(super) async fn seal(&self, shard: &Shard, seals: Vec<(Stage, SealRequest)>) {
        if seals.is_empty() {
            return;
        }
        let step = StandbyStep::Seal(seals.iter().map(|(_, request)| request.clone()).collect());
        let response = shard.standby::<Vec<Transfer>>(&self.options.transfer, step).await;
        for (mut stage, SealRequest { tenant, seal, .. }) in seals {
            let result = match &response {
                Ok(accepted) if accepted.iter().any(|transfer| transfer.tenant == tenant) => {
                    stage.stored.round = seal.round;
                    stage.stored.seal = seal;
                    self.tenant(&tenant).set_stage(stage);
                    Ok(())
                }
                Ok(_) => Err(stage_changed(&tenant)),
                Err(failed) => Err(failed.error.clone()),
            };
            self.release(&tenant, result);
        }
    }
}

pub(super) fn stage_changed(tenant: &str) -> Error {
    Error::internal(format!(
        "the loaded records of the tenant {tenant:?} have changed unexpectedly; if this repeats, check that only one kvbackup follows"
    ))
}
