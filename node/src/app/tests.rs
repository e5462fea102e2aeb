//! One member with everything real behind it: log, state machine, consensus, in a temporary directory. What the port's tests run on.

use std::{path::Path, sync::Arc, time::Duration};

use kvfleet_api::{
    admin::{MemberAddress, Settings},
    tenant::{TenantConfig, TenantLimits, TenantStatus},
    token::Claims,
};
use tokio::time::Instant;

use super::*;
use crate::{
    auth::{
        Authenticator,
        tests::{CLUSTER, Signer, write_keys},
    },
    changefeed::{self, Bounds, Feeds},
    limits::fair_share::Share,
    log::{Directory, Disk, Options, Wal},
    peer::{Transport, TransportSettings},
    raft::{Group, GroupSettings},
    state::{Command, Machine, Response, Supported, TenantId},
    storage::FjallStores,
};

/// A limit for what takes milliseconds on a quiet machine.
pub(crate) const LIMIT: Duration = Duration::from_secs(30);

const ID: u64 = 0x1001;

pub(crate) struct Member {
    directory: tempfile::TempDir,
    pub(crate) app: App,
    pub(crate) feeds: Feeds,
    pub(crate) auth: Authenticator,
    pub(crate) signer: Signer,
}

impl Member {
    pub(crate) async fn start() -> Self {
        Member::start_on(|home| Arc::new(Directory::open(&home.join("raft")).unwrap())).await
    }

    /// With its log on this disk.
    pub(crate) async fn start_on(disk: impl FnOnce(&Path) -> Arc<dyn Disk> + Send + 'static) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let home = directory.path().to_owned();
        let opened = tokio::task::spawn_blocking(move || {
            let options = Options {
                segment_bytes: 4 << 20,
                first_segment_bytes: 1 << 20,
                ..Options::default()
            };
            let wal = Wal::open_on(disk(&home), options).unwrap();
            let (mut machine, views) = Machine::open(FjallStores::open(&home.join("sm")).unwrap()).unwrap();
            let bounds = Bounds {
                bytes: 64 << 20,
                retention: None,
            };
            let (history, feeds) = changefeed::open(home.join("history"), bounds, Box::new(views.clone()), 0, 0);
            machine.tell(Box::new(history));
            (wal, machine, views, feeds)
        });
        let (wal, machine, views, feeds) = opened.await.unwrap();
        let transport = Transport::alone(TransportSettings {
            cluster: CLUSTER,
            shard: 0,
            id: ID,
            name: "m0".into(),
            compress_above: 4 << 10,
            levels: Supported::ALL.into(),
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
        let itself = MemberAddress {
            id: ID,
            name: "m0".into(),
            peer: "m0:7400".into(),
            voter: true,
        };
        group.initialize(vec![itself]).await.unwrap();
        // As behind a readiness probe: local reads fail until the member knows the age of its state.
        let ready = async {
            while group.local_read().is_err() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(LIMIT, ready).await.unwrap();
        let signer = Signer::new("k");
        let keys = directory.path().join("jwks.json");
        write_keys(&keys, &[&signer]);
        let auth = Authenticator::open(&keys, CLUSTER).unwrap();
        Member {
            directory,
            app: App::new(group, views, feeds.clone()),
            feeds,
            auth,
            signer,
        }
    }

    /// Where its files are.
    pub(crate) fn home(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) async fn command(&self, command: Command) -> Response {
        self.app.group.propose(command, Instant::now() + LIMIT).await.unwrap()
    }

    /// Takes the member out of its group; its port stays.
    pub(crate) async fn stop(&self) {
        self.app.group.shutdown().await;
    }

    /// Creates or changes a tenant; `generation` is that of its credentials, too.
    pub(crate) async fn tenant(&self, name: &str, generation: u64, limits: TenantLimits) -> TenantStatus {
        let config = TenantConfig {
            uid: format!("uid-of-{name}"),
            owner: format!("tests/{name}"),
            generation,
            cluster_generation: 1,
            credential_generation: generation,
            previous_credential_issued_at: None,
            limits,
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
        let answer = self.command(Command::PutSettings(settings)).await;
        assert!(matches!(answer, Response::Settings(_)), "{answer:?}");
    }

    pub(crate) fn claims(&self, tenant: &TenantStatus) -> Claims {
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

    pub(crate) fn token(&self, tenant: &TenantStatus) -> String {
        self.signer.token(&self.claims(tenant))
    }
}

impl App {
    /// Bytes that bodies and answers hold.
    pub(crate) fn memory_held(&self) -> u64 {
        self.memory.held()
    }

    /// Every place that one tenant may have for requests that wait.
    pub(crate) fn all_places_to_wait(&self, tenant: TenantId) -> Vec<Share> {
        std::iter::from_fn(|| self.waiting.try_take(tenant, 1)).collect()
    }

    /// Every place that one tenant may have for looks at many rows.
    pub(crate) fn all_places_for_scans(&self, tenant: TenantId) -> Vec<Share> {
        std::iter::from_fn(|| self.lanes.scans.try_take(tenant, 1)).collect()
    }
}
