use kvfleet_crds::cluster::{Formation, ShardStatus};

use super::*;
use crate::cluster::{
    fixtures::{config, observed, pod},
    validate::{Validated, validate},
};

const SMALL: &str = "{storage: {size: 1Gi}}";

fn validated(spec: &str) -> Validated {
    validate(&observed(spec), &config()).unwrap()
}

fn hash(spec: &str) -> String {
    build(&validated(spec)).spec_hash
}

#[test]
fn minimal_spec_builds_expected_objects() {
    insta::assert_yaml_snapshot!(build(&validated(SMALL)));
}

#[test]
fn full_spec_builds_expected_objects() {
    let spec = "
  replicas: 5
  image: {repository: mine/kvnode, tag: '2', pullPolicy: Always, pullSecrets: [{name: registry}]}
  storage: {size: 10Gi, storageClassName: fast, retention: {whenDeleted: Delete}}
  resources: {requests: {cpu: 500m}, limits: {memory: 1Gi}}
  nodeSelector: {disk: nvme}
  tolerations: [{key: storage, operator: Exists}]
  priorityClassName: high
  podLabels: {team: storage}
  podAnnotations: {note: hello}
  serviceAccountName: own
  service: {type: LoadBalancer, annotations: {lb: internal}}
  replication: {heartbeatInterval: 100ms, electionTimeout: 1s, maxBatch: 64, compressAbove: 64Ki}
  logging: {level: debug, format: text}";
    insta::assert_yaml_snapshot!(build(&validated(spec)));
}

#[test]
fn tombstone_retention_is_passed_to_members() {
    let retention = |spec| validated(spec).settings.tombstone_retention_ms;
    assert_eq!(retention(SMALL), kvfleet_api::admin::Settings::default().tombstone_retention_ms);
    assert_eq!(
        retention("{storage: {size: 1Gi}, expiry: {tombstoneRetention: 48h}}"),
        48 * 3_600_000
    );
}

#[test]
fn only_pod_fields_change_the_spec_hash() {
    let base = hash(SMALL);
    for same in [
        "{storage: {size: 1Gi}, logging: {level: debug}}",
        "{storage: {size: 1Gi}, limits: {scanItems: 7}}",
        "{storage: {size: 1Gi}, expiry: {sweepInterval: 5s, idempotencyRetention: 1h}}",
        "{storage: {size: 1Gi}, service: {type: NodePort}}",
        "{storage: {size: 1Gi}, tenancy: {ceilings: {quota: {keys: 5}}}}",
        "{storage: {size: 1Gi}, monitoring: {podMonitor: true, tenantMetrics: 0}}",
        "{storage: {size: 1Gi}, maintenance: {switchover: {term: 7}}}",
        // Naming the default image is the same as leaving it unset.
        "{storage: {size: 1Gi}, image: {repository: example.org/kvnode, tag: 1.0.0}}",
    ] {
        assert_eq!(hash(same), base, "{same}");
    }
    for other in [
        "{storage: {size: 1Gi}, image: {tag: '2'}}",
        "{storage: {size: 1Gi}, podLabels: {a: b}}",
        "{storage: {size: 1Gi}, podAnnotations: {a: b}}",
        "{storage: {size: 1Gi}, logging: {format: text}}",
        "{storage: {size: 1Gi}, replication: {maxBatch: 5}}",
        "{storage: {size: 1Gi}, monitoring: {tenantMetrics: 5}}",
        "{storage: {size: 1Gi}, resources: {limits: {memory: 1Gi}}}",
    ] {
        assert_ne!(hash(other), base, "{other}");
    }
}

#[test]
fn tenant_metrics_are_passed_in_a_form_that_earlier_releases_ignore() {
    let built = build(&validated("{storage: {size: 1Gi}, monitoring: {tenantMetrics: 5}}"));
    assert_eq!(built.config_map, build(&validated(SMALL)).config_map);
    let mut pod = built.stateful_set.spec.unwrap().template.spec.unwrap();
    let variable = pod.containers.remove(0).env.unwrap().pop().unwrap();
    assert_eq!(
        (variable.name.as_str(), variable.value.as_deref()),
        ("KVNODE_TENANT_METRICS", Some("5"))
    );
}

#[test]
fn disabled_redis_changes_no_object() {
    let built = |spec| serde_json::to_string(&build(&validated(spec))).unwrap();
    assert_eq!(
        built("{storage: {size: 1Gi}, redis: {scripts: false, pageAbove: 16Ki}}"),
        built(SMALL)
    );
}

#[test]
fn redis_is_passed_in_a_form_that_earlier_releases_ignore() {
    let plain = build(&validated(SMALL));
    let mut hashes = std::collections::BTreeSet::from([plain.spec_hash]);
    for scripts in [true, false] {
        let spec = format!("{{storage: {{size: 1Gi}}, redis: {{enabled: true, scripts: {scripts}}}}}");
        let built = build(&validated(&spec));
        assert!(hashes.insert(built.spec_hash));
        assert_eq!(built.config_map, plain.config_map);
        let container = built.stateful_set.spec.unwrap().template.spec.unwrap().containers.remove(0);
        let expected = serde_json::json!([
            {"name": "KVNODE_REDIS_LISTEN", "value": "[::]:6379"},
            {"name": "KVNODE_REDIS_SCRIPTS", "value": scripts.to_string()},
        ]);
        assert_eq!(serde_json::json!(container.env.unwrap()[2..]), expected);
    }
}

#[test]
fn page_threshold_changes_the_pods_only_if_it_is_set() {
    let unset = validated("{storage: {size: 1Gi}, redis: {enabled: true}}");
    let hashed_by_0_4 = serde_json::json!([unset.image, {"redis": {"enabled": true, "scripts": true}}]);
    let unset = build(&unset);
    assert_eq!(unset.spec_hash, crate::hash::short(hashed_by_0_4.to_string().as_bytes()));

    let set = build(&validated("{storage: {size: 1Gi}, redis: {enabled: true, pageAbove: 16384}}"));
    assert_ne!(set.spec_hash, unset.spec_hash);
    assert_eq!(set.config_map, unset.config_map, "0.4.0 exits on an unknown key");
    let container = set.stateful_set.spec.unwrap().template.spec.unwrap().containers.remove(0);
    let expected = serde_json::json!({"name": "KVNODE_REDIS_PAGE_ABOVE", "value": "16Ki"});
    assert_eq!(serde_json::json!(container.env.unwrap().last()), expected);
}

#[test]
fn redis_port_is_open_to_the_same_peers_as_the_data_port() {
    let policy = |spec| serde_json::to_string(&build(&validated(spec)).network_policy).unwrap();
    let [data, redis] = [8080, 6379].map(|port| format!(r#"{{"port":{port},"protocol":"TCP"}}"#));
    let expected = policy(SMALL).replace(&data, &format!("{data},{redis}"));
    assert_eq!(expected.matches(&redis).count(), 3, "from clients, from members and to members");
    assert_eq!(policy("{storage: {size: 1Gi}, redis: {enabled: true}}"), expected);
}

/// Returns the image that validation selects when the pods run `image` and the status records `recorded`.
fn image_for(spec: &str, recorded: Option<&str>, image: &str, ready: bool) -> String {
    let mut shard = observed(spec);
    shard.status.shards = vec![ShardStatus {
        image: recorded.map(str::to_owned),
        ..ShardStatus::new(0, Formation::Formed)
    }];
    for member in &mut shard.members {
        let mut pod = pod("h");
        pod.image = Some(image.to_owned());
        pod.ready = ready;
        member.pod_info = Some(pod);
    }
    validate(&shard, &config()).unwrap().image
}

#[test]
fn newer_operator_keeps_the_running_image() {
    let old = "example.org/kvnode:0.9.0";
    assert_eq!(image_for(SMALL, None, old, true), old);
    // An explicit tag takes precedence.
    assert_eq!(
        image_for("{storage: {size: 1Gi}, image: {tag: 1.0.0}}", Some(old), old, true),
        "example.org/kvnode:1.0.0"
    );
    // Deleting the StatefulSet and its pods manually does not cause an upgrade.
    assert_eq!(image_for(SMALL, Some(old), "", false), old);
    // The spec sets a repository but no tag.
    let mirrored = "{storage: {size: 1Gi}, image: {repository: mine/kvnode}}";
    assert_eq!(image_for(mirrored, None, "mine/kvnode:0.9.0", true), "mine/kvnode:0.9.0");
    assert_eq!(image_for(mirrored, None, old, true), "mine/kvnode:1.0.0");
}

/// The chart's tag was wrong at first, or a wrong tag has been removed from the spec.
#[test]
fn image_that_never_became_ready_is_not_kept() {
    assert_eq!(image_for(SMALL, None, "example.org/kvnode:nope", false), "example.org/kvnode:1.0.0");
    let old = "example.org/kvnode:0.9.0";
    assert_eq!(image_for(SMALL, Some(old), "example.org/kvnode:nope", false), old);
}

#[test]
fn memory_engine_has_no_claim_and_adds_to_the_memory_request() {
    let built = |resources: &str| {
        let spec = build(&validated(&format!(
            "{{storage: {{size: 2Gi, engine: memory}}, resources: {resources}}}"
        )));
        let set = spec.stateful_set.spec.unwrap();
        assert_eq!(
            (set.volume_claim_templates, set.persistent_volume_claim_retention_policy),
            (None, None)
        );
        set.template.spec.unwrap()
    };
    let pod = built("{}");
    let data = pod.volumes.unwrap().into_iter().find(|volume| volume.name == "data").unwrap();
    let memory = data.empty_dir.unwrap();
    assert_eq!(
        (memory.medium.as_deref(), memory.size_limit.unwrap().0.as_str()),
        (Some("Memory"), "2Gi")
    );
    let mounts = pod.containers[0].volume_mounts.as_ref().unwrap();
    assert!(
        mounts
            .iter()
            .any(|mount| mount.name == "data" && mount.mount_path == "/var/lib/kvnode")
    );

    // The request is the volume size plus 512Mi, unless the spec sets the pod's memory.
    let requested = |resources: &str| {
        let requirements = built(resources).containers.remove(0).resources.unwrap();
        requirements
            .requests
            .and_then(|mut requests| requests.remove("memory"))
            .map(|amount| amount.0)
    };
    let total = Some("2560Mi".to_owned());
    assert_eq!(requested("{}"), total);
    assert_eq!(requested("{requests: {cpu: 500m}}"), total);
    assert_eq!(requested("{requests: {memory: 4Gi}}").as_deref(), Some("4Gi"));
    assert_eq!(
        requested("{limits: {memory: 4Gi}}"),
        None,
        "Kubernetes defaults the request to the limit"
    );
}
