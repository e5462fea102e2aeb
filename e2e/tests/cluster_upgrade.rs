//! Upgrades the chart, operator and members from the release in `KVFLEET_RELEASE` to this version: `dev/cluster/upgrade`.
//!
//! The previous release is upgraded one member at a time. An older one is below the floor, and is upgraded through hibernation.
//! The clusters are under write load throughout. Afterwards every acknowledged write, token and backup must still work.
//!
//! This is a separate test binary because it replaces the operator and the CRDs.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvfleet_e2e::{
    bucket::{AGENT, Bucket, await_recovery_point, await_recovery_time},
    chart, manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{Credentials, HttpResponse, Probe, RunningLoad},
    records::TenantSnapshot,
    time_limit, wait,
};
use serde_json::json;

/// Each namespace holds this KvCluster and the Tenant `acme`.
const CLUSTER: &str = "kvcluster/store";
const MEMBERS: &str = "app.kubernetes.io/name=kvnode";
const FIRST_RELEASE: &str = "0.1.0";
const RELEASES: &str = include_str!("../../tests/compat/releases");
const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/kvfleet");
/// Omits `rateLimit`, which the CRDs of 0.1.0 reject.
const TENANT: &str = "apiVersion: kvfleet.dev/v1alpha1\nkind: Tenant\nmetadata: {name: acme}\nspec: {clusterRef: {name: store}}\n";

#[test]
fn a_release_is_upgraded() -> Result<()> {
    let release = std::env::var("KVFLEET_RELEASE").context("KVFLEET_RELEASE names no release: run `dev/cluster/upgrade`")?;
    // Dropped last, so that a failing test prints the log of the operator that failed.
    let _restore = chart::RestoreGuard;
    install(&release)?;
    let bucket = Bucket::start()?;
    let first = Namespace::new("upgrade")?;
    let second = Namespace::new("upgrade")?;
    first.check(|| {
        if release == previous_release() {
            upgrade_and_roll_back(&release, &bucket, &first, &second)
        } else {
            upgrade_with_full_stop(&release, &bucket, &first, &second)
        }
    });
    Ok(())
}

fn previous_release() -> &'static str {
    RELEASES.lines().last().unwrap().split(' ').next().unwrap()
}

/// Whether the release has backups, grants and issued tokens.
fn has_backups(release: &str) -> bool {
    ![FIRST_RELEASE, "0.2.0"].contains(&release)
}

/// Installs the chart of a release, with the images that `dev/images/build release` has tagged with its version.
fn install(release: &str) -> Result<()> {
    let source = format!("{}/release-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    chart::script("dev/source-before", &[release, &source, "charts"])?;
    let path = format!("{source}/charts/kvfleet");
    let mut tags = format!("--set-string=image.tag={release},node.image.tag={release}");
    if has_backups(release) {
        tags = format!("{tags},backup.image.tag={release}");
    }
    let options = ["--install", "--create-namespace", "--reset-values", "--force-conflicts"];
    chart::helm(&[&["upgrade", "kvfleet", &path, &tags][..], &options].concat())?;
    std::fs::remove_dir_all(source)?;
    chart::await_rollout()
}

/// Returns the pod uids and the restart counts of all members.
fn pod_restarts(namespace: &Namespace) -> Result<[String; 2]> {
    let field = |field| namespace.field_of_pods(MEMBERS, field);
    Ok([field(".metadata.uid")?, field(".status.containerStatuses[0].restartCount")?])
}

/// Replaces the operator. Checks that the new one applies a KvCluster and a Tenant edit without restarting a member or changing a token.
fn change_operator(namespaces: &[&Namespace], round: u32, change: impl FnOnce() -> Result<()>) -> Result<()> {
    let state = |namespace: &Namespace| anyhow::Ok((pod_restarts(namespace)?, Credentials::of(namespace, "acme")?.token));
    let before: Vec<_> = namespaces.iter().map(|namespace| state(namespace)).collect();
    change()?;
    for (namespace, before) in namespaces.iter().zip(before) {
        // Ready for a generation that the previous operator never saw shows that the new one has converged.
        namespace.patch(CLUSTER, &json!({"spec": {"limits": {"scanItems": 500 + round}}}).to_string())?;
        namespace.patch("tenant/acme", &json!({"spec": {"quota": {"keys": 900_000 + round}}}).to_string())?;
        namespace.ready(CLUSTER)?;
        namespace.ready("tenant/acme")?;
        assert_eq!(state(namespace)?, before?, "{}, round {round}", namespace.name);
    }
    Ok(())
}

fn set_tag(namespace: &Namespace, tag: &str) -> Result<()> {
    namespace.patch(CLUSTER, &json!({"spec": {"image": {"tag": tag}}}).to_string())
}

fn all_run_image(namespace: &Namespace, replicas: usize, tag: &str) -> Result<bool> {
    let images = vec![format!("localhost/kvfleet-node:{tag}"); replicas].join(" ");
    Ok(namespace.field_of_pods(MEMBERS, ".spec.containers[0].image")? == images)
}

/// Waits until all members run the image and the cluster is Ready.
fn await_image(namespace: &Namespace, replicas: usize, tag: &str) -> Result<()> {
    wait::until_true(&format!("{} runs {tag} and is Ready", namespace.name), TIMEOUT * 2, || {
        Ok(all_run_image(namespace, replicas, tag)? && namespace.condition(CLUSTER, "Ready", "True")?)
    })
    .map(drop)
}

fn set_member_images(tags: &[(&Namespace, &str)]) -> Result<()> {
    tags.iter().try_for_each(|(namespace, tag)| set_tag(namespace, tag))?;
    tags.iter().try_for_each(|(namespace, tag)| await_image(namespace, 3, tag))
}

/// A rolling upgrade, a rollback, and the final upgrade that raises the feature level. Two clusters take the steps in different orders, so
/// that each version of the operator and of the backup agent works with members of each version.
fn upgrade_and_roll_back(release: &str, bucket: &Bucket, operator_first: &Namespace, members_first: &Namespace) -> Result<()> {
    let start = Instant::now();
    let log_step = |step: &str| println!("{:>4} s: {step}", start.elapsed().as_secs());
    let both = [operator_first, members_first];
    for namespace in both {
        namespace.apply(&manifest::store("store", 3, ""))?;
    }
    let mut applications = Vec::new();
    let mut loads = Vec::new();
    for namespace in both {
        await_image(namespace, 3, release)?;
        namespace.await_highest_level("store")?;
        namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"holdLevel":true}}}"#)?;
        namespace.ready(CLUSTER)?;
        let mut application = Application::start(namespace)?;
        application.write("released")?;
        application.issue_tokens()?;
        application.start_backup(bucket)?;
        loads.push(application.start_load()?);
        applications.push(application);
    }
    let check_step = |agent_tag: &str, step: &str| {
        applications
            .iter()
            .try_for_each(|application| application.assert_served(agent_tag))?;
        log_step(step);
        anyhow::Ok(())
    };
    check_step(release, "the release serves")?;

    set_member_images(&[(members_first, "dev")])?;
    check_step(release, "new members under the old operator")?;
    change_operator(&both, 1, || chart::install(&[]))?;
    await_image(operator_first, 3, release)?;
    check_step("dev", "the new operator has restarted no member")?;
    set_member_images(&[(operator_first, "dev"), (members_first, release)])?;
    check_step("dev", "members upgraded, and members rolled back, under the new operator")?;
    change_operator(&both, 2, || {
        chart::helm(&["rollback", "kvfleet", "--force-conflicts"])?;
        chart::await_rollout()
    })?;
    assert!(chart::helm(&["get", "manifest", "kvfleet"])?.contains(&format!("kvfleet-operator:{release}")));
    check_step(release, "the chart is rolled back, and the old operator has restarted no member")?;

    change_operator(&both, 3, || chart::install(&[]))?;
    set_member_images(&[(members_first, "dev")])?;
    for namespace in both {
        namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"holdLevel":false}}}"#)?;
        namespace.ready(CLUSTER)?;
        namespace.await_highest_level("store")?;
    }
    check_step("dev", "everything is upgraded, and the feature level is raised")?;

    loads.iter_mut().for_each(RunningLoad::end);
    let mut gap = Duration::ZERO;
    for (application, load) in applications.iter_mut().zip(loads) {
        gap = gap.max(Duration::from_secs_f64(load.verify()?.largest_gap_ms / 1e3));
        application.verify_backup(bucket)?;
    }
    log_step("no write is lost, and the backups are restored");
    time_limit::check("largest gap between acknowledged writes", gap, Duration::from_secs(10));
    Ok(())
}

/// A client that keeps its first tokens and remembers each acknowledged record.
struct Application<'a> {
    namespace: &'a Namespace,
    probe: Probe<'a>,
    credentials: Credentials,
    /// Further tokens, and the status that a read with each must get.
    tokens: Vec<(Credentials, u16)>,
    /// Key, value and ETag.
    records: Vec<(String, String, String)>,
    /// A time soon after the start of the backup, and the tenant's records at that time.
    first_point: Option<(String, TenantSnapshot<'a>)>,
}

impl<'a> Application<'a> {
    fn start(namespace: &'a Namespace) -> Result<Self> {
        namespace.ready("tenant/acme")?;
        Ok(Application {
            namespace,
            probe: Probe::start(namespace)?,
            credentials: Credentials::of(namespace, "acme")?,
            tokens: Vec::new(),
            records: Vec::new(),
            first_point: None,
        })
    }

    /// The load fails if its token is ever rejected.
    fn start_load(&self) -> Result<RunningLoad> {
        self.probe.paced_load(&self.credentials)
    }

    /// Adds the token of a grant, and three that the members issue: a valid one, one for other keys, and a revoked one.
    fn issue_tokens(&mut self) -> Result<()> {
        let grant = r#"{"spec":{"grants":[{"name":"ops","secretName":"admin-kv-credentials","admin":true}]}}"#;
        self.namespace.patch("tenant/acme", grant)?;
        self.namespace.ready("tenant/acme")?;
        let admin = Credentials::of(self.namespace, "admin")?;
        for (prefix, status) in [("released", 200), ("other", 403), ("released", 401)] {
            let body = json!({ "name": "reader", "rules": [{ "scopes": ["read"], "prefix": prefix }] }).to_string();
            let (created, _) = wait::until("a token is issued", TIMEOUT, || {
                let response = self
                    .probe
                    .tenant(&admin, "POST", "tokens", &["-H", "Content-Type: application/json", "--body", &body])?;
                ensure!(response.status == 201, "{response:?}");
                response.json().map(Some)
            })?;
            let [id, token] = ["id", "token"].map(|field| created[field].as_str().unwrap().to_owned());
            if status == 401 {
                assert_eq!(self.probe.tenant(&admin, "DELETE", &format!("tokens/{id}"), &[])?.status, 204);
            }
            self.tokens.push((Credentials { token, ..admin.clone() }, status));
        }
        self.tokens.push((admin, 200));
        Ok(())
    }

    /// Records a recovery point that needs a full copy and increments. No load may run.
    fn start_backup(&mut self, bucket: &Bucket) -> Result<()> {
        bucket.back_up(self.namespace, "store")?;
        self.write("increment")?;
        let snapshot = TenantSnapshot::read(self.namespace, "store", "acme")?;
        self.first_point = Some((await_recovery_time(self.namespace)?, snapshot));
        Ok(())
    }

    /// Starts the backup unless it runs, and restores its first recorded point and its newest. No load may run.
    fn verify_backup(&mut self, bucket: &Bucket) -> Result<()> {
        if self.first_point.is_none() {
            self.start_backup(bucket)?;
        }
        self.write("last")?;
        await_recovery_point(self.namespace)?;
        let (time, snapshot) = self.first_point.as_ref().unwrap();
        snapshot.verify_restore("first-point", Some(time))?;
        TenantSnapshot::read(self.namespace, "store", "acme")?.verify_restore("newest-point", None)
    }

    /// Writes eight records. Some values exceed 1,024 bytes, so that the migration stores them separately from their header.
    fn write(&mut self, prefix: &str) -> Result<()> {
        for number in 0..8 {
            let key = format!("{prefix}-{number}");
            let value = key.repeat(1 + 60 * number);
            // A Service may lag behind the readiness of its pods.
            let (etag, _) = wait::until(&format!("{key} is written"), TIMEOUT, || {
                let response = self.probe.key(&self.credentials, "PUT", &key, &["--body", &value])?;
                ensure!(matches!(response.status, 201 | 204), "{response:?}");
                Ok(response.headers.get("etag").cloned())
            })?;
            self.records.push((key, value, etag));
        }
        Ok(())
    }

    fn read(&self, credentials: &Credentials, key: &str) -> Result<HttpResponse> {
        let get = || Ok(Some(self.probe.key(credentials, "GET", key, &[])?).filter(|response| ![503, 504].contains(&response.status)));
        Ok(wait::until(&format!("{key} is read"), TIMEOUT, get)?.0)
    }

    /// Checks each token and record. A backup that has started must continue, and be reported as current.
    fn assert_served(&self, agent_tag: &str) -> Result<()> {
        self.assert_backed_up(agent_tag)?;
        if self.first_point.is_some() {
            self.namespace.await_condition("kvbackup/store", "Current", "True")?;
        }
        self.assert_readable()
    }

    /// If the backup has started, waits for a new recovery point of an agent with the image tag `agent_tag`.
    fn assert_backed_up(&self, agent_tag: &str) -> Result<()> {
        if self.first_point.is_some() {
            let image = format!("localhost/kvfleet-backup:{agent_tag}");
            wait::until_true(&format!("the agent runs {image}"), TIMEOUT, || {
                Ok(self.namespace.field_of_pods(AGENT, ".spec.containers[0].image")? == image)
            })?;
            await_recovery_point(self.namespace)?;
        }
        Ok(())
    }

    fn assert_readable(&self) -> Result<()> {
        for (index, (credentials, status)) in self.tokens.iter().enumerate() {
            let response = self.read(credentials, "released-0")?;
            assert_eq!(response.status, *status, "token {index}: {response:?}");
        }
        for (key, value, etag) in &self.records {
            let response = self.read(&self.credentials, key)?;
            assert_eq!(
                (response.status, &response.body, response.headers.get("etag")),
                (200, value, Some(etag)),
                "{key}"
            );
        }
        Ok(())
    }
}

/// The upgrade of a release below the floor. The new operator leaves a cluster of three members and one of a single member as they are,
/// until they are hibernated.
fn upgrade_with_full_stop(release: &str, bucket: &Bucket, three: &Namespace, single: &Namespace) -> Result<()> {
    let start = Instant::now();
    let log_step = |step: &str| println!("{:>4} s: {step}", start.elapsed().as_secs());
    let clusters = [(three, 3), (single, 1)];
    for (namespace, replicas) in clusters {
        namespace.apply(&manifest::cluster("store", replicas))?;
        let tenant = manifest::tenant("acme", "store", "");
        namespace.apply(if release == FIRST_RELEASE { TENANT } else { &tenant })?;
    }
    let mut applications = Vec::new();
    for (namespace, replicas) in clusters {
        await_image(namespace, replicas as usize, release)?;
        if release != FIRST_RELEASE {
            namespace.await_highest_level("store")?;
        }
        let mut application = Application::start(namespace)?;
        application.write("released")?;
        if has_backups(release) && replicas == 3 {
            application.issue_tokens()?;
            application.start_backup(bucket)?;
        }
        applications.push(application);
    }
    let mut loads = applications.iter().map(Application::start_load).collect::<Result<Vec<_>>>()?;
    let voters = three.voters("store")?;
    let before = [running_state(three)?, running_state(single)?];
    log_step("the release serves");

    if release == FIRST_RELEASE {
        let tags = "--set=image.tag=dev,node.image.tag=dev,backup.image.tag=dev,backup.image.repository=localhost/kvfleet-backup";
        chart::helm(&["upgrade", "kvfleet", CHART, "--reuse-values", "--force-conflicts", tags])?;
        chart::await_rollout()?;
    } else {
        chart::install(&[])?;
    }
    for (application, before) in applications.iter_mut().zip(before) {
        assert_edits_wait(application, release)?;
        application.write("held")?;
        application.assert_backed_up(release)?;
        application.assert_readable()?;
        assert_eq!(running_state(application.namespace)?, before);
    }
    three.kubectl(&["delete", "pod", "store-s0-1"])?;
    three.await_field("pod/store-s0-1", ".status.containerStatuses[0].ready", "true")?;
    assert!(all_run_image(three, 3, release)?);
    log_step("the new operator has changed nothing, and its conditions name the way");

    for (namespace, _) in clusters {
        namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"hibernated":true}}}"#)?;
        namespace.await_reason(CLUSTER, "Progressing", "Hibernated", TIMEOUT)?;
        assert_eq!(namespace.field_of_pods(MEMBERS, ".metadata.name")?, "");
        namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"hibernated":false}}}"#)?;
    }
    for ((namespace, replicas), application) in clusters.into_iter().zip(&mut applications) {
        await_image(namespace, replicas as usize, "dev")?;
        namespace.ready("tenant/acme")?;
        namespace.await_highest_level("store")?;
        application.write("upgraded")?;
        application.assert_served("dev")?;
        assert_eq!(Credentials::of(namespace, "acme")?.token, application.credentials.token);
    }
    assert_eq!(three.voters("store")?, voters);
    log_step("the members are upgraded, and the first token reads every record");

    loads.iter_mut().for_each(RunningLoad::end);
    for (application, load) in applications.iter_mut().zip(loads) {
        load.verify()?;
        application.verify_backup(bucket)?;
    }
    log_step("no write is lost, and the backups are restored");
    Ok(())
}

/// Returns what the new operator must not change below the floor: the members' pods and template, the agent's pod, and the token.
fn running_state(namespace: &Namespace) -> Result<Vec<String>> {
    let mut state = pod_restarts(namespace)?.to_vec();
    state.push(namespace.field("statefulset/store-s0", ".spec.template")?);
    state.push(namespace.field_of_pods(AGENT, ".metadata.uid")?);
    state.push(Credentials::of(namespace, "acme")?.token);
    Ok(state)
}

/// Sets the new image and edits the Tenant. Checks that the conditions and an event report the wait, and name the release's ways.
fn assert_edits_wait(application: &Application<'_>, release: &str) -> Result<()> {
    let namespace = application.namespace;
    set_tag(namespace, "dev")?;
    namespace.patch("tenant/acme", r#"{"spec":{"quota":{"keys":900000}}}"#)?;

    // The condition has the new generation only after a whole reconcile.
    namespace.await_condition(CLUSTER, "Degraded", "True")?;
    let message = namespace.await_reason(CLUSTER, "Degraded", "StopRequired", TIMEOUT)?.message;
    let offers_rolling = message.contains(&format!("install the operator {}", previous_release()));
    assert_eq!(offers_rolling, release != FIRST_RELEASE, "{message}");
    assert!(message.contains("set spec.maintenance.hibernated to true"), "{message}");
    wait::until_true("an event lists the upgrade steps", TIMEOUT, || {
        let events = namespace.kubectl(&["get", "events", "--field-selector=reason=StopRequired"])?;
        Ok(events.contains("spec.maintenance.hibernated"))
    })?;
    namespace.await_condition(CLUSTER, "Available", "True")?;

    namespace.await_reason("tenant/acme", "Ready", "StopRequired", TIMEOUT)?;
    if application.first_point.is_some() {
        namespace.await_reason("kvbackup/store", "Ready", "StopRequired", TIMEOUT)?;
    }
    Ok(())
}
