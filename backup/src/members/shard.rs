//! The copy and transfer requests of one shard. All are safe to repeat, so a failed one is sent to the next member.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    time::{Duration, Instant},
};

use bytes::Bytes;
use kvfleet_api::{
    admin::{LEVEL_FLOOR, Role},
    backup::{
        CommitRequest, Fingerprint, FingerprintRequest, FullRequest, IncrementRequest, Loaded, MARGIN_PARAMETER, NOTIFICATIONS_PARAMETER,
        NoteRequest, ShardListing, StageRequest, StandbyRequest, StandbyStep, Transfer, TransferSelector,
    },
    moves::{LoadRowsRequest, MoveRequest, MoveState, RowsPage, RowsRequest, ShardMoves},
    path::admin as path,
};
use kvfleet_sync::backoff::doubled;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    discovery::{Member, Members},
    error::{RequestError, RequestResult},
    request::{AdminPort, IDLE_TIMEOUT},
    stream::CopyStream,
};
use crate::error::{Error, Reason, Result};

const DEFAULT_RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);
/// A member is tried last for this long after it failed a request.
const FAILURE_PENALTY: Duration = Duration::from_secs(60);
/// A member sends nothing while it applies a sealed round or computes a fingerprint. It gives up a fingerprint after 10 minutes.
const LONG_IDLE_TIMEOUT: Duration = Duration::from_secs(610);
const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";

/// A handle to a shard. Cheap to clone.
#[derive(Clone)]
pub struct Shard {
    members: Members,
    number: u32,
    retry_timeout: Duration,
    idle_timeout: Duration,
    /// Restricts requests to one member.
    only: Option<SocketAddr>,
}

impl Members {
    pub fn shard(&self, number: u32) -> Shard {
        Shard {
            members: self.clone(),
            number,
            retry_timeout: DEFAULT_RETRY_TIMEOUT,
            idle_timeout: IDLE_TIMEOUT,
            only: None,
        }
    }

    /// Waits up to `timeout` until all shards are known, and returns them in order.
    pub async fn all_shards(&self, timeout: Duration) -> Result<Vec<Shard>> {
        let mut backoff = Backoff::new(timeout);
        let mut has_warned = false;
        loop {
            let topology = self.discover().await;
            match &topology.incomplete {
                None => return Ok(topology.shards.iter().map(|number| self.shard(*number)).collect()),
                Some(error) if !backoff.wait().await => return Err(error.clone()),
                Some(error) if !std::mem::replace(&mut has_warned, true) => tracing::warn!("retrying for up to {timeout:?}: {error}"),
                Some(_) => {}
            }
        }
    }
}

struct Backoff {
    deadline: Instant,
    delay: Duration,
}

impl Backoff {
    fn new(timeout: Duration) -> Self {
        let deadline = Instant::now() + timeout;
        let delay = FIRST_RETRY_DELAY;
        Backoff { deadline, delay }
    }

    /// Returns false at once if the deadline has passed.
    async fn wait(&mut self) -> bool {
        if Instant::now() >= self.deadline {
            return false;
        }
        tokio::time::sleep(self.delay).await;
        self.delay = doubled(self.delay, 1, MAX_RETRY_DELAY);
        true
    }
}

fn encode(body: &impl Serialize) -> Result<Bytes> {
    let encoded = serde_json::to_vec(body).map(Bytes::from);
    encoded.map_err(|error| Error::internal(format!("cannot encode a request: {error}")))
}

impl Shard {
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Sets the time for which a request is retried, 30 s by default. Each member is tried at least once.
    #[must_use]
    pub fn with_retry_timeout(&self, retry_timeout: Duration) -> Self {
        Shard {
            retry_timeout,
            ..self.clone()
        }
    }

    /// Returns a handle that sends each request to this member, once.
    #[must_use]
    pub fn only(&self, member: SocketAddr) -> Self {
        Shard {
            only: Some(member),
            ..self.with_retry_timeout(Duration::ZERO)
        }
    }

    /// Returns the known members, each once, in the order in which a copy tries them.
    pub fn members(&self) -> Vec<Member> {
        let mut ids = BTreeSet::new();
        let mut members = self.candidates(Role::Follower);
        members.retain(|member| ids.insert(member.report.id));
        members
    }

    /// Makes the next requests try this member last.
    pub fn avoid(&self, member: SocketAddr) {
        self.members.record_failure(member);
    }

    pub async fn listing(&self) -> RequestResult<ShardListing> {
        self.json(Role::Follower, path::COPY_TENANTS, JSON, Bytes::new()).await
    }

    /// Starts to read a page. A failure after its `begin` line is not retried.
    pub async fn full(&self, request: &FullRequest) -> RequestResult<CopyStream> {
        self.stream(path::COPY_FULL, encode(request)?).await
    }

    /// Starts to read an increment. A failure after its `begin` line is not retried.
    pub async fn increment(&self, request: &IncrementRequest) -> RequestResult<CopyStream> {
        self.increment_with_margin(request, None).await
    }

    /// Like [`Self::increment`], with the [`MARGIN_PARAMETER`].
    pub async fn increment_with_margin(&self, request: &IncrementRequest, margin_ms: Option<u64>) -> RequestResult<CopyStream> {
        let query = margin_ms.map(|margin_ms| format!("?{MARGIN_PARAMETER}={margin_ms}"));
        let path = format!("{}{}", path::COPY_INCREMENT, query.unwrap_or_default());
        let slow = (!request.fingerprints.is_empty()).then(|| self.for_long_work());
        slow.as_ref().unwrap_or(self).stream(&path, encode(request)?).await
    }

    pub async fn fingerprint(&self, request: &FingerprintRequest) -> RequestResult<Fingerprint> {
        self.for_long_work()
            .json(Role::Follower, path::COPY_FINGERPRINT, JSON, encode(request)?)
            .await
    }

    pub async fn transfers(&self, selector: &TransferSelector) -> RequestResult<Vec<Transfer>> {
        self.json(Role::Primary, path::TRANSFERS_LIST, JSON, encode(selector)?).await
    }

    pub async fn note(&self, request: &NoteRequest) -> RequestResult<Option<String>> {
        self.json(Role::Primary, path::TRANSFERS_NOTE, JSON, encode(request)?).await
    }

    pub async fn stage(&self, request: &StageRequest) -> RequestResult<Transfer> {
        self.json(Role::Primary, path::TRANSFERS_STAGE, JSON, encode(request)?).await
    }

    /// `entries` has one entry per line.
    pub async fn load(&self, storage_id: u32, entries: Bytes) -> RequestResult<Loaded> {
        let path = format!("{}?storageId={storage_id}", path::TRANSFERS_LOAD);
        self.json(Role::Primary, &path, NDJSON, entries).await
    }

    pub async fn commit(&self, request: &CommitRequest, notifications: Option<u32>) -> RequestResult<Transfer> {
        let query = notifications.map(|bits| format!("?{NOTIFICATIONS_PARAMETER}={bits}"));
        let path = format!("{}{}", path::TRANSFERS_COMMIT, query.unwrap_or_default());
        self.json(Role::Primary, &path, JSON, encode(request)?).await
    }

    /// `T` is the response that [`StandbyStep`] names.
    pub async fn standby<T: DeserializeOwned>(&self, id: &str, step: StandbyStep) -> RequestResult<T> {
        let (shard, role) = match step {
            StandbyStep::Fingerprint(_) => (self.for_long_work(), Role::Follower),
            // The member responds when it has applied the whole round.
            StandbyStep::Seal(_) | StandbyStep::Commit { .. } => (self.for_long_work(), Role::Primary),
            _ => (self.clone(), Role::Primary),
        };
        let id = id.to_owned();
        shard.json(role, path::STANDBY, JSON, encode(&StandbyRequest { id, step })?).await
    }

    pub async fn drop_transfers(&self, selector: &TransferSelector) -> RequestResult<Vec<Transfer>> {
        self.json(Role::Primary, path::TRANSFERS_DROP, JSON, encode(selector)?).await
    }

    pub async fn moves(&self) -> RequestResult<ShardMoves> {
        self.json(Role::Primary, path::MOVES, JSON, Bytes::new()).await
    }

    pub async fn move_step(&self, request: &MoveRequest) -> RequestResult<MoveState> {
        self.json(Role::Primary, path::MOVE, JSON, encode(request)?).await
    }

    /// Like [`Self::load`], for the stage of a move or a standby. Only a move numbers its loads.
    pub async fn load_round(
        &self,
        storage_id: u32,
        round: u64,
        number: Option<u64>,
        tenant: &str,
        entries: Bytes,
    ) -> RequestResult<Loaded> {
        let number = number.map(|number| format!("&number={number}")).unwrap_or_default();
        let path = format!(
            "{}?storageId={storage_id}&round={round}&tenant={tenant}{number}",
            path::TRANSFERS_LOAD
        );
        self.json(Role::Primary, &path, NDJSON, entries).await
    }

    pub async fn read_rows(&self, request: &RowsRequest) -> RequestResult<RowsPage> {
        self.json(Role::Primary, path::ROWS_READ, JSON, encode(request)?).await
    }

    pub async fn load_rows(&self, request: &LoadRowsRequest, number: u64) -> RequestResult<MoveState> {
        let path = format!("{}?number={number}", path::ROWS_LOAD);
        self.json(Role::Primary, &path, JSON, encode(request)?).await
    }

    fn for_long_work(&self) -> Self {
        Shard {
            idle_timeout: LONG_IDLE_TIMEOUT,
            ..self.clone()
        }
    }

    async fn json<T: DeserializeOwned>(&self, preferred: Role, path: &str, content_type: &str, body: Bytes) -> RequestResult<T> {
        let body = &body;
        let attempt = |port: AdminPort| async move { port.json(port.post(self.number, path, content_type, body.clone()).await?).await };
        Box::pin(self.fail_over(preferred, attempt)).await
    }

    /// Prefers a follower, so that a copy does not slow the leader's writes.
    async fn stream(&self, path: &str, body: Bytes) -> RequestResult<CopyStream> {
        let body = &body;
        let attempt = |port: AdminPort| async move {
            let response = port.post(self.number, path, JSON, body.clone()).await?;
            CopyStream::open(self.members.clone(), port, response).await
        };
        Box::pin(self.fail_over(Role::Follower, attempt)).await
    }

    async fn fail_over<T, F>(&self, preferred: Role, attempt: impl Fn(AdminPort) -> F) -> RequestResult<T>
    where
        F: Future<Output = RequestResult<T>>,
    {
        let mut backoff = Backoff::new(self.retry_timeout);
        loop {
            let mut errors = Vec::new();
            for member in self.candidates(preferred) {
                let port = self.members.port(member.address, self.idle_timeout);
                let result = match self.check_level() {
                    Ok(()) => attempt(port).await,
                    Err(error) => Err(error.into()),
                };
                match result {
                    Err(failed) if failed.is_retryable() => errors.push(failed),
                    result => return result,
                }
                self.avoid(member.address);
            }
            if !backoff.wait().await {
                // A member's own explanation says more than a connection error.
                let clearest = errors.into_iter().min_by_key(|failed| failed.problem.is_none());
                return Err(clearest.unwrap_or_else(|| self.no_member()));
            }
            self.members.discover().await;
        }
    }

    /// Fails if the shard is below [`LEVEL_FLOOR`], where it lacks some of the checks on which restores and moves rely.
    ///
    /// A level never decreases, so the highest report counts. The error is retryable, because a new group passes through the lower levels.
    fn check_level(&self) -> Result<()> {
        let topology = self.members.topology();
        let reports = topology.members.iter().map(|member| &member.report);
        let levels = reports
            .filter(|report| report.shard == self.number)
            .filter_map(|report| report.level);
        match levels.max() {
            Some(level) if level < LEVEL_FLOOR => {
                let message = format!(
                    "shard {} is at feature level {level}, and this kvbackup needs level {LEVEL_FLOOR}; complete the upgrade of the \
                     members as docs/operations/upgrades.md describes, or use the kvbackup of their release",
                    self.number
                );
                Err(Error::new(Reason::LevelTooLow, message))
            }
            _ => Ok(()),
        }
    }

    /// Members that are not ready come last. They are still tried, because their reports may be outdated.
    fn candidates(&self, preferred: Role) -> Vec<Member> {
        let mut members = self.members.topology().members.clone();
        members.retain(|member| member.report.shard == self.number && self.only.is_none_or(|only| only == member.address));
        members.sort_by_cached_key(|member| {
            let failed = self.members.last_failure(member.address);
            let failed = failed.filter(|failed| failed.elapsed() < FAILURE_PENALTY);
            (
                !member.responded,
                !member.report.ready,
                failed,
                member.report.role != Some(preferred),
            )
        });
        members
    }

    /// Returns the error for a shard of which no member responds.
    pub fn no_member(&self) -> RequestError {
        let cause = self.members.topology().error.clone();
        let cause = cause.map_or_else(|| "check --member and --shards".to_owned(), |cause| cause.message);
        RequestError::unavailable(format!("no member of shard {} was found: {cause}", self.number))
    }
}
