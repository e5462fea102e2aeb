//! Tests the KvBackup controller against a real API server without a kubelet. The tests create the pods and end the Jobs, and a loopback
//! server serves the agent's status.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use anyhow::{Context, Result};
use k8s_openapi::{
    api::{
        apps::v1::Deployment,
        batch::v1::Job,
        core::v1::{Namespace, Pod, PodTemplateSpec, ResourceQuota, ServiceAccount},
        events::v1::Event,
        networking::v1::NetworkPolicy,
        rbac::v1::{Role, RoleBinding},
    },
    jiff::Timestamp,
};
use kube::{
    Api, Resource, ResourceExt,
    api::{ListParams, Patch, PatchParams},
};
use kvfleet_api::backup::STATUS_PORT;
use kvfleet_crds::{KvBackup, KvCluster, conditions::ConditionType, names::ANNOTATION_DRILL_REQUESTED};
use kvfleet_operator::config::Config;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinHandle,
};

use crate::env::{self, TestEnv};

const CURRENT: ConditionType = ConditionType::CURRENT;
const VERIFIED: ConditionType = ConditionType::VERIFIED;
const READY: ConditionType = ConditionType::READY;
const DEPLOYMENT: &str = "daily-backup";

/// The status server of an agent. Its port is fixed, so each has its own loopback address.
struct AgentServer {
    address: Ipv4Addr,
    status: watch::Sender<Value>,
    polls: watch::Receiver<u64>,
    task: JoinHandle<()>,
}

impl AgentServer {
    async fn start(host: u8, status: Value) -> Result<Self> {
        let address = loopback(host);
        let listener = TcpListener::bind((address, STATUS_PORT)).await?;
        let (status, current) = watch::channel(status);
        let (count, polls) = watch::channel(0);
        let task = tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut lines = BufReader::new(&mut stream).lines();
                while lines.next_line().await.is_ok_and(|line| line.is_some_and(|line| !line.is_empty())) {}
                count.send_modify(|count| *count += 1);
                let mut body = current.borrow().clone();
                body["bytesWritten"] = json!(*count.borrow());
                let body = body.to_string();
                let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                let _ = stream.write_all(response.as_bytes()).await;
            }
        });
        Ok(AgentServer {
            address,
            status,
            polls,
            task,
        })
    }

    async fn wait_for_polls(&mut self, count: u64) -> Result<()> {
        let target = *self.polls.borrow() + count;
        tokio::time::timeout(env::TIMEOUT, self.polls.wait_for(|polls| *polls >= target)).await??;
        Ok(())
    }
}

impl Drop for AgentServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Returns an address that a concurrent run of this program does not use.
fn loopback(host: u8) -> Ipv4Addr {
    let [low, high, ..] = std::process::id().to_le_bytes();
    Ipv4Addr::new(127, high | 0x80, low, host)
}

fn healthy() -> Value {
    json!({ "lagMs": 500, "tenants": 2, "lastFullMs": 1_700_000_000_000_u64, "earliestPointMs": 1_600_000_000_000_u64 })
}

impl TestEnv {
    async fn create_backup(&self, mut spec: Value) -> Result<KvBackup> {
        spec["clusterRef"] = json!({ "name": "prod" });
        spec["repository"] = json!({ "volume": { "claimName": "backups" } });
        self.create(json!({ "metadata": { "name": "daily" }, "spec": spec })).await
    }

    async fn wait_for_backup(&self, type_: ConditionType, reason: &str, fragments: &[&str]) -> Result<KvBackup> {
        self.wait_for_condition("daily", type_, reason, fragments).await
    }

    async fn wait_for_deployment(&self, replicas: i32) -> Result<Deployment> {
        let has_replicas = |found: Option<&Deployment>| found.and_then(|found| found.spec.as_ref()?.replicas) == Some(replicas);
        self.wait_for(DEPLOYMENT, "replicas", has_replicas).await?.context("no Deployment")
    }

    async fn create_pod_from(&self, name: &str, template: PodTemplateSpec, owner: Value, status: Value) -> Result<Pod> {
        let mut pod = json!(template);
        pod["metadata"]["name"] = json!(name);
        pod["metadata"]["ownerReferences"] = json!([owner]);
        pod["spec"]["nodeName"] = json!("worker-1");
        self.wait_for("prod", "creation", |account: Option<&ServiceAccount>| account.is_some())
            .await?;
        self.create::<Pod>(pod).await?;
        self.edit_status(name, status).await
    }

    async fn create_agent_pod(&self, status: Value) -> Result<Pod> {
        let deployment = self.wait_for_deployment(1).await?;
        let owner = json!(deployment.controller_owner_ref(&()));
        self.create_pod_from("agent", deployment.spec.unwrap().template, owner, status)
            .await
    }

    async fn wait_for_drill(&self, number: u32) -> Result<Job> {
        let suffix = format!("-{number}");
        eventually(&format!("drill {number}"), async || {
            let jobs = self.api::<Job>().list(&ListParams::default()).await?;
            Ok(jobs.into_iter().find(|job| job.name_any().ends_with(&suffix)))
        })
        .await
    }

    /// Ends a drill as the kubelet and the Job controller would.
    async fn end_drill(&self, job: Job, exit_code: i32, report: Value) -> Result<()> {
        let name = job.name_any();
        let owner = json!(job.controller_owner_ref(&()));
        let now = Timestamp::now().to_string();
        let (phase, types) = match exit_code {
            0 => ("Succeeded", ["SuccessCriteriaMet", "Complete"]),
            _ => ("Failed", ["FailureTarget", "Failed"]),
        };
        let state = json!({ "terminated": { "exitCode": exit_code, "message": report.to_string() } });
        let status = json!({ "phase": phase, "containerStatuses": [container(&state)] });
        self.create_pod_from(&name, job.spec.unwrap().template, owner, status).await?;
        let conditions = types.map(|type_| json!({ "type": type_, "status": "True", "lastTransitionTime": now }));
        let status = json!({ "startTime": now, "completionTime": (exit_code == 0).then_some(&now), "conditions": conditions });
        self.edit_status::<Job>(&name, status).await.map(drop)
    }

    async fn wait_for_event(&self, reason: &str) -> Result<Event> {
        eventually(reason, async || {
            let events = self.api::<Event>().list(&ListParams::default()).await?;
            Ok(events.into_iter().find(|event| event.reason.as_deref() == Some(reason)))
        })
        .await
    }
}

fn container(state: &Value) -> Value {
    json!({ "name": "kvbackup", "image": "example.org/kvbackup:1.0.0", "imageID": "", "ready": false, "restartCount": 0, "state": state })
}

fn running(server: &AgentServer) -> Value {
    json!({ "phase": "Running", "podIP": server.address, "containerStatuses": [container(&json!({ "running": {} }))] })
}

async fn eventually<T>(description: &str, attempt: impl AsyncFn() -> Result<Option<T>>) -> Result<T> {
    let poll = async {
        loop {
            if let Some(found) = attempt().await? {
                return Ok(found);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let found = tokio::time::timeout(env::TIMEOUT, poll).await;
    found.with_context(|| format!("timed out waiting for {description}"))?
}

async fn metric(address: SocketAddr, name: &str) -> Result<Option<f64>> {
    let mut stream = TcpStream::connect(address).await?;
    let mut text = String::new();
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
        .await?;
    stream.read_to_string(&mut text).await?;
    let series = format!("kvfleet_backup_{name}{{namespace=\"");
    let line = text.lines().find(|line| line.starts_with(&series));
    Ok(line.map(|line| line.split_once("name=\"daily\"} ").unwrap().1.parse().unwrap()))
}

fn with_metrics(env: &TestEnv, host: u8) -> Config {
    Config {
        metrics_listen: (loopback(host), 18_080).into(),
        ..env.config()
    }
}

#[tokio::test]
async fn healthy_backup_causes_no_writes_and_a_silent_agent_is_reported() -> Result<()> {
    let env = TestEnv::new("backups").await?;
    let config = with_metrics(&env, 1);
    let metrics = config.metrics_listen;
    let operator = env.start_operator_with(config);
    env.create_cluster(json!({})).await?;
    let backup = env
        .create_backup(json!({ "interval": "1s", "maxLag": "5s", "drill": { "every": "0s" } }))
        .await?;
    let waiting = json!({ "waiting": { "reason": "CreateContainerConfigError", "message": "secret \"s3\" not found" } });
    let pod = env.create_agent_pod(json!({ "containerStatuses": [container(&waiting)] })).await?;
    let args = pod.spec.unwrap().containers.remove(0).args.unwrap();
    assert!(args.contains(&format!("--writer={}", backup.uid().unwrap())), "{args:?}");
    env.wait_for_backup(READY, "AgentSilent", &["secret \"s3\" not found"]).await?;

    let mut agent = AgentServer::start(1, json!({ "lagMs": 0, "tenantsWithoutPoint": 2 })).await?;
    env.edit_status::<Pod>("agent", running(&agent)).await?;
    env.wait_for_backup(READY, "FirstFull", &[]).await?;
    let mut status = healthy();
    status["restarts"] = json!([{ "atMs": Timestamp::now().as_millisecond(), "message": "acme has no history" }]);
    agent.status.send_replace(status);
    let ready = env.wait_for_backup(READY, "Ready", &[]).await?;
    assert_eq!(
        env.wait_for_event("ChainRestarted").await?.note.as_deref(),
        Some("acme has no history")
    );
    let versions = async || {
        anyhow::Ok([
            env.api::<KvBackup>().get("daily").await?.resource_version(),
            env.api::<Deployment>().get(DEPLOYMENT).await?.resource_version(),
            env.api::<NetworkPolicy>().get("daily.backup").await?.resource_version(),
        ])
    };
    let before = versions().await?;
    agent.wait_for_polls(2).await?;
    assert_eq!((&before[0], &before), (&ready.resource_version(), &versions().await?));
    assert!(env.wait_for_event("ChainRestarted").await?.series.is_none());
    assert_eq!(metric(metrics, "max_lag_seconds").await?, Some(5.0));
    assert_eq!(metric(metrics, "last_full_timestamp_seconds").await?, Some(1_700_000_000.0));

    drop(agent);
    let silent = env.wait_for_backup(CURRENT, "AgentSilent", &["port 8081"]).await?.status.unwrap();
    assert!(silent.behind_since.is_some() && silent.earliest_point.is_some());
    let lag = metric(metrics, "lag_seconds").await?;
    assert!(lag > Some(5.0));
    let has_grown = async || Ok((metric(metrics, "lag_seconds").await? > lag).then_some(()));
    eventually("a growing lag", has_grown).await?;

    env.delete::<KvBackup>("daily").await?;
    let is_removed = async || Ok(metric(metrics, "lag_seconds").await?.is_none().then_some(()));
    eventually("the removal of the metrics", is_removed).await?;
    operator.stop().await
}

#[tokio::test]
async fn stopped_backup_is_not_current_after_an_operator_restart_or_a_new_repository() -> Result<()> {
    let (env, operator) = TestEnv::with_operator("backups").await?;
    env.create_cluster(json!({})).await?;
    env.create_backup(json!({ "maxLag": "1h", "drill": { "every": "0s" } })).await?;
    let agent = AgentServer::start(2, healthy()).await?;
    env.create_agent_pod(running(&agent)).await?;
    env.wait_for_backup(CURRENT, "UpToDate", &[]).await?;
    operator.stop().await?;

    agent.status.send_replace(json!({ "lagMs": "not a number" }));
    let config = with_metrics(&env, 2);
    let metrics = config.metrics_listen;
    let operator = env.start_operator_with(config);
    env.wait_for_backup(READY, "AgentSilent", &["not a status of kvbackup"]).await?;
    let exceeds_max_lag = async || Ok(metric(metrics, "lag_seconds").await?.filter(|lag| *lag >= 3_600.0));
    eventually("a lag above maxLag", exceeds_max_lag).await?;
    agent.status.send_replace(healthy());
    env.wait_for_backup(CURRENT, "UpToDate", &[]).await?;

    // The pod of the previous template keeps reporting that it is current.
    let moved = json!({ "spec": { "repository": { "volume": { "path": "elsewhere" } } } });
    env.edit::<KvBackup>("daily", moved).await?;
    let moved = env.wait_for_backup(CURRENT, "AgentSilent", &["no pod of the current spec"]).await?;
    assert_eq!(moved.status.unwrap().last_full, None);
    operator.stop().await
}

#[tokio::test]
async fn agent_runs_only_for_a_restored_cluster_and_while_not_suspended() -> Result<()> {
    let (env, operator) = TestEnv::with_operator("backups").await?;
    env.create_backup(json!({})).await?;
    env.wait_for_backup(READY, "ClusterUnavailable", &["does not exist"]).await?;
    env.create_cluster(json!({ "initialRestore": "recovery" })).await?;
    env.wait_for_backup(READY, "ClusterUnavailable", &["KvRestore recovery"]).await?;
    assert!(env.api::<Deployment>().get_opt(DEPLOYMENT).await?.is_none());
    env.edit_cluster(json!({ "initialRestore": null })).await?;
    env.wait_for_deployment(1).await?;

    env.edit::<KvBackup>("daily", json!({ "spec": { "suspend": true } })).await?;
    env.wait_for_deployment(0).await?;
    let suspended = env.wait_for_backup(READY, "Suspended", &[]).await?;
    assert_eq!(suspended.status.unwrap().conditions.len(), 3, "neither Reconciling nor Stalled");
    env.edit::<KvBackup>(
        "daily",
        json!({ "spec": { "suspend": false, "pod": { "image": "example.org/shell:1" } } }),
    )
    .await?;
    env.wait_for_backup(ConditionType::STALLED, "InvalidSpec", &["pod.image"]).await?;

    env.delete::<KvCluster>("prod").await?;
    env.wait_for_deletion::<Deployment>(DEPLOYMENT).await?;
    operator.stop().await
}

#[tokio::test]
async fn spec_that_cannot_be_applied_is_reported_within_max_lag() -> Result<()> {
    let (env, operator) = TestEnv::with_operator("backups").await?;
    env.create_cluster(json!({ "networkPolicy": { "enabled": false } })).await?;
    env.create_backup(json!({ "maxLag": "1h", "drill": { "every": "0s" } })).await?;
    let agent = AgentServer::start(4, healthy()).await?;
    env.create_agent_pod(running(&agent)).await?;
    env.wait_for_backup(READY, "Ready", &[]).await?;

    let hard = json!({ "count/networkpolicies.networking.k8s.io": "0" });
    env.create::<ResourceQuota>(json!({ "metadata": { "name": "none" }, "spec": { "hard": hard } }))
        .await?;
    env.edit_status::<ResourceQuota>("none", json!({ "hard": hard, "used": hard }))
        .await?;
    env.edit::<KvBackup>("daily", json!({ "spec": { "pod": { "egress": [] } } }))
        .await?;
    let env = TestEnv {
        timeout: env::TIMEOUT * 2,
        ..env
    };
    env.wait_for_backup(READY, "ApplyFailed", &["exceeded quota"]).await?;
    env.delete::<ResourceQuota>("none").await?;
    env.wait_for_backup(READY, "Ready", &[]).await?;
    operator.stop().await
}

#[tokio::test]
async fn drills_run_one_at_a_time_and_their_results_are_reported() -> Result<()> {
    let env = TestEnv::new("backups").await?;
    // The API server then checks the pods of the agent and the drills against the standard.
    let restricted = Patch::Merge(json!({ "metadata": { "labels": { "pod-security.kubernetes.io/enforce": "restricted" } } }));
    Api::<Namespace>::all(env.client.clone())
        .patch(&env.namespace, &PatchParams::default(), &restricted)
        .await?;
    let config = with_metrics(&env, 3);
    let metrics = config.metrics_listen;
    let operator = env.start_operator_with(config);
    env.create_forming_cluster(json!({})).await?;
    let recipients = [format!("age1pq1{}", "q".repeat(1_952)), format!("age1{}", "q".repeat(58))];
    env.create_backup(json!({ "encryption": { "recipients": recipients[..1] } }))
        .await?;
    let mixed = json!({ "spec": { "encryption": { "recipients": recipients } } });
    assert!(
        env.edit::<KvBackup>("daily", mixed).await.is_err(),
        "age refuses a mix of key types"
    );
    let agent = AgentServer::start(3, healthy()).await?;
    env.create_agent_pod(running(&agent)).await?;
    env.wait_for_backup(READY, "Ready", &[]).await?;
    env.wait_for_backup(VERIFIED, "NoIdentity", &["identitySecret"]).await?;
    env.edit::<KvBackup>("daily", json!({ "spec": { "encryption": { "identitySecret": "key" } } }))
        .await?;
    env.wait_for_backup(VERIFIED, "NotYet", &["no member of the cluster has run yet"])
        .await?;
    let mut shards = json!(env.api::<KvCluster>().get("prod").await?.status.unwrap().shards);
    shards[0]["image"] = json!("example.org/kvnode:1.0.0");
    env.edit_status::<KvCluster>("prod", json!({ "shards": shards })).await?;

    let first = env.wait_for_drill(1).await?;
    assert!(
        json!(first.spec)["template"]["spec"]["affinity"].to_string().contains("worker-1"),
        "the drill runs on the node of the agent"
    );
    let failure = json!({ "tenant": "acme", "reason": "Damaged", "message": "an object is missing" });
    Box::pin(env.end_drill(first, 3, json!({ "finished": true, "failures": [failure] }))).await?;
    env.wait_for_backup(READY, "DrillFailed", &["Damaged", "tenant acme: an object is missing"])
        .await?;
    env.wait_for_event("DrillFailed").await?;
    assert_eq!(metric(metrics, "drill_failed").await?, Some(1.0));

    let request = |value| json!({ "metadata": { "annotations": { ANNOTATION_DRILL_REQUESTED: value } } });
    env.edit::<KvBackup>("daily", request("a")).await?;
    let second = env.wait_for_drill(2).await?;
    env.edit::<KvBackup>("daily", request("b")).await?;
    let report = json!({ "finished": true, "records": 42, "seconds": 3, "oldestPointMs": 1_700_000_000_500_u64 });
    Box::pin(env.end_drill(second, 0, report)).await?;
    let passed = env
        .wait_for_backup(VERIFIED, "DrillPassed", &[])
        .await?
        .status
        .unwrap()
        .last_drill
        .unwrap();
    assert_eq!((passed.records, passed.point.unwrap().0.as_second()), (Some(42), 1_700_000_000));
    env.wait_for_drill(3).await?;
    assert_eq!(
        env.api::<Job>().list(&ListParams::default()).await?.items.len(),
        2,
        "the first is removed"
    );
    assert_eq!(metric(metrics, "drill_failed").await?, Some(0.0));
    assert_eq!(
        metric(metrics, "last_drill_timestamp_seconds").await?,
        Some(passed.time.0.as_duration().as_secs_f64())
    );

    let third = env.wait_for_drill(3).await?;
    env.edit_cluster(json!({ "maintenance": { "hibernated": true } })).await?;
    env.wait_for_backup(READY, "Suspended", &["hibernated"]).await?;
    env.wait_for_deployment(0).await?;
    env.wait_for_deletion::<Job>(&third.name_any()).await?;
    env.wait_for_backup(VERIFIED, "DrillPassed", &[]).await?;
    operator.stop().await
}

#[tokio::test]
async fn clusters_and_tenants_are_reconciled_without_permissions_for_backups() -> Result<()> {
    let env = TestEnv::new("backups").await?;
    let rules = |resources: &[&str]| {
        let groups = [
            "",
            "apps",
            "batch",
            "policy",
            "networking.k8s.io",
            "events.k8s.io",
            "coordination.k8s.io",
        ];
        json!([
            { "apiGroups": groups, "resources": ["*"], "verbs": ["*"] },
            { "apiGroups": ["kvfleet.dev"], "resources": resources, "verbs": ["*"] },
        ])
    };
    let earlier = rules(&["kvclusters", "tenants", "*/status", "*/finalizers"]);
    env.create::<Role>(json!({ "metadata": { "name": "operator" }, "rules": earlier }))
        .await?;
    env.create::<RoleBinding>(json!({
        "metadata": { "name": "operator" },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "operator" },
        "subjects": [{ "kind": "User", "name": env.namespace }],
    }))
    .await?;
    let mut kube_config = env.kube_config.clone();
    kube_config.auth_info.impersonate = Some(env.namespace.clone());
    let operator = env.start_operator_as(kube_config, env.config());
    env.create_backup(json!({})).await?;
    env.create_forming_cluster(json!({})).await?;
    env.create_tenant("acme", &[], json!({})).await?;
    env.wait_for_tenant(ConditionType::ACCEPTED, "ClusterUnavailable", &[]).await?;
    assert_eq!(
        env.api::<KvBackup>().get("daily").await?.status.unwrap().observed_generation,
        Some(-1)
    );

    env.edit::<Role>("operator", json!({ "rules": rules(&["*"]) })).await?;
    env.wait_for_deployment(1).await?;
    operator.stop().await
}

#[tokio::test]
async fn lasting_problem_and_earlier_clusters_are_reported_while_the_lag_is_low() -> Result<()> {
    let env = TestEnv::new("backups").await?;
    let config = with_metrics(&env, 20);
    let metrics = config.metrics_listen;
    let _operator = env.start_operator_with(config);
    env.create_cluster(json!({})).await?;
    env.create_backup(json!({ "drill": { "every": "0s" } })).await?;
    let mut status = healthy();
    status["lastingProblem"] = json!({ "reason": "AccessDenied", "message": "pruning fails: denied" });
    status["earlierClusters"] = json!([{ "clusterId": "lost", "fromMs": 1_000, "toMs": 2_000 }]);
    let server = AgentServer::start(20, status).await?;
    env.create_agent_pod(running(&server)).await?;
    let backup = env.wait_for_backup(READY, "TaskFailing", &["pruning fails"]).await?;
    assert_eq!(backup.status.unwrap().earlier_clusters[0].cluster_id, "lost");
    env.wait_for_event("TaskFailing").await?;
    eventually("the metric", async || {
        Ok(metric(metrics, "task_failing").await?.filter(|value| *value > 0.0))
    })
    .await?;
    server.status.send_replace(healthy());
    env.wait_for_backup(READY, "Ready", &[]).await.map(drop)
}
