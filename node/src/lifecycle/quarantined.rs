//! The member cannot vouch for its data: the log is damaged, the state machine cannot be read, a part is missing. It takes no part in Raft,
//! so that it cannot vote for a leader that lacks what it once acknowledged, and it stays up, so that it can be asked why.
//!
//! In: the reason, and the lock of the directory. Out: a directory that is a new member's, once a leader has allowed it; or the end of the
//! process. Health, metrics and admin port answer; the data port refuses; the peer port says who it is, and refuses the rest. Absent: any
//! way out without a leader's word: one member alone never puts its data aside.

use std::{sync::Arc, time::Duration};

use axum::response::{IntoResponse, Response};
use kvfleet_api::{Code, error::Outcome};
use kvfleet_identity::ClusterId;
use tokio::{sync::mpsc, time::Instant};

use super::{
    admin_port,
    disk_usage::DiskUsage,
    error::{LifecycleError, with_sources},
    metrics,
    process::Process,
    signals::Signals,
};
use crate::{
    admin,
    config::Mode,
    data_dir::{self, AsideReason, DataDir, DirLock, Successor},
    http,
    net::tls::TlsDirectory,
    peer::{PeerRefusal, PeerRequest, PeerService, Responder, Transport},
    protocol::problem::Failure,
    raft::{self, ReleaseRequest, ReleaseResponse},
    standalone::discovery,
};

/// Between two questions to the leader.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long an answer to the operator may take to be sent once the member is released.
const ADMIN_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A member that must not take part.
pub(super) struct Quarantined {
    reason: String,
    lock: DirLock,
}

impl Quarantined {
    pub(super) fn new(error: &LifecycleError, lock: DirLock) -> Self {
        Quarantined {
            reason: with_sources(error),
            lock,
        }
    }
}

/// How the state was left.
pub(super) enum Exit {
    /// The data has been put aside: the directory is a new member's.
    Released,
    /// The process was asked to end.
    Shutdown,
}

/// Until the member is released or the process is asked to end.
pub(super) async fn wait(quarantined: Quarantined, process: &Process, signals: &Signals) -> Result<Exit, LifecycleError> {
    let Quarantined { reason, lock } = quarantined;
    tracing::error!(
        reason,
        directory = %lock.directory().display(),
        "the member cannot vouch for its data and takes no part in its group; it can only be replaced"
    );
    let context = PeerContext::new(process, &lock).await?;
    process.health.set_quarantined(&reason);
    let directory = lock.directory().to_owned();
    let usage = DiskUsage::start(directory.clone()).map_err(LifecycleError::spawn_failed("the disk"))?;
    metrics::register_quarantined(&process.member_metrics, usage);

    let (release_sender, mut requests) = mpsc::channel(1);
    let view = admin::QuarantineContext {
        cluster: context.cluster,
        shard: process.config.shard,
        member: context.member,
        tls: context.tls.clone(),
        name: process.config.name.as_str().into(),
        supported_levels: process.config.levels.range(),
        reason: reason.as_str().into(),
        data_dir: Arc::new(directory),
        registry: Arc::clone(&process.registry),
        release: release_sender,
    };
    let admin_port = admin_port::open(&process.ports.admin, context.tls.clone(), admin::quarantined_router(view))?;
    let detail: Arc<str> = format!("this member is quarantined: {reason}; ask another member").into();
    let data = &process.ports.data;
    let data_port = {
        let _entered = process.tenant_runtime.enter();
        http::serve(data.listen()?, Arc::clone(&data.limiter), move |_| reject(Arc::clone(&detail)))
    };

    let exit = tokio::select! {
        () = signals.shutdown_requested() => Exit::Shutdown,
        released = release(&context, process, &lock, &mut requests) => {
            released?;
            Exit::Released
        }
    };
    let admin_port_closed = admin_port.close();
    data_port.close_connections();
    context.transport.close_and_wait().await;
    // The caller that asked for the release must have the answer.
    let _ = tokio::time::timeout(ADMIN_CLOSE_TIMEOUT, admin_port_closed).await;
    Ok(exit)
}

/// Who the member is to others, as far as that is known.
struct PeerContext {
    cluster: ClusterId,
    /// Its id; none when its identity cannot be read.
    member: Option<u64>,
    self_replace: bool,
    tls: TlsDirectory,
    transport: Transport,
}

impl PeerContext {
    async fn new(process: &Process, lock: &DirLock) -> Result<PeerContext, LifecycleError> {
        let config = &process.config;
        let Mode::Cluster {
            cluster_id,
            tls_dir,
            self_replace,
            ..
        } = &config.mode
        else {
            return Err(LifecycleError::Failed("a member alone is never quarantined".to_owned()));
        };
        let directory = lock.directory().to_owned();
        let (cluster, shard) = (*cluster_id, config.shard);
        let identity = tokio::task::spawn_blocking(move || DataDir::try_identity_for(&directory, cluster, shard)).await??;
        let member = identity.map(|identity| identity.member);
        let tls = TlsDirectory::open(tls_dir, *cluster_id).map_err(LifecycleError::Tls)?;
        // 0 is no member: it can ask, and no frame is for it.
        let transport = process.transport(cluster, member.unwrap_or(0), &tls).await?;
        transport.set_service(Some(Arc::new(QuarantinedService)));
        Ok(PeerContext {
            cluster: *cluster_id,
            member,
            self_replace: *self_replace,
            tls,
            transport,
        })
    }
}

/// Asks the leader, again and again or when the operator says so, and puts the data aside once it may.
async fn release(
    context: &PeerContext,
    process: &Process,
    lock: &DirLock,
    requests: &mut mpsc::Receiver<admin::ReleaseReply>,
) -> Result<(), LifecycleError> {
    let mut last_problem = None;
    let mut next_attempt = Instant::now();
    loop {
        let reply = tokio::select! {
            Some(reply) = requests.recv() => Some(reply),
            () = tokio::time::sleep_until(next_attempt), if context.self_replace => None,
        };
        let replaces = match request_release(context, process, lock).await {
            Ok(replaces) => replaces,
            Err(problem) => {
                if last_problem.as_ref() != Some(&problem) {
                    tracing::warn!(problem, "the member is not released");
                }
                if let Some(reply) = reply {
                    // The caller may have gone.
                    let _ = reply.send(Err(problem.clone()));
                }
                last_problem = Some(problem);
                next_attempt = Instant::now() + RETRY_INTERVAL;
                continue;
            }
        };
        let (owned_lock, cluster, shard) = (lock.clone(), context.cluster, process.config.shard);
        let successor = Successor { cluster, shard, replaces };
        let identity = tokio::task::spawn_blocking(move || data_dir::move_aside(&owned_lock, AsideReason::Damaged, successor)).await??;
        tracing::warn!(
            member = identity.member,
            replaces,
            "the damaged data is put aside; the member starts as a new one"
        );
        if let Some(reply) = reply {
            let _ = reply.send(Ok(identity.member));
        }
        return Ok(());
    }
}

/// The member to replace, if the leader allows it; none if this one has left the group already.
async fn request_release(context: &PeerContext, process: &Process, lock: &DirLock) -> Result<Option<u64>, String> {
    let addresses = discovery::peers(&process.config, lock.directory()).await;
    let request = ReleaseRequest {
        old: context.member,
        name: process.config.name.clone(),
        check_only: false,
    };
    let response = raft::release(&context.transport, &addresses, &request, process.config.raft.election_timeout).await;
    match response {
        Ok(ReleaseResponse::Granted { replaces }) => Ok(Some(replaces)),
        Ok(ReleaseResponse::NotMember) => Ok(None),
        Ok(ReleaseResponse::Refused(reason)) => Err(reason),
        Ok(ReleaseResponse::StillMember | ReleaseResponse::NotLeader(_)) => {
            Err("the leader does not take this member for a lost one".to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}

/// The peer port of a member that takes no part.
struct QuarantinedService;

impl PeerService for QuarantinedService {
    fn serve(&self, _request: PeerRequest, reply: Responder) {
        reply.refuse(PeerRefusal::Quarantined);
    }

    fn serve_appends(&self, mut requests: mpsc::Receiver<(PeerRequest, Responder)>) {
        tokio::spawn(async move {
            while let Some((_, reply)) = requests.recv().await {
                reply.refuse(PeerRefusal::Quarantined);
            }
        });
    }

    /// It has been: no group may be formed with it.
    fn is_blank(&self) -> bool {
        false
    }
}

/// The data port: another member answers.
async fn reject(detail: Arc<str>) -> Response {
    let failure = Failure::new(Code::Quarantined, &*detail).outcome(Outcome::NotApplied);
    failure.into_response()
}
