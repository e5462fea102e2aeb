//! Tests of the spec fields that adapt a cluster to its platform.

use serde_json::{Value, json};

use super::build;
use crate::{
    cluster::{
        fixtures::{config, observed, pod},
        validate::validate,
    },
    config::Config,
};

const POD: &str = "/stateful_set/spec/template/spec";

fn built_with(config: &Config, fields: &str, pointer: &str) -> Value {
    let validated = validate(&observed(&format!("{{storage: {{size: 1Gi}}, {fields}}}")), config).unwrap();
    json!(build(&validated)).pointer(pointer).cloned().unwrap_or_default()
}

fn built(fields: &str, pointer: &str) -> Value {
    built_with(&config(), fields, pointer)
}

fn pod_field(fields: &str, pointer: &str) -> Value {
    built(fields, &format!("{POD}{pointer}"))
}

fn private_registry() -> Config {
    Config {
        node_image_pull_policy: "Never".to_owned(),
        node_image_pull_secrets: vec!["all".to_owned(), "both".to_owned()],
        node_image_architectures: vec!["amd64".to_owned()],
        ..config()
    }
}

/// Running pods carry this exact hash. A different one would restart them all on an operator upgrade.
#[test]
fn new_defaults_restart_no_pod() {
    let released = "f1a40cbee6dc7d27";
    for same in [
        "",
        "terminationGracePeriodSeconds: 75",
        "initialRestore: first",
        "spread: Preferred, terminationGracePeriodSeconds: 45, containerSecurityContext: {}",
        "inheritedMetadata: {labels: {a: b}, annotations: {c: d}}, networkPolicy: {enabled: false}, monitoring: {podMonitor: true}",
    ] {
        assert_eq!(built_with(&private_registry(), same, "/spec_hash"), released, "{same}");
    }
    for other in [
        "spread: Required",
        "terminationGracePeriodSeconds: 30",
        "podSecurityContext: {}",
        "containerSecurityContext: {runAsUser: 7}",
        "image: {digest: 'sha256:ab'}",
    ] {
        assert_ne!(built(other, "/spec_hash"), released, "{other}");
    }
}

#[test]
fn empty_security_context_sets_no_ids() {
    assert_eq!(
        pod_field("podSecurityContext: {}", "/securityContext"),
        json!({"runAsNonRoot": true, "fsGroupChangePolicy": "OnRootMismatch", "seccompProfile": {"type": "RuntimeDefault"}})
    );
    assert_eq!(
        pod_field("containerSecurityContext: {runAsUser: 7}", "/containers/0/securityContext"),
        json!({"runAsUser": 7, "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}})
    );
}

#[test]
fn default_request_is_omitted_if_limit_is_set() {
    let requests = |fields| pod_field(fields, "/containers/0/resources/requests");
    assert_eq!(requests("resources: {limits: {cpu: 10m}}"), json!({"memory": "512Mi"}));
    assert_eq!(
        requests("resources: {requests: {memory: 1Gi}}"),
        json!({"cpu": "100m", "memory": "1Gi"})
    );
}

#[test]
fn spread_and_architecture_add_to_the_affinity_of_the_spec() {
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let term = "{matchExpressions: [{key: a, operator: Exists}]}";
    let fields = format!(
        "spread: Required, affinity: {{podAntiAffinity: {{{required}: [{{topologyKey: rack}}]}}, \
         nodeAffinity: {{{required}: {{nodeSelectorTerms: [{term}, {term}]}}}}}}"
    );
    let affinity = |fields: &str, pointer: &str| built_with(&private_registry(), fields, &format!("{POD}/affinity/{pointer}"));
    for (index, key) in ["rack", "kubernetes.io/hostname"].into_iter().enumerate() {
        assert_eq!(affinity(&fields, &format!("podAntiAffinity/{required}/{index}/topologyKey")), key);
        let added = format!("nodeAffinity/{required}/nodeSelectorTerms/{index}/matchExpressions/1/values");
        assert_eq!(affinity(&fields, &added), json!(["amd64"]));
    }
    assert_eq!(affinity("image: {repository: mine/kvnode}", "nodeAffinity"), Value::Null);
}

#[test]
fn pull_secrets_are_merged_with_operator_defaults() {
    let pod = built_with(&private_registry(), "image: {pullSecrets: [{name: both}]}", POD);
    assert_eq!(pod["imagePullSecrets"], json!([{"name": "both"}, {"name": "all"}]));
    assert_eq!(pod["containers"][0]["imagePullPolicy"], "Never");
}

#[test]
fn digest_is_used_and_kept_like_a_tag() {
    for (image, expected) in [
        ("{digest: 'sha256:ab'}", "example.org/kvnode@sha256:ab"),
        ("{tag: '2', digest: 'sha256:ab'}", "example.org/kvnode:2@sha256:ab"),
        ("{repository: 'mine:5000/kvnode'}", "mine:5000/kvnode@sha256:01"),
    ] {
        let mut running = observed(&format!("{{storage: {{size: 1Gi}}, image: {image}}}"));
        for member in &mut running.members {
            member.pod_info.insert(pod("h")).image = Some("mine:5000/kvnode@sha256:01".to_owned());
        }
        assert_eq!(validate(&running, &config()).unwrap().image, expected);
    }
}

#[test]
fn data_port_is_open_only_to_allowed_clients() {
    let own = json!({"podSelector": {}});
    let office = json!([{"ipBlock": {"cidr": "10.0.0.0/8"}}]);
    let clients = |fields: &str| built(fields, "/network_policy/spec/ingress/0/from");
    assert_eq!(clients(""), json!([own]));
    assert_eq!(
        clients("tenancy: {allowedNamespaces: {from: All}}"),
        json!([own, {"namespaceSelector": {}}])
    );
    assert_eq!(
        clients("tenancy: {allowedNamespaces: {from: Selector, selector: {matchLabels: {a: b}}}}"),
        json!([own, {"namespaceSelector": {"matchLabels": {"a": "b"}}}])
    );
    assert_eq!(clients("service: {type: NodePort}"), Value::Null);
    assert_eq!(
        clients(&format!("service: {{type: NodePort}}, networkPolicy: {{dataFrom: {office}}}")),
        office
    );
    assert_eq!(
        built(
            &format!("networkPolicy: {{metricsFrom: {office}}}"),
            "/network_policy/spec/ingress/1/from"
        ),
        office
    );
}

#[test]
fn objects_are_built_with_inherited_metadata() {
    let fields = "inheritedMetadata: {labels: {a: all}, annotations: {n: all}}, podLabels: {a: own}, service: {labels: {a: own}, annotations: {x: y}}";
    for (object, label) in [
        ("stateful_set", "all"),
        ("config_map", "all"),
        ("client_service", "own"),
        ("stateful_set/spec/template", "own"),
    ] {
        assert_eq!(built(fields, &format!("/{object}/metadata/labels/a")), label, "{object}");
        assert_eq!(built(fields, &format!("/{object}/metadata/annotations/n")), "all", "{object}");
    }
    let immutable = "/stateful_set/spec/volumeClaimTemplates";
    assert_eq!(built(fields, immutable), built("", immutable));
}

#[test]
fn budget_never_holds_an_only_member_that_is_down() {
    let policy = "/disruption_budget/spec/unhealthyPodEvictionPolicy";
    let mut validated = validate(&observed("{storage: {size: 1Gi}}"), &config()).unwrap();
    for (members, expected) in [(1, "AlwaysAllow"), (2, "IfHealthyBudget"), (3, "IfHealthyBudget")] {
        validated.members = members;
        assert_eq!(json!(build(&validated)).pointer(policy), Some(&json!(expected)));
    }
}
