//! The Quarantined state: the member's data is damaged, unreadable or incomplete.
//!
//! The member stays out of Raft, so that it cannot vote for a leader that lacks entries it once acknowledged. It keeps running to report
//! the reason: the health, metrics and admin ports work, the data port rejects all requests, and the peer port only identifies the member.
//! The data is moved aside only with the leader's permission, after which the process restarts as a new member.

use std::{sync::Arc, time::Duration};

use axum::response::{IntoResponse, Response};
use kvfleet_api::{Code, error::Outcome};
use kvfleet_identity::ClusterId;
use kvfleet_node_core::{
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
use tokio::{sync::mpsc, time::Instant};

use super::{
    admin_port,
    error::{LifecycleError, with_sources},
    metrics::{self, DiskUsage},
    process::Process,
    signals::Signals,
};

/// Interval between release requests to the leader.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time allowed for sending the response to the operator after a release.
const ADMIN_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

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

pub(super) enum Exit {
    /// The data has been moved aside, and the directory belongs to a new member.
    Released,
    Shutdown,
}

/// Waits until the member is released or shutdown is requested.
pub(super) async fn wait(quarantined: Quarantined, process: &Process, signals: &Signals) -> Result<Exit, LifecycleError> {
    let Quarantined { reason, lock } = quarantined;
    tracing::error!(
        reason,
        directory = %lock.directory().display(),
        "the member is quarantined because its data cannot be trusted; it stays out of its group"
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
    let detail: Arc<str> = format!("this member is quarantined: {reason}; use another member").into();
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
    // Let the response to the release request be sent.
    let _ = tokio::time::timeout(ADMIN_CLOSE_TIMEOUT, admin_port_closed).await;
    Ok(exit)
}

/// The identity and transport that a quarantined member uses to reach its peers.
struct PeerContext {
    cluster: ClusterId,
    /// Member id, or `None` if the identity file is unreadable.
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
            return Err(LifecycleError::Failed("a single member cannot be quarantined".to_owned()));
        };
        let directory = lock.directory().to_owned();
        let cluster = *cluster_id;
        let shard = config.shard;
        let identity = tokio::task::spawn_blocking(move || DataDir::try_identity_for(&directory, cluster, shard)).await??;
        let member = identity.map(|identity| identity.member);
        let tls = TlsDirectory::open(tls_dir, *cluster_id).map_err(LifecycleError::Tls)?;
        // Id 0 belongs to no member, so the transport can send requests but no frame is addressed to it.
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

/// Requests a release from the leader and, once it is granted, moves the data aside. Sends a request whenever the operator does, and
/// periodically with `self_replace`.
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
                    tracing::warn!(problem, "the release was not granted");
                }
                if let Some(reply) = reply {
                    // The client may have disconnected.
                    let _ = reply.send(Err(problem.clone()));
                }
                last_problem = Some(problem);
                next_attempt = Instant::now() + RETRY_INTERVAL;
                continue;
            }
        };
        let owned_lock = lock.clone();
        let cluster = context.cluster;
        let shard = process.config.shard;
        let successor = Successor { cluster, shard, replaces };
        let identity = tokio::task::spawn_blocking(move || data_dir::move_aside(&owned_lock, AsideReason::Damaged, successor)).await??;
        tracing::warn!(
            member = %identity.member,
            replaces,
            "moved the damaged data aside; restarting as a new member"
        );
        if let Some(reply) = reply {
            // The member is released even if the client has disconnected.
            let _ = reply.send(Ok(identity.member));
        }
        return Ok(());
    }
}

/// Returns the id to replace if the leader grants the release, or `None` if this member has already left the group.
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
        Ok(ReleaseResponse::StillMember | ReleaseResponse::NotLeader(_)) => Err("the leader does not consider this member lost".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Peer service that rejects every request.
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

    /// False, so that no new group is formed with a member that already belonged to one.
    fn is_blank(&self) -> bool {
        false
    }
}

/// Handler for all requests to the data port.
async fn reject(detail: Arc<str>) -> Response {
    let failure = Failure::new(Code::Quarantined, &*detail).outcome(Outcome::NotApplied);
    failure.into_response()
}
