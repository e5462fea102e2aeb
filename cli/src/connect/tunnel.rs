//! A loopback port that is forwarded to a pod through the API server.
//!
//! Each connection has a port-forward of its own. If one fails or its pod is deleted, the next connection goes to another ready member.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};
use kube::{
    ResourceExt,
    api::{ListParams, Portforwarder},
};
use kvfleet_crds::names::{self, ClusterNames};
use kvfleet_sync::locked::Locked;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Notify,
    task::{JoinHandle, JoinSet},
    time::timeout,
};

use super::{
    kubernetes::{ApiCall, Kubernetes, Scope},
    options::{Need, retry_timeout},
};
use crate::error::{Error, ErrorKind, Result};

const MAX_CONNECTIONS: usize = 64;
/// A pod on a dead node stays ready for some time, and its port-forward hangs.
const MIN_OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// A member closes a connection that sends nothing.
const SPARE_LIFETIME: Duration = Duration::from_secs(2);
/// How long a pod is assumed to exist after the API server has listed it.
const POD_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Forwards connections until it is dropped.
pub struct Tunnel {
    address: SocketAddr,
    forwarder: Arc<Forwarder>,
    task: JoinHandle<()>,
}

enum Target {
    Pod(String),
    /// The members of a cluster that meet `need`. Those of `shard` are preferred.
    Members {
        cluster: String,
        shard: u32,
        need: Need,
    },
}

struct Forwarder {
    kubernetes: Kubernetes,
    namespace: String,
    target: Target,
    port: u16,
    choice: Locked<Choice>,
    close_connections: Notify,
}

#[derive(Clone)]
struct Member {
    pod: String,
    /// A StatefulSet gives the next pod the same name.
    uid: Option<String>,
    listed: Instant,
}

#[derive(Default)]
struct Choice {
    current: Option<Member>,
    /// The pod that failed last. It is tried after all others.
    failed: Option<String>,
}

struct Forward {
    pod: String,
    ports: Portforwarder,
}

impl Drop for Forward {
    fn drop(&mut self) {
        self.ports.abort();
    }
}

impl Tunnel {
    /// Forwards to a port of one pod.
    pub async fn to_pod(kubernetes: &Kubernetes, namespace: &str, pod: &str, port: u16) -> Result<Self> {
        Tunnel::start(kubernetes, namespace, Target::Pod(pod.to_owned()), port).await
    }

    /// Forwards to the data port of a member.
    pub(super) async fn to_members(kubernetes: &Kubernetes, namespace: &str, cluster: &str, shard: u32, need: Need) -> Result<Self> {
        let cluster = cluster.to_owned();
        Tunnel::start(kubernetes, namespace, Target::Members { cluster, shard, need }, names::PORT_DATA).await
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Lists the pods of the preferred shard by name, whether they are ready or not. Returns `None` for a tunnel to one pod.
    pub(super) async fn shard_pods(&self) -> Result<Option<Vec<String>>> {
        let forwarder = &self.forwarder;
        let (cluster, shard) = match &forwarder.target {
            Target::Pod(_) => return Ok(None),
            Target::Members { cluster, shard, .. } => (cluster, shard.to_string()),
        };

        let pods = forwarder.pods(cluster).await?;
        let is_of_shard = |pod: &&Pod| pod.labels().get(names::LABEL_SHARD).is_none_or(|label| *label == shard);
        Ok(Some(pods.iter().filter(is_of_shard).map(ResourceExt::name_any).collect()))
    }

    /// Opens another tunnel, to the same port of `pod`.
    pub(super) async fn open_to(&self, pod: &str) -> Result<Self> {
        let forwarder = &self.forwarder;
        Tunnel::to_pod(&forwarder.kubernetes, &forwarder.namespace, pod, forwarder.port).await
    }

    /// Polls the current member's pod, and returns its name once it is deleted.
    ///
    /// A port-forward can outlive its pod: if the pod's network is removed before all data is read, the end of the connection is lost.
    pub(super) async fn deleted_pod(&self) -> String {
        loop {
            tokio::time::sleep(POD_CHECK_INTERVAL).await;
            let current = self.forwarder.choice.lock().current.clone();
            if let Some(member) = current
                && Box::pin(self.forwarder.is_deleted(&member)).await
            {
                return member.pod;
            }
        }
    }

    /// Closes all connections. The next one prefers another member.
    pub(super) fn leave_pod(&self) {
        let current = self.forwarder.choice.lock().current.clone();
        if let Some(member) = current {
            self.forwarder.avoid(&member.pod);
        }
        self.forwarder.close_connections.notify_waiters();
    }

    async fn start(kubernetes: &Kubernetes, namespace: &str, target: Target, port: u16) -> Result<Self> {
        let forwarder = Arc::new(Forwarder {
            kubernetes: kubernetes.clone(),
            namespace: namespace.to_owned(),
            target,
            port,
            choice: Locked::default(),
            close_connections: Notify::new(),
        });
        // Opened before any request, so that its error reaches the user.
        let first = forwarder.open().await?;
        let unbound = |error| Error::other(format!("cannot listen on loopback for a port-forward: {error}"));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(unbound)?;
        Ok(Tunnel {
            address: listener.local_addr().map_err(unbound)?,
            forwarder: Arc::clone(&forwarder),
            task: tokio::spawn(forwarder.serve(listener, first)),
        })
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Forwarder {
    async fn serve(self: Arc<Self>, listener: TcpListener, first: Forward) {
        let mut spare = Some(first);
        let opened = Instant::now();
        let mut connections = JoinSet::new();
        loop {
            while connections.try_join_next().is_some() {}
            if connections.len() >= MAX_CONNECTIONS {
                connections.join_next().await;
            }
            match listener.accept().await {
                Ok((client, _)) => {
                    if opened.elapsed() >= SPARE_LIFETIME {
                        spare = None;
                    }
                    connections.spawn(Arc::clone(&self).relay(client, spare.take()));
                }
                // The process is out of file descriptors.
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// Copies bytes both ways. The client sees any failure as a closed connection.
    async fn relay(self: Arc<Self>, mut client: TcpStream, spare: Option<Forward>) {
        let forward = match spare {
            Some(forward) => Ok(forward),
            None => self.open().await,
        };
        let Ok(mut forward) = forward else { return };
        let Some(stream) = forward.ports.take_stream(self.port) else {
            return;
        };
        let Some(failure) = forward.ports.take_error(self.port) else {
            return;
        };
        let _ = client.set_nodelay(true);
        let (mut from_pod, mut to_pod) = tokio::io::split(stream);
        let (mut from_client, mut to_client) = client.split();
        let failure = async {
            if failure.await.is_none() {
                std::future::pending::<()>().await;
            }
        };
        // HTTP clients do not half-close, so the end of either direction ends the connection.
        let has_failed = tokio::select! {
            biased;
            received = tokio::io::copy(&mut from_pod, &mut to_client) => received.is_ok_and(|bytes| bytes == 0),
            sent = tokio::io::copy(&mut from_client, &mut to_pod) => sent.is_err(),
            () = failure => true,
            () = self.close_connections.notified() => false,
        };
        if has_failed {
            self.avoid(&forward.pod);
        }
    }

    fn avoid(&self, pod: &str) {
        let mut choice = self.choice.lock();
        choice.current.take_if(|current| current.pod == pod);
        choice.failed = Some(pod.to_owned());
    }

    async fn open(&self) -> Result<Forward> {
        let (cluster, shard, need) = match &self.target {
            Target::Pod(pod) => return self.open_to(pod).await,
            Target::Members { cluster, shard, need } => (cluster, *shard, *need),
        };
        let current = self.choice.lock().current.clone();
        if let Some(member) = current
            && (member.listed.elapsed() < POD_CHECK_INTERVAL || !self.is_deleted(&member).await)
            && let Ok(forward) = self.open_to(&member.pod).await
        {
            return Ok(forward);
        }
        let remedy = format!("see `kubectl kv status {cluster} -n {}`", self.namespace);
        let mut error = Error::unavailable(format!("KvCluster {cluster} has no ready member; {remedy}"));
        for member in self.candidates(cluster, shard, need).await? {
            match self.open_to(&member.pod).await {
                Err(failure) if failure.kind != ErrorKind::Denied => error = Error::unavailable(format!("{failure}; {remedy}")),
                result => return result.inspect(|_| self.choice.lock().current = Some(member)),
            }
        }
        Err(error)
    }

    async fn open_to(&self, pod: &str) -> Result<Forward> {
        let scope = Scope::Namespace(&self.namespace);
        // A WebSocket starts with a GET. Kubernetes 1.35 and later also check `create`.
        let call = ApiCall::new::<Pod>("get and create", scope).subresource("portforward").named(pod);
        let api = self.kubernetes.api::<Pod>(scope);
        let ports = [self.port];
        // A third of --request-timeout leaves time for other members.
        let limit = MIN_OPEN_TIMEOUT.max(Duration::from_secs(retry_timeout(self.kubernetes.timeout).as_secs() / 3));
        let error = match timeout(limit, Box::pin(api.portforward(pod, &ports))).await {
            Ok(Ok(ports)) => {
                return Ok(Forward {
                    pod: pod.to_owned(),
                    ports,
                });
            }
            Ok(Err(error)) => match call.error(&error) {
                denied if denied.kind == ErrorKind::Denied => denied,
                other => Error::unavailable(format!("the port-forward to pod {pod} failed: {other}")),
            },
            Err(_) => Error::unavailable(format!("the port-forward to pod {pod} did not open within {limit:?}")),
        };
        self.avoid(pod);
        Err(error)
    }

    /// Whether the pod is terminating, gone or replaced. False if the API server does not tell.
    async fn is_deleted(&self, member: &Member) -> bool {
        // A list needs no further permission, unlike `get` and `watch`.
        let params = ListParams::default().fields(&format!("metadata.name={}", member.pod));
        let Ok(pods) = self.kubernetes.list::<Pod>(Scope::Namespace(&self.namespace), params).await else {
            return false;
        };
        let exists = pods
            .iter()
            .any(|pod| pod.metadata.uid == member.uid && pod.metadata.deletion_timestamp.is_none());
        if let Some(current) = self
            .choice
            .lock()
            .current
            .as_mut()
            .filter(|current| exists && current.uid == member.uid)
        {
            current.listed = Instant::now();
        }
        !exists
    }

    /// Lists the pods of a cluster's members, except those that are terminating.
    async fn pods(&self, cluster: &str) -> Result<Vec<Pod>> {
        let params = ListParams::default().labels(&ClusterNames::new(cluster).selector_text());
        let mut pods = self.kubernetes.list::<Pod>(Scope::Namespace(&self.namespace), params).await?;
        pods.retain(|pod| pod.metadata.deletion_timestamp.is_none());
        Ok(pods)
    }

    /// Lists the members to connect to, best first. The primary of the tenant's shard saves each request a hop.
    ///
    /// Without a quorum no pod is ready, but a member that has kept running still serves local reads.
    async fn candidates(&self, cluster: &str, shard: u32, need: Need) -> Result<Vec<Member>> {
        let mut pods = self.pods(cluster).await?;
        if need != Need::LocalRead || pods.iter().any(is_ready) {
            pods.retain(is_ready);
        } else {
            pods.retain(|pod| running_since(pod).is_some());
        }

        let failed = self.choice.lock().failed.clone();
        let shard = shard.to_string();
        pods.sort_by_key(|pod| {
            let lacks = |label, value: &str| pod.labels().get(label).is_none_or(|actual| actual != value);
            (
                pod.metadata.name == failed,
                lacks(names::LABEL_SHARD, &shard),
                // A member that has restarted since the loss serves no reads.
                if is_ready(pod) { None } else { running_since(pod) },
                lacks(names::LABEL_ROLE, names::ROLE_PRIMARY),
            )
        });
        let member = |pod: &Pod| Member {
            pod: pod.name_any(),
            uid: pod.uid(),
            listed: Instant::now(),
        };
        Ok(pods.iter().map(member).collect())
    }
}

/// Returns the start time of the member's container, if it is running.
fn running_since(pod: &Pod) -> Option<Timestamp> {
    let containers = pod.status.as_ref()?.container_statuses.as_ref()?;
    let member = containers.iter().find(|container| container.name == names::NODE_APPLICATION)?;
    Some(member.state.as_ref()?.running.as_ref()?.started_at.as_ref()?.0)
}

pub fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}
