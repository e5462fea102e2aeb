//! From a configuration to an open member: lock, identity, certificates, migration, log, state machine, group, ports. In this order, because each
//! needs the one before, and because nothing may be written before the lock is held.

use std::{sync::Arc, time::Duration};

use kvfleet_api::admin::MemberAddress;
use kvfleet_identity::ClusterId;
use tokio::{sync::Mutex, task::JoinSet};

use super::{
    admin_port, data_port,
    disk_watch::{DiskSpace, DiskWatch},
    duties,
    error::LifecycleError,
    figures,
    joining::{self, Newcomer},
    open::Open,
    process::Process,
    quarantined::Quarantined,
    rebuild, stores,
    temporary::Temporary,
    used::Used,
    write_back,
};
use crate::{
    admin,
    config::{Data, Mode},
    data_dir::{self, DataDir},
    migration::{self, Step},
    net::tls::TlsDirectory,
    raft::{Group, GroupSettings},
    storage::{self, Maintenance},
    telemetry::health::Health,
};

/// How long a starting member waits for another process to let go of the data directory: more than the default grace of a pod that is
/// deleted by force, whose successor starts while it still runs.
const LOCK_PATIENCE: Duration = Duration::from_secs(75);

/// What a start comes to.
pub(super) enum Opened<'a> {
    Open(Box<Open<'a>>),
    /// The data directory is this member's, and cannot be vouched for.
    Quarantined(Quarantined),
}

/// Opens everything, or finds that what is there must not take part.
pub(super) async fn open(process: &Process) -> Result<Opened<'_>, LifecycleError> {
    let (path, cluster, temporary) = match &process.config.mode {
        Mode::Cluster { data_dir, cluster_id, .. } => (data_dir.clone(), Some(*cluster_id), None),
        Mode::Alone { data: Data::Kept(path) } => (path.clone(), None, None),
        Mode::Alone {
            data: data @ (Data::Temporary | Data::InMemory),
        } => {
            let made = if *data == Data::InMemory {
                Temporary::in_memory()
            } else {
                Temporary::create()
            };
            let temporary = made.map_err(LifecycleError::Temporary)?;
            (temporary.path().join("data"), None, Some(temporary))
        }
    };
    let lock = data_dir::acquire(&path, LOCK_PATIENCE).await?;
    match open_locked(process, lock.clone(), cluster, temporary).await {
        Ok(open) => Ok(Opened::Open(Box::new(open))),
        // No other member could replace one that is alone: its user reads the message.
        Err(error) if error.is_damage() && cluster.is_some() => Ok(Opened::Quarantined(Quarantined::new(&error, lock))),
        Err(error) => Err(error),
    }
}

/// The blocking task owns the directory, so the lock stays held if a signal cancels the start while the task still writes.
async fn migrate(data_dir: DataDir, health: Health) -> Result<DataDir, LifecycleError> {
    let report = move |step| {
        if step == Step::Started {
            health.migrating();
        }
    };
    let task = move || migration::run(&data_dir, storage::space, report).map(|()| data_dir);
    Ok(tokio::task::spawn_blocking(task).await??)
}

async fn open_locked(
    process: &Process,
    lock: data_dir::Lock,
    cluster: Option<ClusterId>,
    temporary: Option<Temporary>,
) -> Result<Open<'_>, LifecycleError> {
    let Process { config, health, ports, .. } = process;
    let shard = config.shard;
    let data_dir = tokio::task::spawn_blocking(move || DataDir::open(lock, cluster, shard)).await??;
    let identity = data_dir.identity();
    let (tls_dir, token_keys, duties) = duties::read(&config.mode, &data_dir)?;
    let tls = TlsDirectory::open(&tls_dir, identity.cluster).map_err(LifecycleError::Tls)?;
    let data_dir = migrate(data_dir, health.clone()).await?;
    let stores = stores::open(&data_dir, config.levels.highest, cluster.is_some(), config.history).await?;
    let (log, views, feeds, flushes) = (stores.log, stores.views, stores.feeds, stores.flushes);

    let itself = MemberAddress {
        id: identity.member,
        name: config.name.clone(),
        peer: match &config.addresses.peer {
            Some(peer) => peer.advertise.clone(),
            // No member ever dials it.
            None => format!("{}:{}", config.name, kvfleet_api::port::PEER),
        },
        voter: true,
    };
    rebuild::carry_out(&data_dir, &log, &views, &itself).await?;
    rebuild::check_fence(&tls_dir, &data_dir, &log)?;
    let transport = process.transport(identity.cluster, identity.member, &tls).await?;
    let settings = GroupSettings {
        cluster_id: identity.cluster,
        shard,
        id: identity.member,
        name: config.name.clone(),
        peer_advertise: itself.peer.clone(),
        heartbeat_interval: config.raft.heartbeat_interval,
        election_timeout: config.raft.election_timeout,
        max_batch: config.raft.max_batch,
    };
    let group = match Group::start(settings, log.clone(), stores.machine, views.clone(), transport.clone()).await {
        Ok(group) => group,
        Err(error) => {
            transport.closed().await;
            return Err(error.into());
        }
    };

    group.set_fenced(crate::data_dir::was_fenced(data_dir.path()));
    let member = admin::Member {
        group: group.clone(),
        views: views.clone(),
        log,
        tls: tls.clone(),
        rebuild_ordered: Arc::default(),
        identity,
        name: config.name.as_str().into(),
        data_dir: Arc::new(data_dir.path().to_owned()),
        health: health.clone(),
        registry: Arc::clone(&process.registry),
    };
    let maintenance = Maintenance::new(flushes.clone());
    let disk = DiskSpace::new(
        data_dir.path(),
        config.disk_reserve,
        feeds.clone(),
        maintenance.clone(),
        transport.clone(),
    );
    let used = Used::watch(data_dir.path().to_owned()).map_err(LifecycleError::no_thread("the disk"))?;
    let admin_port = admin_port::open(&ports.admin, tls.clone(), admin::router(member.clone()))?;
    let (data_port, relay) = data_port::open(process, identity.cluster, &token_keys, tls, group.clone(), views, feeds.clone())?;
    figures::show(
        &process.figures,
        &member,
        transport.clone(),
        disk.clone(),
        used,
        flushes.clone(),
        Arc::clone(&relay),
    );
    let disk_watch = DiskWatch::start(disk, group.clone(), config.disk_timeout, data_port.cutter());
    let disk_watch = disk_watch.map_err(LifecycleError::no_thread("the disk"))?;
    let watched = group.clone();
    let flush_watch = flushes.start(move || watched.stall().is_some_and(|stall| stall.since.as_secs() >= 1));
    let flush_watch = flush_watch.map_err(LifecycleError::no_thread("the storage engine"))?;
    let maintenance = maintenance.start().map_err(LifecycleError::no_thread("the storage engine"))?;

    health.started(move || flushes.check().and_then(|()| group.readiness()));
    tracing::info!(
        cluster = %identity.cluster, member = identity.member, name = config.name, data = %ports.data.local, health = %ports.health.local,
        metrics = %ports.metrics.local, admin = %ports.admin.local, peer = itself.peer, "the member is open"
    );
    // What goes on beside serving: the group's members are remembered, and a new member asks for its place.
    let mut tasks = JoinSet::new();
    tasks.spawn(joining::remember(member.group.clone(), data_dir.path().to_owned()));
    tasks.spawn(write_back::run(member.log.clone(), [data_dir.state_machine(), data_dir.history()]));
    let newcomer = Newcomer {
        group: member.group.clone(),
        transport: transport.clone(),
        config: config.clone(),
        path: data_dir.path().to_owned(),
        identity,
        itself: itself.clone(),
    };
    tasks.spawn(newcomer.take_place());
    Ok(Open {
        process,
        member,
        transport,
        data_dir,
        itself,
        data_port,
        feeds,
        relay,
        tasks,
        _admin_port: admin_port,
        duties,
        failures: Mutex::new(stores.failures),
        _disk_watch: disk_watch,
        _flush_watch: flush_watch,
        _maintenance: maintenance,
        temporary,
    })
}
