use std::sync::Arc;

use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use kvfleet_api::backup::FailureReason;
use kvfleet_crds::names::ClusterNames;
use serde_json::{Value, json};

use super::{
    fixtures::{BUCKET, backup, cluster, workload},
    job::{self, JobOptions},
    network_policy,
    outcome::outcome,
    pod, resources,
    workload::{Component, Workload},
};
use crate::cluster::fixtures::config;

fn template(spec: &str, flags: &[&str]) -> Result<Value, String> {
    let backup = backup(spec);
    let cluster = cluster("");
    let config = config();
    let flags = flags.iter().map(ToString::to_string).collect();
    let built = pod::template(&workload(Component::Restore, &backup, &cluster, &config), flags);
    built.map(|built| json!(built)).map_err(|error| error.to_string())
}

#[test]
fn full_spec_builds_expected_job_and_policy() {
    let backup = backup(
        "repository: {s3: {bucket: backups, path: /a/b/, endpoint: 'https://s3.example.org', region: eu, addressing: VirtualHosted, \
         caBundle: {configMap: cas, key: s3.pem}, credentialsSecret: s3}}, encryption: {recipients: [age1x], identitySecret: key}, \
         pod: {image: 'example.org/own:1', serviceAccountName: backup, resources: {limits: {memory: 1Gi}}, nodeSelector: {pool: a}, \
         tolerations: [{operator: Exists}], labels: {team: b}, annotations: {note: n}, egress: [{ports: [{port: 443}]}]}",
    );
    let cluster = cluster("shards: 2, inheritedMetadata: {labels: {team: a}}, image: {pullSecrets: [{name: pull}]}");
    let config = config();
    let workload = workload(Component::Restore, &backup, &cluster, &config);
    let template = pod::template(&workload, vec!["--tenant=acme".to_owned()]).unwrap();
    let options = JobOptions {
        backoff_limit: 3,
        deadline_seconds: None,
        node: Some("worker-1".to_owned()),
    };
    let objects = (
        job::build(&workload, "job".to_owned(), template, options),
        network_policy::build(&workload),
    );
    insta::assert_snapshot!(serde_yaml::to_string(&objects).unwrap());
}

#[test]
fn pods_match_no_selector_of_the_members() {
    let labels = &template(&format!("{BUCKET}, pod: {{labels: {{app.kubernetes.io/name: kvnode}}}}"), &[]).unwrap()["metadata"]["labels"];
    let selector = ClusterNames::new("prod").selector();
    assert!(selector.iter().any(|(key, value)| labels[key] != *value));
}

#[test]
fn pod_gets_no_api_token_and_only_fixed_keys_of_secrets() {
    let spec = "repository: {s3: {bucket: b, workloadIdentity: true}}, pod: {serviceAccountName: admin}, \
                encryption: {recipients: [age1x], identitySecret: prod-ca}";
    let pod = &template(spec, &["--tenant=$(AWS_SECRET_ACCESS_KEY)"]).unwrap()["spec"];
    assert_eq!(pod["automountServiceAccountToken"], false);
    assert_eq!(pod["volumes"][0]["secret"]["secretName"], "prod-ca");
    assert_eq!(
        pod["volumes"][0]["secret"]["items"],
        json!([{ "key": "identity", "path": "identity" }])
    );
    let args = pod["containers"][0]["args"].as_array().unwrap();
    assert_eq!(args.last().unwrap(), "--tenant=$$(AWS_SECRET_ACCESS_KEY)");
}

#[test]
fn foreign_image_gets_no_volume() {
    let with_image = |image| {
        template(
            &format!("repository: {{volume: {{claimName: c, path: a/}}}}, pod: {{image: '{image}'}}"),
            &[],
        )
    };
    assert!(
        with_image("example.org/shell:1")
            .unwrap_err()
            .starts_with("pod.image: repository.volume needs")
    );
    let own = with_image("example.org/kvbackup:2").unwrap();
    assert_eq!(own["spec"]["containers"][0]["volumeMounts"][0]["subPath"], "a");
}

#[test]
fn egress_is_open_only_while_unset() {
    let egress = |cluster_spec, pod| {
        let backup = backup(&format!("{BUCKET}, pod: {pod}"));
        let cluster = cluster(cluster_spec);
        let config = config();
        let policy = network_policy::build(&workload(Component::Backup, &backup, &cluster, &config));
        policy.map(|policy| json!(policy)["spec"]["egress"].as_array().unwrap().contains(&json!({})))
    };
    assert_eq!(egress("", "{}"), Some(true));
    assert_eq!(egress("", "{egress: []}"), Some(false));
    assert_eq!(egress("networkPolicy: {enabled: false}", "{}"), None);
    assert_eq!(egress("networkPolicy: {enabled: false}", "{egress: []}"), Some(false));
}

#[test]
fn outcome_is_read_from_the_termination_message() {
    let ended = |condition: &str, state: Value| {
        let status = json!({ "conditions": [{ "type": condition, "status": "True" }] });
        let job: Job = serde_json::from_value(json!({ "metadata": { "uid": "j" }, "status": status })).unwrap();
        let pod: Pod = serde_json::from_value(json!({
            "metadata": { "ownerReferences": [{ "uid": "j", "controller": true }] },
            "status": { "containerStatuses": [{ "name": "kvbackup", "state": state }] },
        }))
        .unwrap();
        outcome(&job, &[Arc::new(pod)])
    };
    let exit = |code: i32, message: &str| json!({ "terminated": { "exitCode": code, "message": message } });
    let passed = ended("Complete", exit(0, r#"{"finished":true,"records":7}"#)).unwrap();
    assert_eq!((passed.report.unwrap().records, passed.failure), (7, None));
    assert_eq!(ended("Suspended", exit(0, "")), None);
    assert_eq!(ended("Complete", json!({ "running": {} })), None, "the pod cache lags");
    for (code, message, reason) in [
        (3, r#"{"failures":[{"reason":"WrongKey","message":"m"}]}"#, FailureReason::WrongKey),
        (2, "error: unexpected argument", FailureReason::InvalidArgument),
        (1, r#"{"level":"ERROR"}"#, FailureReason::Internal),
    ] {
        assert_eq!(ended("Failed", exit(code, message)).unwrap().failure.unwrap().reason, reason);
    }
}

#[test]
fn job_follows_the_live_agent_until_its_pod_starts() {
    let backup = backup("repository: {volume: {claimName: c}}");
    let cluster = cluster("");
    let config = config();
    let agent = |node: &str, phase: &str, deleted: Option<&str>| -> Arc<Pod> {
        let metadata = json!({ "labels": Component::Backup.selector("prod", "daily"), "deletionTimestamp": deleted });
        let volume = json!({ "name": "repository", "persistentVolumeClaim": { "claimName": "c" } });
        let spec = json!({ "nodeName": node, "containers": [], "volumes": [volume] });
        Arc::new(serde_json::from_value(json!({ "metadata": metadata, "spec": spec, "status": { "phase": phase } })).unwrap())
    };
    let pending = agent("c", "Pending", None);
    let running = agent("c", "Running", None);
    let pods = [
        agent("a", "Failed", None),
        agent("b", "Running", Some("2026-01-01T00:00:00Z")),
        running.clone(),
    ];
    let node = job::agent_node(&pods, &backup.spec.repository);
    assert_eq!(node.as_deref(), Some("c"));
    let workload = workload(Component::Restore, &backup, &cluster, &config);
    let options = JobOptions {
        node,
        ..JobOptions::default()
    };
    let mut job = job::build(&workload, "job".to_owned(), pod::template(&workload, Vec::new()).unwrap(), options);
    // As in the cache.
    job.spec = None;
    let is_misplaced = |pod: &Pod| [Some("c"), Some("d"), None].map(|node| job::is_misplaced(&job, Some(pod), node));
    assert_eq!((is_misplaced(&pending), is_misplaced(&running)), ([false, true, true], [false; 3]));
}

#[test]
fn each_store_gets_its_flags_credentials_and_proxy() {
    for (repository, expected) in [
        (
            "azure: {account: acme, container: c, path: /p/, workloadIdentity: true}, proxy: {urlSecret: proxy}",
            &[
                "--repository=az://c/p",
                "--azure-account=acme",
                "workload-identity",
                "azure.workload.identity/use",
                r#""key":"HTTPS_PROXY""#,
            ][..],
        ),
        (
            "azure: {account: acme, container: c, credentialsSecret: s}",
            &["AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_TOKEN"],
        ),
        (
            "gcs: {bucket: b, credentialsSecret: s}",
            &["--repository=gs://b", "GOOGLE_SERVICE_ACCOUNT_KEY"],
        ),
        (
            "s3: {bucket: b, serverSideEncryption: {algorithm: 'aws:kms', kmsKeyId: k}}, proxy: {url: 'http://p:3128', noProxy: $(KEY)}",
            &[
                "--s3-encryption=aws:kms",
                "--s3-kms-key-id=k",
                r#""name":"HTTPS_PROXY","value":"http://p:3128""#,
                "internal,$$(KEY)",
            ],
        ),
    ] {
        let pod = template(&format!("repository: {{{repository}}}"), &[]).unwrap().to_string();
        assert!(expected.iter().all(|text| pod.contains(text)), "{expected:?}: {pod}");
    }
}

const PLATFORM: &str = "priorityClassName: high, runtimeClassName: sandbox, schedulerName: packer, serviceAccountName: store, \
    nodeSelector: {pool: db}, tolerations: [{key: db, operator: Exists}], podLabels: {team: a, app.kubernetes.io/name: kvnode}, \
    podSecurityContext: {seLinuxOptions: {level: 's0:c1,c2'}}, \
    podAnnotations: {owner: a, prometheus.io/scrape: 'true', container.apparmor.security.beta.kubernetes.io/kvnode: runtime/default}, \
    affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {}}]}, podAntiAffinity: {}}";

fn on_platform(component: Component, spec: &str) -> Value {
    json!(pod::template(&workload(component, &backup(spec), &cluster(PLATFORM), &config()), Vec::new()).unwrap())
}

#[test]
fn every_pod_inherits_the_platform_settings_of_the_members() {
    let members = json!(cluster(PLATFORM).spec);
    for component in [Component::Backup, Component::Restore, Component::Drill, Component::Move] {
        let pod = on_platform(component, BUCKET);
        for field in [
            "priorityClassName",
            "runtimeClassName",
            "schedulerName",
            "serviceAccountName",
            "tolerations",
        ] {
            assert_eq!(pod["spec"][field], members[field], "{field}");
        }
        assert_eq!(pod["spec"]["securityContext"]["seLinuxOptions"]["level"], "s0:c1,c2");
        assert_eq!(pod["spec"]["nodeSelector"]["pool"], "db");
        assert_eq!(
            pod["spec"]["affinity"],
            json!({ "nodeAffinity": members["affinity"]["nodeAffinity"] })
        );
        let labels = &pod["metadata"]["labels"];
        let annotations = pod["metadata"]["annotations"].as_object().unwrap();
        assert!(labels["team"] == "a" && labels["app.kubernetes.io/name"] == "kvbackup", "{labels}");
        let inherited: Vec<_> = annotations.keys().filter(|key| !key.starts_with("kvfleet.dev/")).collect();
        assert_eq!(inherited, ["container.apparmor.security.beta.kubernetes.io/kvbackup", "owner"]);
    }
}

#[test]
fn own_settings_and_the_repository_override_inherited_ones() {
    let own =
        "pod: {nodeSelector: {disk: big}, tolerations: [{key: b}], labels: {team: b}, annotations: {owner: b}, serviceAccountName: b}";
    let pod = on_platform(Component::Backup, &format!("{BUCKET}, {own}"));
    for path in [
        "/metadata/labels/team",
        "/metadata/annotations/owner",
        "/spec/serviceAccountName",
        "/spec/tolerations/1/key",
    ] {
        assert_eq!(pod.pointer(path).unwrap(), "b", "{path}");
    }
    assert_eq!(pod["spec"]["nodeSelector"]["disk"], "big");
    for pod in [pod, on_platform(Component::Backup, "repository: {volume: {claimName: c}}")] {
        assert!(
            pod["spec"]["affinity"].is_null() && pod["spec"]["nodeSelector"]["pool"].is_null(),
            "{pod}"
        );
    }
    let with_identity = on_platform(Component::Backup, "repository: {s3: {bucket: b, workloadIdentity: true}}");
    assert!(with_identity["spec"]["serviceAccountName"].is_null());
}

#[test]
fn resources_fit_a_limit_range_that_the_members_fit() {
    use Component::{Backup, Drill, Move};
    for (component, member, range, own, expected) in [
        (Backup, "0", "", "", "64Mi of none"),
        (Backup, "16Gi", "", "", "64Mi of 1024Mi"),
        (Backup, "64Mi", "", "", "64Mi of 512Mi"),
        (Backup, "16Gi", "", "requests: {memory: 1Gi}", "1Gi of none"),
        (Backup, "16Gi", "type: Container, default: {memory: 256Mi}", "", "64Mi of 256Mi"),
        (
            Backup,
            "16Gi",
            "type: Container, maxLimitRequestRatio: {memory: '2'}",
            "",
            "512Mi of 1024Mi",
        ),
        (Move, "16Gi", "type: Container, min: {memory: 2Gi}", "", "2048Mi of 2048Mi"),
        (Backup, "256Mi", "type: Pod, max: {memory: 300Mi}", "", "64Mi of 256Mi"),
        (
            Drill,
            "256Mi",
            "type: Pod, max: {memory: 300Mi}",
            "",
            "64Mi of 128Mi, 128Mi of 128Mi",
        ),
        (Drill, "256Mi", "type: Pod, max: {memory: 8Gi}", "", "64Mi of 512Mi, 256Mi of 256Mi"),
    ] {
        let backup = backup(&format!("{BUCKET}, pod: {{resources: {{{own}}}}}"));
        let cluster = cluster(&format!("resources: {{limits: {{memory: '{member}'}}}}"));
        let config = config();
        let workload = Workload {
            limit_ranges: &[serde_yaml::from_str(&format!("{{{range}}}")).unwrap()],
            ..workload(component, &backup, &cluster, &config)
        };
        let scratch = (component == Drill).then(|| resources::of_scratch_member(&workload));
        let containers = [resources::of_kvbackup(&workload)].into_iter().chain(scratch);
        let memory = containers.map(|own| {
            format!(
                "{} of {}",
                own.requests["memory"].0,
                own.limits.get("memory").map_or("none", |limit| &limit.0)
            )
        });
        assert_eq!(memory.collect::<Vec<_>>().join(", "), expected, "{member} in {range}");
    }
}

#[test]
fn sidecar_neither_delays_nor_changes_the_outcome() {
    let state = |exit: Option<i32>| exit.map_or(json!({ "running": {} }), |code| json!({ "terminated": { "exitCode": code } }));
    for (condition, sidecar, kvbackup, deleted, has_passed) in [
        ("", None, Some(0), None, Some(true)),
        ("", None, Some(1), None, Some(false)),
        ("", Some(0), None, None, None),
        ("Failed", Some(1), Some(0), None, Some(true)),
        // The Job may retry a pod that has ended or is evicted.
        ("", Some(0), Some(1), None, None),
        ("", None, Some(1), Some("2026-01-01T00:00:00Z"), None),
    ] {
        let job = json!({ "metadata": { "uid": "j" }, "status": { "conditions": [{ "type": condition, "status": "True" }] } });
        let pod = json!({
            "metadata": { "ownerReferences": [{ "uid": "j", "controller": true }], "deletionTimestamp": deleted },
            "status": { "containerStatuses": [{ "name": "a", "state": state(sidecar) }, { "name": "kvbackup", "state": state(kvbackup) }] },
        });
        let found = outcome(
            &serde_json::from_value(job).unwrap(),
            &[Arc::new(serde_json::from_value(pod.clone()).unwrap())],
        );
        assert_eq!(found.map(|found| found.failure.is_none()), has_passed, "{pod}");
    }
}

#[test]
fn memory_limit_of_a_restore_covers_a_load_on_every_shard() {
    for (shards, member, range, expected) in [
        (1, "512Mi", "", "512Mi"),
        (16, "512Mi", "", "992Mi"),
        (16, "16Gi", "", "1024Mi"),
        (3, "512Mi", "type: Container, default: {memory: 256Mi}", "320Mi"),
        (16, "512Mi", "type: Container, max: {memory: 600Mi}", "600Mi"),
    ] {
        let backup = backup(BUCKET);
        let config = config();
        let cluster = cluster(&format!("shards: {shards}, resources: {{limits: {{memory: {member}}}}}"));
        let workload = Workload {
            limit_ranges: &[serde_yaml::from_str(&format!("{{{range}}}")).unwrap()],
            ..workload(Component::Restore, &backup, &cluster, &config)
        };
        assert_eq!(resources::of_kvbackup(&workload).limits["memory"].0, expected);
    }
}
