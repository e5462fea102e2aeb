//! The upgrade from 0.1.0, which stops all members: a three-member cluster hibernates, and a single member restarts.

use std::time::Instant;

use anyhow::{Result, ensure};
use kvfleet_e2e::{
    chart, manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{Credentials, Probe},
    wait,
};

use crate::steps::{CLUSTER, MEMBERS, all_run_image, await_image, change_operator, pod_restarts, set_tag};

pub const RELEASE: &str = "0.1.0";
const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/kvfleet");
/// Omits `rateLimit`, which the CRDs of 0.1.0 reject.
const TENANT: &str = "apiVersion: kvfleet.dev/v1alpha1\nkind: Tenant\nmetadata: {name: acme}\nspec: {clusterRef: {name: store}}\n";

/// A client that keeps its first token and remembers each acknowledged record.
struct Application<'a> {
    probe: Probe<'a>,
    credentials: Credentials,
    /// Key, value and ETag.
    records: Vec<(String, String, String)>,
}

impl<'a> Application<'a> {
    fn start(namespace: &'a Namespace) -> Result<Self> {
        namespace.ready("tenant/acme")?;
        Ok(Application {
            probe: Probe::start(namespace)?,
            credentials: Credentials::of(namespace, "acme")?,
            records: Vec::new(),
        })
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

    fn assert_all_readable(&self) -> Result<()> {
        for (key, value, etag) in &self.records {
            let (response, _) = wait::until(&format!("{key} is read"), TIMEOUT, || {
                Ok(Some(self.probe.key(&self.credentials, "GET", key, &[])?).filter(|response| response.status != 503))
            })?;
            assert_eq!(
                (response.status, &response.body, response.headers.get("etag")),
                (200, value, Some(etag)),
                "{key}"
            );
        }
        Ok(())
    }
}

pub fn upgrade_with_full_stop() -> Result<()> {
    let start = Instant::now();
    let log_step = |step: &str| println!("{:>4} s: {step}", start.elapsed().as_secs());
    let (three, single) = (Namespace::new("stop-all")?, Namespace::new("single")?);
    for (namespace, replicas) in [(&three, 3), (&single, 1)] {
        namespace.apply(&manifest::cluster("store", replicas))?;
        namespace.apply(TENANT)?;
    }
    await_image(&three, 3, RELEASE)?;
    await_image(&single, 1, RELEASE)?;
    let (mut three_app, mut single_app) = (Application::start(&three)?, Application::start(&single)?);
    three_app.write("released")?;
    single_app.write("released")?;
    let voters = three.voters("store")?;
    log_step("the release serves");

    change_operator(&[&three, &single], 1, || {
        let tags = "--set=image.tag=dev,node.image.tag=dev";
        chart::helm(&["upgrade", "kvfleet", CHART, "--reuse-values", "--force-conflicts", tags])?;
        chart::await_rollout()
    })?;
    log_step("the new operator applies edits, and has restarted no member");

    let before = pod_restarts(&three)?;
    three.patch(CLUSTER, r#"{"spec":{"podLabels":{"restarted":"yes"}}}"#)?;
    await_image(&three, 3, RELEASE)?;
    assert!(pod_restarts(&three)?[0].split(' ').all(|uid| !before[0].contains(uid)));
    three_app.write("managed")?;
    log_step("the members are restarted on their own image");

    assert_new_image_is_held_back(&three)?;
    three_app.write("held")?;
    log_step("the new image is held back");

    three.patch(CLUSTER, r#"{"spec":{"maintenance":{"hibernated":true}}}"#)?;
    set_tag(&single, "dev")?;
    three.await_reason(CLUSTER, "Progressing", "Hibernated", TIMEOUT)?;
    assert_eq!(three.field_of_pods(MEMBERS, ".metadata.name")?, "");
    three.patch(CLUSTER, r#"{"spec":{"maintenance":{"hibernated":false}}}"#)?;
    for (namespace, replicas, application) in [(&three, 3, &mut three_app), (&single, 1, &mut single_app)] {
        await_image(namespace, replicas, "dev")?;
        namespace.ready("tenant/acme")?;
        application.write("migrated")?;
        application.assert_all_readable()?;
        assert_eq!(Credentials::of(namespace, "acme")?.token, application.credentials.token);
    }
    assert_eq!(three.voters("store")?, voters);
    log_step("the members are migrated, and the first token reads every record");
    Ok(())
}

/// Checks that status and an event explain the upgrade steps, and that a deleted pod is recreated with the release's image.
fn assert_new_image_is_held_back(namespace: &Namespace) -> Result<()> {
    let before = pod_restarts(namespace)?;
    set_tag(namespace, "dev")?;
    namespace.await_reason(CLUSTER, "Ready", "StopRequired", TIMEOUT)?;
    wait::until_true("an event lists the upgrade steps", TIMEOUT, || {
        let events = namespace.kubectl(&["get", "events", "--field-selector=reason=StopRequired"])?;
        Ok(events.contains("spec.maintenance.hibernated"))
    })?;
    assert_eq!(pod_restarts(namespace)?, before);
    namespace.kubectl(&["delete", "pod", "store-s0-1"])?;
    namespace.await_field("pod/store-s0-1", ".status.containerStatuses[0].ready", "true")?;
    assert!(all_run_image(namespace, 3, RELEASE)?);
    Ok(())
}
