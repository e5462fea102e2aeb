//! Platform integration: validation, assigned user ids, inherited metadata, spread, and Helm's `--wait`, which uses kstatus as Flux does.

use std::{thread, time::Duration};

use anyhow::Result;
use kvfleet_e2e::{
    chart::install_manifest,
    kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    probe::Probe,
    wait,
};
use serde_json::json;

const CLUSTER: &str = "kvcluster/fit";

#[test]
fn member_uses_assigned_uid_and_inherits_labels_without_a_restart() -> Result<()> {
    let namespace = Namespace::new("fit")?;
    let fields = "  podSecurityContext: {runAsUser: 1000680000, fsGroup: 1000680000}\n  service: {ipFamilyPolicy: PreferDualStack}\n  \
                  inheritedMetadata: {labels: {team: a, cost: one}}";
    namespace.apply(&manifest::cluster_with("fit", 1, fields))?;
    namespace.ready(CLUSTER)?;
    assert_eq!(namespace.pod_field("fit-s0-0", ".spec.securityContext.runAsUser")?, "1000680000");
    assert_eq!(namespace.pod_field("fit-s0-0", ".status.qosClass")?, "Burstable");
    let kinds = "pods,pvc,secrets,statefulsets,services,configmaps,serviceaccounts,pdb,networkpolicies";
    let labelled = |selector| namespace.kubectl(&["get", kinds, "-l", selector, "-o", "name"]);
    let all = labelled("app.kubernetes.io/instance=fit")?;
    assert_eq!(labelled("team=a,cost=one")?, all);

    let pod = namespace.pod_field("fit-s0-0", ".metadata.uid")?;
    namespace.patch(CLUSTER, r#"{"spec":{"inheritedMetadata":{"labels":{"team":"b","cost":null}}}}"#)?;
    namespace.ready(CLUSTER)?;
    assert_eq!(labelled("team=b,!cost")?, all);
    assert_eq!(namespace.field("statefulset/fit-s0", ".spec.template.metadata.labels.team")?, "b");
    assert_eq!(namespace.pod_field("fit-s0-0", ".metadata.uid")?, pod);

    // With a user-supplied ServiceAccount, the operator deletes its own once no pod uses it.
    namespace.patch(CLUSTER, r#"{"spec":{"serviceAccountName":"default"}}"#)?;
    namespace.ready(CLUSTER)?;
    assert_eq!(namespace.pod_field("fit-s0-0", ".spec.serviceAccountName")?, "default");
    assert!(!labelled("team=b")?.contains("serviceaccount/"));
    Ok(())
}

#[test]
fn required_spread_never_puts_two_members_on_a_node() -> Result<()> {
    let namespace = Namespace::new("spread")?;
    // The last node is a worker, if the cluster has any.
    let node = kubectl::run(&["get", "nodes", "-o", "jsonpath={.items[-1:].metadata.name}"])?;
    let fields = format!("  spread: Required\n  nodeSelector: {{kubernetes.io/hostname: {node}}}");
    namespace.apply(&manifest::cluster_with("fit", 3, &fields))?;
    wait::until_true(
        "one member is scheduled, and status explains why the others are not",
        TIMEOUT,
        || {
            let message = namespace.field(CLUSTER, ".status.conditions[?(@.type==\"Degraded\")].message")?;
            Ok(message.contains("anti-affinity")
                && namespace.field_of_pods("app.kubernetes.io/name=kvnode", ".spec.nodeName")?.trim() == node)
        },
    )?;
    Ok(())
}

#[test]
fn helm_wait_succeeds_when_ready_and_fails_when_stalled() -> Result<()> {
    let namespace = Namespace::new("gitops")?;
    let store = manifest::store("gitops", 1, "");
    install_manifest(&namespace, &store, &["--wait", "--timeout=120s"])?;
    for object in ["kvcluster/gitops", "tenant/acme"] {
        assert!(namespace.condition(object, "Ready", "True")?, "Helm did not wait for {object}");
    }
    let row = namespace.kubectl(&["get", "kvcluster", "gitops", "--no-headers"])?;
    assert!(row.contains(" 1/1 ") && row.contains(" Ready "), "{row}");

    let duplicate = manifest::tenant("rival", "gitops", "  tenantName: acme");
    let upgraded = install_manifest(&namespace, &format!("{store}---\n{duplicate}"), &["--wait", "--timeout=15s"]);
    let error = upgraded.unwrap_err().to_string();
    assert!(error.contains("rival") && error.contains("Failed"), "{error}");
    Ok(())
}

/// The edit requires a node with a certain pod, and that pod appears after three minutes, as the node of an autoscaler would.
fn upgrade_with_late_node(replicas: u32) -> Result<()> {
    let namespace = Namespace::new("late")?;
    let upgrade = |fields: &str| {
        let store = [
            manifest::cluster_with("late", replicas, fields),
            manifest::tenant("acme", "late", ""),
        ];
        install_manifest(&namespace, &store.join("---\n"), &["--wait", "--timeout=8m"])
    };
    upgrade("")?;
    Probe::start(&namespace)?;
    let term = json!({ "topologyKey": "kubernetes.io/os", "labelSelector": { "matchLabels": { "arrived": "yes" } } });
    let affinity = json!({ "podAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [term] } });
    thread::scope(|scope| {
        let helm = scope.spawn(|| upgrade(&format!("  affinity: {affinity}")));
        namespace.await_reason("kvcluster/late", "Reconciling", "PodBlocked", TIMEOUT)?;
        thread::sleep(Duration::from_secs(180));
        namespace.kubectl(&["label", "pods", "--selector=app.kubernetes.io/name!=kvnode", "arrived=yes"])?;
        helm.join().unwrap()
    })?;
    let affinities = namespace.field_of_pods("app.kubernetes.io/name=kvnode", ".spec.affinity.podAffinity")?;
    assert_eq!(affinities.matches("arrived").count(), replicas as usize, "{affinities}");
    Ok(())
}

#[test]
fn helm_waits_for_the_late_node_of_an_only_member() -> Result<()> {
    upgrade_with_late_node(1)
}

#[test]
fn helm_waits_for_the_late_node_of_one_of_three_members() -> Result<()> {
    upgrade_with_late_node(3)
}

#[test]
fn only_member_that_is_down_can_be_evicted() -> Result<()> {
    let namespace = Namespace::new("evict")?;
    let without_kvnode = "  image: {repository: localhost/kvfleet-backup, tag: dev}";
    namespace.apply(&manifest::cluster_with("fit", 1, without_kvnode))?;
    wait::until_true("the member has crashed", TIMEOUT, || {
        let restarts = namespace
            .pod_field("fit-s0-0", ".status.containerStatuses[0].restartCount")
            .unwrap_or_default();
        Ok(restarts.parse().is_ok_and(|count: u32| count > 1))
    })?;
    // A pending pod can always be evicted.
    namespace.await_field("pod/fit-s0-0", ".status.phase", "Running")?;
    let path = format!("/api/v1/namespaces/{}/pods/fit-s0-0/eviction", namespace.name);
    let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": "fit-s0-0" } });
    // The API server also refuses an eviction if the pod's status changes meanwhile. A drain repeats it too.
    wait::until_true("the eviction is accepted", TIMEOUT, || {
        kubectl::run_with_input(&["create", "--raw", &path, "-f", "-"], &eviction.to_string()).map(|_| true)
    })
    .map(drop)
}

#[test]
fn fixed_node_ports_serve_and_can_be_removed() -> Result<()> {
    let namespace = Namespace::new("ports")?;
    // Kubernetes keeps the lowest ports of the range for fixed assignments.
    let fields = "  redis: {enabled: true}\n  service: {type: NodePort, nodePorts: {data: 30011, redis: 30012}}";
    namespace.apply(&manifest::cluster_with("fit", 1, fields))?;
    namespace.ready(CLUSTER)?;
    assert_eq!(namespace.field("service/fit", ".spec.ports[*].nodePort")?, "30011 30012");
    let probe = Probe::start(&namespace)?;
    let node = namespace.pod_field("fit-s0-0", ".status.hostIP")?;
    wait::until_true("the node port serves", TIMEOUT, || {
        let response = probe.http("GET", &format!("http://{node}:30011/v1/tenants/acme/keys/a"), &[]);
        Ok(response.is_ok_and(|response| response.code().is_some()))
    })?;
    namespace.patch(CLUSTER, r#"{"spec":{"service":{"nodePorts":{"data":80}}}}"#)?;
    let refusal = namespace.await_reason(CLUSTER, "Degraded", "InvalidSpec", TIMEOUT)?;
    assert!(refusal.message.contains("service.nodePorts: 80"), "{refusal:?}");
    namespace.patch(CLUSTER, r#"{"spec":{"service":{"type":"ClusterIP","nodePorts":null}}}"#)?;
    namespace.ready(CLUSTER)?;
    assert_eq!(namespace.field("service/fit", ".spec.ports[*].nodePort")?, "");
    Ok(())
}

/// The CRDs that the chart installs validate manifests. `operator/tests/integration/invalid_manifests.rs` tests each rule.
#[test]
fn invalid_manifests_are_rejected() -> Result<()> {
    let error = Namespace::new("invalid")?.apply(&manifest::cluster("even", 2)).unwrap_err();
    assert!(error.to_string().contains("replicas must be 1, 3, 5 or 7"), "{error}");
    Ok(())
}
