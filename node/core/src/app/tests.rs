//! Test fixture for the data port: a single member with a real log, state machine and Raft group in a temporary directory.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use kvfleet_api::{
    admin::{MemberAddress, Settings},
    tenant::{TenantConfig, TenantLimits},
    token::Claims,
};
use tokio::time::Instant;

use super::*;
use crate::{
    auth::{
        Authenticator,
        tests::{CLUSTER, Signer, write_keys},
    },
    changefeed::{self, Feeds, HistoryLimits},
    fixtures::{TEST_TIMEOUT, config, eventually},
    limits::{fair_share::Share, scheduler::MAX_LEVEL},
    log::{Disk, RealDisk, Wal, WalOptions},
    peer::{Transport, TransportSettings},
    raft::{Group, GroupSettings},
    state::{Change, Command, LevelSupport, Machine, Response, TenantId, TenantStatus},
    storage::FjallStoreManager,
};

const ID: u64 = 0x1001;

pub(crate) struct TestMember {
    directory: tempfile::TempDir,
    pub(crate) app: App,
    pub(crate) feeds: Feeds,
    pub(crate) auth: Authenticator,
    pub(crate) signer: Signer,
}

impl TestMember {
    pub(crate) async fn start() -> Self {
        TestMember::start_on(|data_dir| Arc::new(RealDisk::open(&data_dir.join("raft")).unwrap())).await
    }

    /// Starts a member whose log is on the given disk.
    pub(crate) async fn start_on(disk: impl FnOnce(&Path) -> Arc<dyn Disk> + Send + 'static) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path().to_owned();
        let opened = tokio::task::spawn_blocking(move || {
            let options = WalOptions {
                segment_bytes: 4 << 20,
                first_segment_bytes: 1 << 20,
                ..WalOptions::default()
            };
            let wal = Wal::open_on(disk(&data_dir), options).unwrap();
            let (mut machine, views) = Machine::open(FjallStoreManager::open(&data_dir.join("sm")).unwrap()).unwrap();
            let limits = HistoryLimits {
                bytes: 64 << 20,
                retention: None,
            };
            let (history, feeds) = changefeed::open(data_dir.join("history"), limits, Box::new(views.clone()), 0, 0);
            machine.set_change_sink(Box::new(history));
            (wal, machine, views, feeds)
        });
        let (wal, machine, views, feeds) = opened.await.unwrap();
        let transport = Transport::standalone(TransportSettings {
            cluster: CLUSTER,
            shard: 0,
            id: ID,
            name: "m0".into(),
            compress_above: 4 << 10,
            levels: LevelSupport::ALL.into(),
            election_timeout: Duration::from_millis(900),
        });
        let settings = GroupSettings {
            cluster_id: CLUSTER,
            shard: 0,
            id: ID,
            name: "m0".into(),
            peer_advertise: "m0:7400".into(),
            heartbeat_interval: Duration::from_millis(75),
            election_timeout: Duration::from_millis(900),
            max_batch: 4_096,
        };
        let group = Group::start(settings, wal, machine, views.clone(), transport).await.unwrap();
        let address = MemberAddress {
            id: ID,
            name: "m0".into(),
            peer: "m0:7400".into(),
            voter: true,
        };
        group.expect_no_settings();
        group.initialize(vec![address]).await.unwrap();
        group.level_settled().await;
        eventually("the member is ready", || group.is_ready()).await;
        let signer = Signer::new("k");
        let keys = directory.path().join("jwks.json");
        write_keys(&keys, &[&signer]);
        let auth = Authenticator::open(&keys, keys.parent().unwrap(), CLUSTER).unwrap();
        TestMember {
            directory,
            app: App::new(group, views, feeds.clone()),
            feeds,
            auth,
            signer,
        }
    }

    pub(crate) fn data_dir(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) async fn command(&self, command: Command) -> Response {
        self.app.group.propose(command, Instant::now() + TEST_TIMEOUT).await.unwrap()
    }

    /// Keeps the highest throttle level until the test ends. On a runtime with one thread, no delay lets it end.
    pub(crate) fn keep_contended(&self) {
        let group = self.app.group.clone();
        group.scheduler().fix_throttle_level(MAX_LEVEL);
        let mark = move || {
            group.scheduler().mark_active(TenantId(1));
            group.scheduler().mark_other_activity();
        };
        mark();
        tokio::spawn(async move {
            loop {
                mark();
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
    }

    /// Shuts down the Raft group. The port keeps serving.
    pub(crate) async fn stop(&self) {
        self.app.group.shutdown().await;
    }

    /// Creates or updates a tenant. `generation` is also its credential generation.
    pub(crate) async fn tenant(&self, name: &str, generation: u64, limits: TenantLimits) -> TenantStatus {
        let config = TenantConfig {
            owner: format!("tests/{name}"),
            generation,
            credential_generation: generation,
            ..config(&format!("uid-of-{name}"), limits)
        };
        let put = Command::PutTenant {
            name: name.to_owned(),
            config,
        };
        match self.command(put).await {
            Response::Tenant(status) => *status,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn settings(&self, settings: Settings) {
        let response = self.command(Command::PutSettings(settings)).await;
        assert!(matches!(response, Response::Settings(_)), "{response:?}");
    }

    pub(crate) fn token(&self, tenant: &TenantStatus) -> String {
        self.signer.token(&tenant_claims(tenant))
    }
}

pub(crate) fn tenant_claims(tenant: &TenantStatus) -> Claims {
    Claims {
        iss: CLUSTER.to_string(),
        sub: tenant.name.clone(),
        tid: tenant.id,
        scope: "read write".into(),
        r#gen: tenant.config.credential_generation,
        iat: tenant.credential_issued_at,
        exp: None,
        shard: 0,
    }
}

impl App {
    /// Returns the bytes reserved for bodies and responses.
    pub(crate) fn memory_held(&self) -> u64 {
        self.memory.held()
    }

    /// Takes every wait slot that the tenant can get.
    pub(crate) fn take_all_wait_slots(&self, tenant: TenantId) -> Vec<Share> {
        std::iter::from_fn(|| self.waiting.try_acquire(tenant, 1)).collect()
    }

    /// Takes every scan slot that the tenant can get.
    pub(crate) fn take_all_scan_slots(&self, tenant: TenantId) -> Vec<Share> {
        std::iter::from_fn(|| self.pools.scans.try_acquire(tenant, 1)).collect()
    }
}

/// Encodes a change as its revision in a line of 100 bytes, and counts the encodings.
#[derive(Clone, Default)]
pub(crate) struct RevisionFormat(Arc<AtomicUsize>);

impl RevisionFormat {
    pub(crate) fn encodings(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn revisions(&self, page: &FeedPage) -> Vec<u64> {
        let mut text = Vec::new();
        page.events.iter().for_each(|event| event.write(&mut text, self));
        let text = String::from_utf8(text).unwrap();
        text.lines().map(|line| line.parse().unwrap()).collect()
    }
}

impl EventFormat for RevisionFormat {
    fn id(&self) -> u8 {
        u8::MAX
    }

    fn write(&self, out: &mut Vec<u8>, change: &Change) {
        self.0.fetch_add(1, Ordering::Relaxed);
        out.extend_from_slice(format!("{:099}\n", change.revision).as_bytes());
    }

    fn size(&self, _: &Change, _: Option<&[u8]>) -> u64 {
        100
    }
}
