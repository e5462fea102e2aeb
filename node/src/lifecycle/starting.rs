//! The Starting state: opens lock, identity, certificates, migration, log, state machine, group and ports, in that order. Each step needs
//! the previous one, and nothing may be written before the lock is held.

use std::{path::Path, sync::Arc, time::Duration};

use kvfleet_api::admin::MemberAddress;
use kvfleet_identity::ClusterId;
use kvfleet_node_core::{
    activity::reporter::ActivityReporter,
    admin,
    config::{DataLocation, Mode},
    data_dir::{self, DataDir},
    net::tls::TlsDirectory,
    raft::{Group, GroupSettings},
    telemetry::{health::Health, metrics::latency_metrics, signals::SignalSource},
};
use kvfleet_node_state::storage::{self, FileReleaser, Maintenance};
use tokio::{sync::Mutex, task::JoinSet};

use super::{
    admin_port, data_port,
    disk_monitor::{DiskMonitor, DiskSpace},
    early_flush,
    error::{LifecycleError, with_sources},
    joining::{self, Joiner},
    memory_limit,
    metrics::{self, DiskUsage},
    open_member::OpenMember,
    previous_lease,
    process::Process,
    provisioning,
    quarantined::Quarantined,
    rebuild, stores, temp_dir,
};
use crate::migration::{self, MigrationStep};

/// Maximum wait for another process to release the data directory. Exceeds the default grace period, because the successor of a
/// force-deleted pod starts while that pod still runs.
const LOCK_TIMEOUT: Duration = Duration::from_secs(75);

pub(super) enum StartOutcome<'a> {
    Open(Box<OpenMember<'a>>),
    /// The data directory belongs to this member, but cannot be trusted.
    Quarantined(Quarantined),
}

/// Opens the member, or quarantines it if its data is damaged.
pub(super) async fn open(process: &Process) -> Result<StartOutcome<'_>, LifecycleError> {
    let (path, cluster, temp_dir) = match &process.config.mode {
        Mode::Cluster { data_dir, cluster_id, .. } => (data_dir.clone(), Some(*cluster_id), None),
        Mode::SingleNode {
            data: DataLocation::Persistent(path),
            ..
        } => (path.clone(), None, None),
        Mode::SingleNode {
            data: data @ (DataLocation::Temporary | DataLocation::InMemory),
            ..
        } => {
            let created = if *data == DataLocation::InMemory {
                temp_dir::in_memory()
            } else {
                temp_dir::create()
            };
            let temp_dir = created.map_err(LifecycleError::TempDir)?;
            (temp_dir.path().join("data"), None, Some(temp_dir))
        }
    };
    let lock = data_dir::acquire_lock(&path, LOCK_TIMEOUT).await?;
    let configured = process.config.memory_limit;
    let followed = tokio::task::spawn_blocking(move || memory_limit::follow(configured, path)).await?;
    followed.map_err(LifecycleError::spawn_failed("the memory limit"))?;
    let opened = open_locked(process, lock.clone(), cluster, temp_dir).await;
    match opened.map_err(|error| add_remedy(error, lock.directory(), cluster)) {
        Ok(open) => Ok(StartOutcome::Open(Box::new(open))),
        // A single member cannot be replaced, so it exits with the error instead.
        Err(error) if error.is_damage() && cluster.is_some() => Ok(StartOutcome::Quarantined(Quarantined::new(&error, lock))),
        Err(error) => Err(error),
    }
}

/// Tells the user of a damaged sole voter what to do, because no peer can replace it.
fn add_remedy(error: LifecycleError, directory: &Path, cluster: Option<ClusterId>) -> LifecycleError {
    // The data of a superseded member is intact, and its new group has other members.
    if !error.is_damage() || matches!(error, LifecycleError::Superseded(_)) {
        return error;
    }
    let members = tokio::task::block_in_place(|| data_dir::load_members(directory));
    if cluster.is_some() && members.len() != 1 {
        return error;
    }
    LifecycleError::OnlyCopyDamaged {
        reason: with_sources(&error),
        directory: directory.to_owned(),
    }
}

/// The blocking task owns the directory, so the lock stays held if a signal cancels the start while the task still writes.
async fn migrate(data_dir: DataDir, health: Health) -> Result<DataDir, LifecycleError> {
    let report = move |step| {
        if step == MigrationStep::Started {
            health.set_migrating();
        }
    };
    let task = move || migration::run(&data_dir, storage::fs_space, report).map(|()| data_dir);
    Ok(tokio::task::spawn_blocking(task).await??)
}

async fn open_locked(
    process: &Process,
    lock: data_dir::DirLock,
    cluster: Option<ClusterId>,
    temp_dir: Option<tempfile::TempDir>,
) -> Result<OpenMember<'_>, LifecycleError> {
    let Process { config, health, ports, .. } = process;
    let shard = config.shard;
    let data_dir = tokio::task::spawn_blocking(move || DataDir::open(lock, cluster, shard)).await??;
    let identity = data_dir.identity();
    let (tls_dir, token_keys, provisioning) = provisioning::load(&config.mode, &config.addresses, &data_dir)?;
    let tls = TlsDirectory::open(&tls_dir, identity.cluster).map_err(LifecycleError::Tls)?;
    let data_dir = migrate(data_dir, health.clone()).await?;
    let stores = stores::open(&data_dir, config.levels.highest, cluster.is_some(), config.history).await?;
    let log = stores.log;
    let views = stores.views;
    let feeds = stores.feeds;
    let flushes = stores.flushes;

    let self_address = MemberAddress {
        id: identity.member,
        name: config.name.clone(),
        peer: match &config.addresses.peer {
            Some(peer) => peer.advertise.clone(),
            // Never dialed.
            None => format!("{}:{}", config.name, kvfleet_api::port::PEER),
        },
        voter: true,
    };
    rebuild::apply_pending(&data_dir, &log, &views, &self_address).await?;
    rebuild::check_fence(&tls_dir, &data_dir, &log)?;
    let (auth, data_tls) = data_port::load_access(process, identity.cluster, &token_keys, &tls_dir)?;
    if cluster.is_some() {
        previous_lease::wait_for_expiry(data_dir.path(), config.raft.election_timeout).await;
    }
    let transport = process.transport(identity.cluster, identity.member, &tls).await?;
    let settings = GroupSettings {
        cluster_id: identity.cluster,
        shard,
        id: identity.member,
        name: config.name.clone(),
        peer_advertise: self_address.peer.clone(),
        heartbeat_interval: config.raft.heartbeat_interval,
        election_timeout: config.raft.election_timeout,
        max_batch: config.raft.max_batch,
    };
    let group = match Group::start(settings, log.clone(), stores.machine, views.clone(), transport.clone()).await {
        Ok(group) => group,
        Err(error) => {
            transport.close_and_wait().await;
            return Err(error.into());
        }
    };

    group.set_fenced(kvfleet_node_core::data_dir::load_fenced(data_dir.path()));
    let member = admin::AdminContext {
        group: group.clone(),
        views,
        log,
        copier: admin::Copier::new(feeds.clone()),
        tls: tls.clone(),
        auth,
        data_tls,
        rebuild_requested: Arc::default(),
        identity,
        name: config.name.as_str().into(),
        data_dir: Arc::new(data_dir.path().to_owned()),
        health: health.clone(),
        registry: Arc::clone(&process.registry),
        activity: process.activity.clone(),
    };
    let maintenance = Maintenance::new(flushes.clone());
    let releaser = FileReleaser::start(vec![data_dir.log_dir(), data_dir.state_dir(), data_dir.history_dir()]);
    let disk = DiskSpace::new(
        data_dir.path(),
        config.disk_reserve,
        feeds.clone(),
        maintenance.clone(),
        releaser.map_err(LifecycleError::spawn_failed("the disk"))?,
        transport.clone(),
    );
    let usage = DiskUsage::start(data_dir.path().to_owned()).map_err(LifecycleError::spawn_failed("the disk"))?;
    let measured = usage.clone();
    let signal_source = SignalSource::new(group.clone(), member.log.clone(), move || measured.bytes());
    group.start_peer_probes();
    let reporter = ActivityReporter::new(&config.name, shard, group.clone(), member.views.clone(), signal_source.clone());
    process.activity.set_reporter(reporter.clone());
    let admin_port = admin_port::open(&ports.admin, tls, admin::router(member.clone()))?;
    let (data_port, redis_port, relay, port_tls) = data_port::open(process, &member, feeds.clone())?;
    let source = metrics::source(
        &member,
        transport.clone(),
        disk.clone(),
        usage,
        flushes.clone(),
        Arc::clone(&relay),
        port_tls,
    );
    let sampled = signal_source.clone();
    process
        .member_metrics
        .set_source(move || [source(), latency_metrics(&sampled.sample())].concat());
    let disk_monitor = DiskMonitor::start(disk, group.clone(), config.disk_timeout);
    let disk_monitor = disk_monitor.map_err(LifecycleError::spawn_failed("the disk"))?;
    let monitored = group.clone();
    let flush_monitor = flushes.start(move || monitored.stall().is_some_and(|stall| stall.duration.as_secs() >= 1));
    let flush_monitor = flush_monitor.map_err(LifecycleError::spawn_failed("the storage engine"))?;
    let maintenance = maintenance.start().map_err(LifecycleError::spawn_failed("the storage engine"))?;

    let data_tls = Arc::clone(&member.data_tls);
    health.set_started(move || flushes.check().and_then(|()| data_tls.readiness()).and_then(|()| group.readiness()));
    tracing::info!(
        cluster = %identity.cluster, member = %identity.member, name = config.name, data = %ports.data.local, health = %ports.health.local,
        metrics = %ports.metrics.local, admin = %ports.admin.local, peer = self_address.peer,
        redis = ports.redis.as_ref().map(|port| port.local.to_string()), "the member is open"
    );
    // Background tasks, aborted at shutdown.
    let mut tasks = JoinSet::new();
    tasks.spawn(joining::persist_members(member.group.clone(), data_dir.path().to_owned()));
    tasks.spawn(early_flush::run(member.log.clone(), [data_dir.state_dir(), data_dir.history_dir()]));
    tasks.spawn(reporter.run());
    let joiner = Joiner {
        group: member.group.clone(),
        transport: transport.clone(),
        config: config.clone(),
        path: data_dir.path().to_owned(),
        identity,
        self_address: self_address.clone(),
    };
    tasks.spawn(joiner.run());
    Ok(OpenMember {
        process,
        member,
        transport,
        data_dir,
        self_address,
        data_port,
        redis_port,
        feeds,
        relay,
        tasks,
        _admin_port: admin_port,
        provisioning,
        failures: Mutex::new(stores.failures),
        _disk_monitor: disk_monitor,
        _flush_monitor: flush_monitor,
        _maintenance: maintenance,
        temp_dir,
    })
}
