//! A namespace restore brings back old requests, with their Jobs and pods. None of them may destroy data or block a recovery.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvfleet_client::data::Record;
use kvfleet_e2e::{
    bucket::{await_recovery_point, await_recovery_time},
    chart::install_manifest,
    manifest,
    namespace::{Namespace, TIMEOUT},
    namespace_backup::NamespaceBackup,
    probe::{self, Credentials, Probe},
    records::TenantSnapshot,
    wait,
};
use serde_json::json;

const CLUSTER: &str = "kvcluster/prod";
const RESTORE: &str = "kvrestore/r";
const RESTORE_PODS: &str = "app.kubernetes.io/name=kvbackup,app.kubernetes.io/component=restore";
/// The requested time must still be in the future when the Job starts, so that it is refused.
const UNCOVERED: Duration = Duration::from_secs(150);
/// A surplus shard keeps a tenant's rows for a minute after the move, and is removed a minute later.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(600);
/// Longer than several of the operator's poll intervals.
const OBSERVATION: Duration = Duration::from_secs(20);

/// Creates a record of the tenant `acme`.
fn put(namespace: &Namespace, probe: &Probe<'_>, key: &str) -> Result<()> {
    let response = probe.key(&Credentials::of(namespace, "acme")?, "PUT", key, &["--body", key])?;
    ensure!(response.status == 201, "{response:?}");
    Ok(())
}

fn records(namespace: &Namespace, cluster: &str) -> Result<Vec<Record>> {
    namespace.store_ready(cluster)?;
    Ok(TenantSnapshot::read(namespace, cluster, "acme")?.records)
}

/// Starts a backup to a volume, which a namespace restore keeps.
fn back_up(namespace: &Namespace) -> Result<()> {
    namespace.apply(
        "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: backups}\n\
         spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}",
    )?;
    let repository = json!({ "volume": { "claimName": "backups" } });
    let spec = json!({ "clusterRef": { "name": "prod" }, "interval": "1s", "repository": repository, "drill": { "every": "0s" } });
    namespace.apply(&manifest::resource("KvBackup", "prod", &spec))?;
    namespace.await_condition("kvbackup/prod", "Current", "True").map(drop)
}

/// Creates a KvRestore that may replace the records of `acme`.
fn request_restore(namespace: &Namespace, time: &str) -> Result<()> {
    let spec = json!({
        "clusterRef": { "name": "prod" }, "from": { "backupRef": "prod" }, "tenants": [{ "name": "acme" }], "time": time,
        "acknowledgeDataLoss": namespace.field(CLUSTER, ".status.clusterId")?,
    });
    namespace.apply(&manifest::resource("KvRestore", "r", &spec))
}

/// Waits until the KvRestore has a result, and no pod of a restore can still change records.
fn await_end_of_restore(namespace: &Namespace) -> Result<()> {
    wait::until_true("the restore and its pods have ended", 2 * TIMEOUT, || {
        let has_result = namespace.condition(RESTORE, "Ready", "True")? || namespace.condition(RESTORE, "Stalled", "True")?;
        let phases = namespace.field_of_pods(RESTORE_PODS, ".status.phase")?;
        Ok(has_result && phases.split_whitespace().all(|phase| ["Succeeded", "Failed"].contains(&phase)))
    })
    .map(drop)
}

#[test]
fn refused_restore_replaces_no_records_until_it_is_confirmed() -> Result<()> {
    let namespace = Namespace::new("refused-restore")?;
    namespace.check(|| {
        let (probe, _) = probe::deploy(&namespace, "prod", 1, "")?;
        put(&namespace, &probe, "first")?;
        let earlier = records(&namespace, "prod")?;
        back_up(&namespace)?;
        let time = manifest::time_after(UNCOVERED)?;
        request_restore(&namespace, &time)?;
        namespace.await_reason(RESTORE, "Stalled", "PointNotCovered", TIMEOUT)?;
        wait::until_true("the requested time has passed", 2 * UNCOVERED, || Ok(manifest::now()? > time))?;
        put(&namespace, &probe, "order")?;
        await_recovery_point(&namespace)?;
        let later = records(&namespace, "prod")?;

        let mut backup = NamespaceBackup::take(&namespace)?;
        backup.object("Job", "r-restore")?;
        backup.restore()?;
        await_end_of_restore(&namespace)?;
        assert_eq!(records(&namespace, "prod")?, later);
        put(&namespace, &probe, "last")?;

        let refusal = namespace.await_reason(RESTORE, "Stalled", "TenantNotEmpty", TIMEOUT)?;
        let confirmation = refusal
            .message
            .split([' ', '`'])
            .find(|word| word.starts_with("kvfleet.dev/confirm="));
        namespace.kubectl(&[
            "annotate",
            "--overwrite",
            RESTORE,
            confirmation.context("the message has no remedy")?,
        ])?;
        namespace.ready(RESTORE)?;
        assert_eq!(records(&namespace, "prod")?, earlier);
        put(&namespace, &probe, "order")
    });
    Ok(())
}

#[test]
fn completed_restore_is_not_repeated_after_its_shard_is_removed() -> Result<()> {
    let namespace = Namespace::new("completed-restore")?;
    namespace.check(|| {
        namespace.apply(&manifest::cluster_with(
            "prod",
            1,
            "  shards: 2\n  tenancy: {placement: [{tenant: acme, shard: 1}]}",
        ))?;
        let probe = Probe::start(&namespace)?;
        namespace.await_field(CLUSTER, ".status.shards[1].index", "1")?;
        namespace.apply(&manifest::tenant("acme", "prod", ""))?;
        namespace.store_ready("prod")?;
        namespace.await_field("tenant/acme", ".status.shard", "1")?;
        put(&namespace, &probe, "first")?;
        back_up(&namespace)?;
        let time = await_recovery_time(&namespace)?;
        request_restore(&namespace, &time)?;
        namespace.ready(RESTORE)?;

        namespace.patch(CLUSTER, r#"{"spec":{"shards":1,"tenancy":{"placement":null}}}"#)?;
        wait::until_true("only shard 0 has a pod", REMOVAL_TIMEOUT, || {
            Ok(namespace.field_of_pods("app.kubernetes.io/name=kvnode", ".metadata.name")? == "prod-s0-0")
        })?;
        put(&namespace, &probe, "order")?;
        let later = records(&namespace, "prod")?;
        let assert_not_repeated = || {
            await_end_of_restore(&namespace)?;
            assert_eq!(records(&namespace, "prod")?, later);
            assert_eq!(namespace.reason(RESTORE, "Ready")?, "Completed");
            assert_ne!(namespace.field(RESTORE, ".status.warnings[*]")?, "");
            anyhow::Ok(())
        };

        NamespaceBackup::take(&namespace)?.restore()?;
        assert_not_repeated()?;
        // A GitOps tool creates it again without Velero's label.
        namespace.kubectl(&["delete", RESTORE, "--timeout=120s"])?;
        request_restore(&namespace, &time)?;
        assert_not_repeated()?;
        put(&namespace, &probe, "last")
    });
    Ok(())
}

/// The standby is a Helm release. It shares the primary's namespace, because its Tenant must have the same namespace and name.
#[test]
fn restored_standby_is_promoted_with_helm() -> Result<()> {
    let namespace = Namespace::new("restored-standby")?;
    namespace.check(|| {
        let (probe, _) = probe::deploy(&namespace, "prod", 1, "")?;
        put(&namespace, &probe, "first")?;
        back_up(&namespace)?;
        let source = json!({
            "repository": namespace.json(&["get", "kvbackup/prod"])?["spec"]["repository"],
            "clusterId": namespace.field(CLUSTER, ".status.clusterId")?,
        });
        let upgrade = |mode: &str, wait: &str| {
            let cluster = manifest::cluster_with("west", 1, "  initialRestore: r");
            let restore = manifest::resource(
                "KvRestore",
                "r",
                &json!({ "clusterRef": { "name": "west" }, "from": source, "standby": mode }),
            );
            install_manifest(
                &namespace,
                &format!("{cluster}---\n{restore}"),
                &[wait, "--timeout=4m", "--force-conflicts"],
            )
        };
        upgrade("Follow", "--wait=legacy")?;
        namespace.await_condition(RESTORE, "Current", "True")?;
        upgrade("Follow", "--wait=legacy")?;

        let mut backup = NamespaceBackup::take(&namespace)?;
        backup.object("Job", "r-restore")?;
        backup.restore()?;
        namespace.store_ready("prod")?;
        namespace.await_condition(RESTORE, "Current", "True")?;
        put(&namespace, &probe, "order")?;
        let acknowledged = records(&namespace, "prod")?;
        namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"readOnly":true}}}"#)?;
        upgrade("Promote", "--wait")?;
        await_end_of_restore(&namespace)?;
        namespace.kubectl(&["delete", "tenant/acme", "--timeout=120s"])?;
        namespace.apply(&manifest::tenant("acme", "west", ""))?;
        assert_eq!(records(&namespace, "west")?, acknowledged);

        put(&namespace, &probe, "last")?;
        let later = records(&namespace, "west")?;
        namespace.kubectl(&["delete", RESTORE, "--timeout=120s"])?;
        upgrade("Promote", "--wait")?;
        await_end_of_restore(&namespace)?;
        assert_eq!(namespace.reason(RESTORE, "Ready")?, "Completed");
        assert_eq!(records(&namespace, "west")?, later);
        Ok(())
    });
    Ok(())
}

/// Velero adds the init container `restore-wait`, which runs until the files of the pod's volumes are copied.
#[test]
fn outdated_pod_stays_while_its_volume_is_filled() -> Result<()> {
    const POD: &str = "prod-s0-0";
    let namespace = Namespace::new("restored-pod")?;
    namespace.check(|| {
        let (probe, _) = probe::deploy(&namespace, "prod", 1, "")?;
        put(&namespace, &probe, "first")?;
        let before = records(&namespace, "prod")?;
        let hour: u8 = manifest::time_after(Duration::from_secs(12 * 3600))?[11..13].parse()?;
        let window = json!({ "schedule": format!("0 {hour} * * *"), "duration": "1h" });
        let edit = json!({ "spec": { "maintenance": { "window": window }, "podLabels": { "edited": "yes" } } });
        namespace.patch(CLUSTER, &edit.to_string())?;
        namespace.await_condition(CLUSTER, "Ready", "False")?;

        let mut backup = NamespaceBackup::take(&namespace)?;
        let pod = &mut backup.object("Pod", POD)?["spec"];
        pod["initContainers"] = json!([{
            "name": "restore-wait", "image": probe::IMAGE, "imagePullPolicy": "Never",
            "command": ["sh", "-c", "until [ -e /dev/shm/copied ]; do sleep 1; done"],
            "securityContext": pod["containers"][0]["securityContext"],
        }]);
        backup.restore()?;
        let assert_kept = || {
            assert_eq!(namespace.pod_field(POD, ".metadata.deletionTimestamp")?, "");
            assert_eq!(namespace.pod_field(POD, ".spec.initContainers[*].name")?, "restore-wait");
            anyhow::Ok(())
        };
        namespace.await_condition(CLUSTER, "Ready", "False")?;
        let start = Instant::now();
        wait::until_true("the operator has seen the waiting pod", TIMEOUT, || {
            assert_kept()?;
            Ok(start.elapsed() > OBSERVATION && namespace.pod_field(POD, ".status.initContainerStatuses[0].started")? == "true")
        })?;

        namespace.kubectl(&["exec", POD, "--container=restore-wait", "--", "sh", "-c", ": > /dev/shm/copied"])?;
        namespace.await_condition(CLUSTER, "Available", "True")?;
        assert_kept()?;
        namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"window":null}}}"#)?;
        assert_eq!(records(&namespace, "prod")?, before);
        assert_eq!(namespace.pod_field(POD, ".metadata.labels.edited")?, "yes");
        put(&namespace, &probe, "last")
    });
    Ok(())
}
