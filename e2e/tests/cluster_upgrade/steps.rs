//! Steps shared by both upgrade tests. Each namespace holds the KvCluster `store` and the Tenant `acme`.

use anyhow::Result;
use kvfleet_e2e::{
    chart,
    namespace::{Namespace, TIMEOUT},
    probe::Credentials,
    wait,
};
use serde_json::json;

pub const CLUSTER: &str = "kvcluster/store";
pub const MEMBERS: &str = "app.kubernetes.io/name=kvnode";

/// Installs the chart of a release, with the images that `dev/images/build release` has tagged with its version.
pub fn install(release: &str) -> Result<()> {
    let source = format!("{}/release-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    chart::script("dev/source-before", &[release, &source, "charts"])?;
    let (path, tags) = (
        format!("{source}/charts/kvfleet"),
        format!("--set-string=image.tag={release},node.image.tag={release}"),
    );
    let options = ["--install", "--create-namespace", "--reset-values", "--force-conflicts"];
    chart::helm(&[&["upgrade", "kvfleet", &path, &tags][..], &options].concat())?;
    std::fs::remove_dir_all(source)?;
    chart::await_rollout()
}

/// Returns the pod uids and the restart counts of all members.
pub fn pod_restarts(namespace: &Namespace) -> Result<[String; 2]> {
    let field = |field| namespace.field_of_pods(MEMBERS, field);
    Ok([field(".metadata.uid")?, field(".status.containerStatuses[0].restartCount")?])
}

/// Replaces the operator. Checks that the new one applies a KvCluster and a Tenant edit without restarting a member or changing a token.
pub fn change_operator(namespaces: &[&Namespace], round: u32, change: impl FnOnce() -> Result<()>) -> Result<()> {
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

pub fn set_tag(namespace: &Namespace, tag: &str) -> Result<()> {
    namespace.patch(CLUSTER, &json!({"spec": {"image": {"tag": tag}}}).to_string())
}

pub fn all_run_image(namespace: &Namespace, replicas: usize, tag: &str) -> Result<bool> {
    let images = vec![format!("localhost/kvfleet-node:{tag}"); replicas].join(" ");
    Ok(namespace.field_of_pods(MEMBERS, ".spec.containers[0].image")? == images)
}

/// Waits until all members run the image and the cluster is Ready.
pub fn await_image(namespace: &Namespace, replicas: usize, tag: &str) -> Result<()> {
    wait::until_true(&format!("{} runs {tag} and is Ready", namespace.name), TIMEOUT * 2, || {
        Ok(all_run_image(namespace, replicas, tag)? && namespace.condition(CLUSTER, "Ready", "True")?)
    })
    .map(drop)
}
