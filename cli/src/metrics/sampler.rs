//! Finds and scrapes the members of one cluster, and keeps their connections and their previous scrapes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt, future::join_all, stream};
use kvfleet_api::{
    activity::{self, ActivityReport},
    path,
};
use kvfleet_crds::{
    KvCluster,
    names::{ClusterNames, PORT_METRICS},
};
use reqwest::{RequestBuilder, header::ACCEPT, redirect::Policy};

use super::{
    sample::{Round, Sample},
    scrape::{Gauges, Scrape},
};
use crate::{
    connect::{Admin, AdminMember, Kubernetes, Tunnel},
    error::{Error, ErrorKind, Result, root_cause},
};

const CONCURRENT_SCRAPES: usize = 32;
/// Allows for a new port-forward.
const POD_TIMEOUT: Duration = Duration::from_secs(4);
/// The time for all requests to one pod in [`Sampler::snapshot`], including its port-forward.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3);
/// For a member that has just sent its report.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Samples one cluster. Dropping it closes its port-forwards.
pub struct Sampler {
    source: Source,
    previous: Round,
}

enum Source {
    Pods(Pods),
    Admin(Admin),
}

struct Pods {
    kubernetes: Kubernetes,
    namespace: String,
    cluster: String,
    /// The uid of a tenant whose usage the reports must include.
    uid: Option<String>,
    /// A limit for all requests to one pod, in addition to that of each request.
    timeout: Option<Duration>,
    /// The pods whose last scrape succeeded.
    connections: BTreeMap<String, PodMetrics>,
}

impl Sampler {
    /// Samples the pods of a KvCluster. It needs to get the KvCluster, and `pods/portforward`.
    pub fn of_cluster(kubernetes: &Kubernetes, namespace: &str, cluster: &str) -> Self {
        Sampler::new(Source::Pods(Pods {
            kubernetes: kubernetes.clone(),
            namespace: namespace.to_owned(),
            cluster: cluster.to_owned(),
            uid: None,
            timeout: None,
            connections: BTreeMap::new(),
        }))
    }

    /// Samples members through their admin ports.
    pub fn of_admin(admin: &Admin) -> Self {
        Sampler::new(Source::Admin(admin.clone()))
    }

    fn new(source: Source) -> Self {
        let previous = Round::new();
        Sampler { source, previous }
    }

    /// Asks for the usage of this tenant, even if others are closer to their quotas. The admin ports list all usage anyway.
    pub fn with_usage_of(mut self, uid: Option<&str>) -> Self {
        if let Source::Pods(pods) = &mut self.source {
            pods.uid = uid.map(str::to_owned);
        }
        self
    }

    /// Takes a single sample, which has no rates. It waits less for a pod than [`Sampler::sample`] does.
    pub async fn snapshot(mut self) -> Result<Sample> {
        if let Source::Pods(pods) = &mut self.source {
            pods.timeout = Some(SNAPSHOT_TIMEOUT);
        }
        Box::pin(self.sample()).await
    }

    /// Scrapes all members concurrently. One that does not respond is marked, and delays the sample by a few seconds.
    ///
    /// Fails if the members cannot be found, or if permission is denied for all of them. It may be called again after an error.
    pub async fn sample(&mut self) -> Result<Sample> {
        let (round, warnings) = match &mut self.source {
            Source::Pods(pods) => (Box::pin(pods.scrape()).await?, Vec::new()),
            Source::Admin(admin) => Box::pin(scrape_admin(admin)).await?,
        };
        let denial = round
            .values()
            .find_map(|scrape| scrape.as_ref().err().filter(|error| error.kind == ErrorKind::Denied));
        if let Some(denial) = denial
            && round.values().all(Result::is_err)
        {
            return Err(denial.clone().context("cannot read the members' metrics"));
        }
        let sample = Sample::between(&self.previous, &round, warnings);
        self.previous = round;
        Ok(sample)
    }
}

impl Pods {
    async fn scrape(&mut self) -> Result<Round> {
        let cluster = self.kubernetes.get::<KvCluster>(&self.namespace, &self.cluster).await?;
        let mut open = std::mem::take(&mut self.connections);
        let pods = member_pods(&cluster).into_iter();
        let scrapes: Vec<_> = pods.map(|member| self.scrape_pod(open.remove(&member.1), member)).collect();
        let results: Vec<_> = stream::iter(scrapes).buffer_unordered(CONCURRENT_SCRAPES).collect().await;

        let mut round = Round::new();
        for (member, result) in results {
            let scrape = result.map(|(connection, mut scrape)| {
                limit_to_volume(&mut scrape.gauges, &cluster);
                self.connections.insert(member.1.clone(), connection);
                scrape
            });
            round.insert(member, scrape);
        }
        Ok(round)
    }

    async fn scrape_pod(&self, open: Option<PodMetrics>, member: (u32, String)) -> ((u32, String), Result<(PodMetrics, Scrape)>) {
        let scrape = async {
            let connection = match open {
                Some(connection) => connection,
                None => PodMetrics::open(&self.kubernetes, &self.namespace, &member.1, PORT_METRICS).await?,
            };
            let text = connection.text(POD_TIMEOUT).await?;
            let time = Instant::now();
            let activity = connection.activity(self.uid.as_deref()).await;
            Ok((connection, Scrape::parse(&text, time, activity)))
        };

        let result = match self.timeout {
            Some(limit) => {
                let result = tokio::time::timeout(limit, Box::pin(scrape)).await;
                result.unwrap_or_else(|_| Err(Error::unavailable(format!("no response within {limit:?}"))))
            }
            None => Box::pin(scrape).await,
        };
        (member, result)
    }
}

/// A volume that shares a file system reports the free space of all of it.
fn limit_to_volume(gauges: &mut Gauges, cluster: &KvCluster) {
    let size = cluster.status.as_ref().and_then(|status| status.volume_size.as_ref()?.bytes().ok());
    if let Some(size) = size
        && !cluster.spec.storage.is_in_memory()
    {
        // Only the member's own figure can show that its disk is full.
        let remaining = size.saturating_sub(gauges.storage_bytes.unwrap_or(0)).max(1);
        gauges.free_bytes = gauges.free_bytes.map(|free| free.min(remaining));
    }
}

/// Returns the shard and name of each pod in status, or of those that the spec asks for if status has none.
fn member_pods(cluster: &KvCluster) -> BTreeSet<(u32, String)> {
    let shards = cluster.status.iter().flat_map(|status| &status.shards);
    let listed: BTreeSet<_> = shards
        .flat_map(|shard| shard.members.iter().map(|member| (shard.index, member.pod.clone())))
        .collect();
    if !listed.is_empty() {
        return listed;
    }
    let names = &ClusterNames::new(cluster.metadata.name.clone().unwrap_or_default());
    let pods = |shard| (0..cluster.spec.replicas.unsigned_abs()).map(move |ordinal| (shard, names.pod(shard, ordinal)));
    (0..cluster.spec.shards.unsigned_abs()).flat_map(pods).collect()
}

async fn scrape_admin(admin: &Admin) -> Result<(Round, Vec<String>)> {
    let reports = admin.reports().await?;
    let mut round = Round::new();
    for shard in reports.shards() {
        let cause = if reports.failures.is_empty() {
            "not reached through --admin"
        } else {
            "no response"
        };
        let known = reports.best_informed(shard).into_iter().flat_map(|member| &member.report.members);
        round.extend(known.map(|member| ((shard, member.name.clone()), Err(Error::unavailable(cause)))));
    }
    let scrape = |AdminMember { address, report }| async move {
        let metrics = async {
            let text = fetch(admin.get(address, path::admin::METRICS), ADMIN_TIMEOUT).await?;
            Ok((text, Instant::now()))
        };
        let (metrics, activity): (Result<_>, _) =
            tokio::join!(metrics, fetch_activity(admin.get(address, activity::ADMIN_PATH), ADMIN_TIMEOUT));
        let scrape = metrics.map(|(text, time)| Scrape::parse(&text, time, activity));
        ((report.shard, report.name), scrape)
    };
    round.extend(join_all(reports.members.into_iter().map(scrape)).await);
    Ok((round, reports.failures.into_iter().map(|error| error.message).collect()))
}

const MAX_SCRAPE_BYTES: usize = 16 << 20;

/// The metrics port of a pod, through a port-forward that lasts until this is dropped.
pub struct PodMetrics {
    tunnel: Tunnel,
    http: reqwest::Client,
}

impl PodMetrics {
    pub async fn open(kubernetes: &Kubernetes, namespace: &str, pod: &str, port: u16) -> Result<Self> {
        let http = reqwest::Client::builder().no_proxy().redirect(Policy::none()).tls_certs_only([]);
        Ok(PodMetrics {
            http: http.build().map_err(Error::other)?,
            tunnel: Tunnel::to_pod(kubernetes, namespace, pod, port).await?,
        })
    }

    pub async fn text(&self, timeout: Duration) -> Result<String> {
        fetch(self.http.get(format!("http://{}/metrics", self.tunnel.address())), timeout).await
    }

    async fn activity(&self, uid: Option<&str>) -> Result<Arc<ActivityReport>> {
        let mut request = self.http.get(format!("http://{}{}", self.tunnel.address(), activity::METRICS_PATH));
        if let Some(uid) = uid {
            request = request.query(&[(activity::UID_PARAMETER, uid)]);
        }
        fetch_activity(request, POD_TIMEOUT).await
    }
}

async fn fetch_activity(request: RequestBuilder, timeout: Duration) -> Result<Arc<ActivityReport>> {
    let text = read_body(request, timeout).await?;
    let report = serde_json::from_str(&text).map_err(|error| Error::other(format!("cannot parse its activity report: {error}")))?;
    Ok(Arc::new(report))
}

async fn fetch(request: RequestBuilder, timeout: Duration) -> Result<String> {
    read_body(request.header(ACCEPT, "text/plain"), timeout).await
}

async fn read_body(request: RequestBuilder, timeout: Duration) -> Result<String> {
    let failed = |error: reqwest::Error| {
        if error.is_timeout() {
            Error::unavailable(format!("no response within {timeout:?}"))
        } else {
            Error::unavailable(root_cause(&error))
        }
    };
    let mut response = request.timeout(timeout).send().await.map_err(failed)?;
    let status = response.status();
    if !status.is_success() {
        return Err(Error::new(
            ErrorKind::of_status(status.as_u16()),
            format!("the request for metrics returned {status}"),
        ));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        body.extend_from_slice(&chunk);
        if body.len() > MAX_SCRAPE_BYTES {
            return Err(Error::other("the metrics are larger than 16 MiB"));
        }
    }
    Ok(String::from_utf8_lossy(&body).into_owned())
}
