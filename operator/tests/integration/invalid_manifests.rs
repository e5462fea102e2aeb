//! Tests CRD validation: the API server rejects every case in `invalid_manifests/`, and accepts every example.
//!
//! A case starts with the lines `# case: NAME` and `# expect: TEXT`, where TEXT is a part of the error message. A case with several
//! documents tests an update: the API server must accept all but the last, in order.
//!
//! The tests use the API server of `KVFLEET_TEST_KUBECONFIG` without an operator, so every rejection comes from the schema.

use std::{fs, path::Path};

use anyhow::{Context, Result, bail, ensure};
use kube::{
    api::{GetParams, Patch, PatchParams, PostParams},
    core::{DynamicObject, Request},
};
use kvfleet_crds::KvCluster;
use kvfleet_units::{duration, quantity};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::env::TestEnv;

/// Returns the path and text of each manifest in a folder of the repository.
fn manifests(folder: &str) -> Result<Vec<(String, String)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "yaml") {
            found.push((path.display().to_string(), fs::read_to_string(&path)?));
        }
    }
    Ok(found)
}

fn documents(text: &str) -> Result<Vec<Value>> {
    serde_yaml::Deserializer::from_str(text)
        .map(|document| Ok(Value::deserialize(document)?))
        .collect()
}

/// Creates or replaces the object, with the strict field validation that `kubectl apply` uses.
async fn submit(TestEnv { client, namespace, .. }: &TestEnv, document: &Value) -> kube::Result<DynamicObject> {
    let text = |pointer: &str| document.pointer(pointer).and_then(Value::as_str).unwrap();
    let plural = format!("{}s", text("/kind").to_lowercase());
    let path = format!("/apis/{}/namespaces/{namespace}/{plural}", text("/apiVersion"));
    let body = serde_json::to_vec(document).unwrap();
    let mut request = Request::new(&path).create(&PostParams::default(), body).unwrap();
    *request.uri_mut() = format!("{path}?fieldValidation=Strict").parse().unwrap();
    match client.request(request).await {
        Err(kube::Error::Api(status)) if status.code == 409 => {
            let name = text("/metadata/name");
            let stored: DynamicObject = client
                .request(Request::new(&path).get(name, &GetParams::default()).unwrap())
                .await?;
            let mut changed = document.clone();
            *changed.pointer_mut("/metadata").unwrap() = json!({ "name": name, "resourceVersion": stored.metadata.resource_version });
            let body = serde_json::to_vec(&changed).unwrap();
            let mut request = Request::new(&path).replace(name, &PostParams::default(), body).unwrap();
            *request.uri_mut() = format!("{path}/{name}?fieldValidation=Strict").parse().unwrap();
            client.request(request).await
        }
        result => result,
    }
}

async fn assert_rejected(env: &TestEnv, text: &str) -> Result<()> {
    let expected = text
        .lines()
        .next()
        .and_then(|line| line.strip_prefix("# expect: "))
        .context("`# expect: TEXT` must follow the name")?;
    let mut documents = documents(text.trim_end().trim_end_matches("---"))?;
    let bad = documents.pop().context("no document")?;
    for good in documents {
        let result = submit(env, &good).await;
        result.context("a document before the last was rejected")?;
    }
    match submit(env, &bad).await {
        Ok(_) => bail!("accepted"),
        Err(kube::Error::Api(status)) => {
            ensure!(status.message.contains(expected), "expected `{expected}`, got `{}`", status.message);
            Ok(())
        }
        Err(other) => Err(other.into()),
    }
}

#[tokio::test]
async fn invalid_manifests_are_rejected_with_expected_message() -> Result<()> {
    let env = TestEnv::new("invalid-manifests").await?;
    let files = manifests("operator/tests/integration/invalid_manifests")?;
    let cases: Vec<&str> = files.iter().flat_map(|(_, text)| text.split("# case: ").skip(1)).collect();
    let count = cases.len();
    let mut failures = Vec::new();
    for case in cases {
        let (name, text) = case.split_once('\n').context("a case is empty")?;
        if let Err(failure) = assert_rejected(&env, text).await {
            failures.push(format!("{name}: {failure:#}"));
        }
    }
    ensure!(count >= 195, "only {count} cases were found");
    ensure!(failures.is_empty(), "{} of {count}:\n{}", failures.len(), failures.join("\n"));
    Ok(())
}

#[tokio::test]
async fn examples_are_accepted() -> Result<()> {
    let env = TestEnv::new("invalid-manifests").await?;
    let mut accepted = 0;
    for (path, text) in manifests("examples")? {
        for document in documents(&text)? {
            submit(&env, &document).await.context(path.clone())?;
            accepted += 1;
        }
    }
    for (path, text) in manifests("examples/cert-manager")? {
        let cluster = documents(&text)?.into_iter().find(|document| document["kind"] == "KvCluster");
        submit(&env, &cluster.context("there is no KvCluster")?).await.context(path)?;
    }
    ensure!(accepted >= 6, "only {accepted} documents were found");
    Ok(())
}

#[tokio::test]
async fn scale_subresource_is_validated() -> Result<()> {
    let env = TestEnv::new("invalid-manifests").await?;
    env.create_cluster(json!({})).await?;
    let clusters = env.api::<KvCluster>();
    assert_eq!(clusters.get_scale("prod").await?.spec.and_then(|spec| spec.replicas), Some(3));
    let scale_to = |replicas: i32| Patch::Merge(json!({ "spec": { "replicas": replicas } }));
    let scaled = clusters.patch_scale("prod", &PatchParams::default(), &scale_to(5)).await?;
    assert_eq!(scaled.spec.and_then(|spec| spec.replicas), Some(5));
    match clusters.patch_scale("prod", &PatchParams::default(), &scale_to(4)).await {
        Err(kube::Error::Api(status)) => {
            ensure!(status.message.contains("replicas must be 1, 3, 5 or 7"), "{}", status.message);
            Ok(())
        }
        other => bail!("expected a rejection, got {other:?}"),
    }
}

#[tokio::test]
async fn unusual_valid_values_are_accepted() -> Result<()> {
    let env = TestEnv::new("invalid-manifests").await?;
    let digest = format!("sha256:{}", "0".repeat(64));
    for mut spec in [
        json!({ "image": { "repository": "Registry.example.org:5000/a__b/kv-node.x" } }),
        json!({ "image": { "repository": "localhost:5000/kvnode", "tag": "20261225" } }),
        json!({ "image": { "repository": "kvnode:1.0", "digest": digest } }),
        json!({ "resources": { "requests": { "cpu": 2, "memory": "0.5Gi" }, "limits": { "cpu": "2000m", "memory": 1_073_741_824 } } }),
        json!({ "resources": { "limits": { "memory": "0", "example.org/device": 1, "hugepages-2Mi": "2Mi" } } }),
    ] {
        spec["storage"] = json!({ "size": "1Gi" });
        let cluster = json!({ "apiVersion": "kvfleet.dev/v1alpha1", "kind": "KvCluster", "metadata": { "name": "prod" }, "spec": spec });
        submit(&env, &cluster).await.with_context(|| spec.to_string())?;
    }
    Ok(())
}

/// The rules on grants must stay within the API server's cost limit for the largest list.
#[tokio::test]
async fn largest_list_of_grants_is_accepted() -> Result<()> {
    let env = TestEnv::new("invalid-manifests").await?;
    let rules = vec![json!({ "scopes": ["read", "write"], "prefix": "é".repeat(128) }); 16];
    let grant =
        |number: usize| json!({ "name": format!("g.{number}@example.org"), "secretName": format!("{number:x>253}"), "rules": rules });
    for (count, is_accepted) in [(32, true), (33, false)] {
        let spec = json!({ "clusterRef": { "name": "prod" }, "grants": (0..count).map(grant).collect::<Value>() });
        let tenant = json!({ "apiVersion": "kvfleet.dev/v1alpha1", "kind": "Tenant", "metadata": { "name": "acme" }, "spec": spec });
        match submit(&env, &tenant).await {
            Ok(_) => ensure!(is_accepted, "{count} grants were accepted"),
            Err(error) => ensure!(!is_accepted && error.to_string().contains("at most 32"), "{count}: {error}"),
        }
    }
    Ok(())
}

/// Returns whether the API server accepts a KvCluster with this spec. A rejection must name `field`.
async fn accepts(env: &TestEnv, field: &str, mut spec: Value) -> Result<bool> {
    if spec.get("storage").is_none() {
        spec["storage"] = json!({ "size": "1Gi" });
    }
    let document = json!({ "apiVersion": "kvfleet.dev/v1alpha1", "kind": "KvCluster", "metadata": { "name": "probe" }, "spec": spec });
    let dry_run = PatchParams::apply("tests").dry_run().validation_strict();
    match env.api::<KvCluster>().patch("probe", &dry_run, &Patch::Apply(&document)).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.code == 422 && status.message.contains(field) => Ok(false),
        Err(other) => Err(other).context(document),
    }
}

#[tokio::test]
async fn schema_and_operator_agree_on_durations_and_quantities() -> Result<()> {
    let env = TestEnv::new("invalid-manifests").await?;
    let durations = "|7d|1w|1.5h|.5d|0.5w3.5d|6d23h59m60s|6d24h1ms|1w1ms|7.01d|1.01w|1m|59.9s|0.001d|0.0001d|30m1h|1s1s1m|60000ms|\
                     1h1d|1d1d|0d0w|1y|1.h|1..5h|1,5h|1D|d|5|-1d|1d 1h|1000000us";
    for text in durations.split('|') {
        let expected = duration::milliseconds(text).is_ok_and(|millis| (60_000..=604_800_000).contains(&millis));
        let spec = json!({ "expiry": { "historyRetention": text } });
        assert_eq!(accepts(&env, "historyRetention", spec).await?, expected, "{text}");
    }
    let quantities =
        "|1.5Mi|.5Mi|1.1Ki|0.9Ki|8.0Mi|8.01Mi|0.001Gi|1.5M|1.5e3|1e+06|1e6|2048|2048.5|2.Ki|.Ki|1.2.3Mi|1,5Mi|2048000m|1e-3|1.5MB";
    for text in quantities.split('|') {
        let expected = quantity::parse(text).is_ok_and(|bytes| (1 << 10..=8 << 20).contains(&bytes));
        assert_eq!(
            accepts(&env, "scanBytes", json!({ "limits": { "scanBytes": text } })).await?,
            expected,
            "{text}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn cross_field_rules_compare_days_and_fractions() -> Result<()> {
    let env = TestEnv::new("invalid-manifests").await?;
    for (default, max, expected) in [
        ("7d", "1w", true),
        ("168h", "7d", true),
        ("1.5d", "35h", false),
        ("2w", "13d23h", false),
    ] {
        let spec = json!({ "tenancy": { "defaults": { "ttl": { "default": default, "max": max } } } });
        assert_eq!(accepts(&env, "ttl.default", spec).await?, expected, "{default} {max}");
    }
    for (election, expected) in [("1.5s", true), ("1.499s", false)] {
        let spec = json!({ "replication": { "heartbeatInterval": "0.25s", "electionTimeout": election } });
        assert_eq!(accepts(&env, "electionTimeout", spec).await?, expected, "{election}");
    }
    for (amount, expected) in [("2Gi", true), ("1.9Gi", false)] {
        let spec = json!({ "storage": { "size": "1.5Gi", "engine": "memory" }, "resources": { "limits": { "memory": amount } } });
        assert_eq!(accepts(&env, "resources.limits.memory", spec).await?, expected, "{amount}");
    }
    for (max, expected) in [("1536Mi", true), ("1.4Gi", false)] {
        let spec = json!({ "storage": { "size": "1.5Gi", "autoGrow": { "max": max } } });
        assert_eq!(accepts(&env, "autoGrow.max", spec).await?, expected, "{max}");
    }
    Ok(())
}

#[tokio::test]
async fn schedule_is_rejected_only_if_it_never_matches() -> Result<()> {
    let env = TestEnv::new("invalid-manifests").await?;
    let valid =
        "0 2 * * SAT|*/15 0-23/2 1,15 jan-Jun mon-FRI|5/10 02 * * 0,7|0 0 29 2 *|0 0 31 2 MON|0 0 31 2,3 *|0 0 30,31 4 *|59  23 31 12 7";
    let invalid =
        "0 0 30 2 *|0 0 30-31 FEB *|0 0 31 4,jun,11 */2|60 * * * *|* * 0 * *|* * 32 * *|* * * 13 *|* * * * 8|*/0 * * * *|* * * * sa";
    for (schedules, expected) in [(valid, true), (invalid, false)] {
        for schedule in schedules.split('|') {
            let spec = json!({ "maintenance": { "window": { "schedule": schedule, "duration": "1d" } } });
            assert_eq!(accepts(&env, "window.schedule", spec).await?, expected, "{schedule}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn otlp_endpoint_must_be_a_base_url_with_port() -> Result<()> {
    let env = TestEnv::new("invalid-manifests").await?;
    for (otlp, expected) in [
        (json!({ "endpoint": "http://collector.monitoring:4318" }), true),
        (
            json!({ "endpoint": "https://[fd00::1]:443/otlp", "caSecretName": "ca", "headersSecretName": "a.b" }),
            true,
        ),
        (json!({ "endpoint": "http://collector:70000" }), false),
        (json!({ "endpoint": "http://collector:4318/v1/traces" }), false),
        (json!({ "endpoint": "http://user:secret@collector:4318" }), false),
        (json!({ "endpoint": "http://collector:4318", "caSecretName": "ca" }), false),
        (
            json!({ "endpoint": "http://collector:4318", "headersSecretName": "My Secret" }),
            false,
        ),
    ] {
        assert_eq!(accepts(&env, "otlp.", json!({ "otlp": otlp })).await?, expected, "{otlp}");
    }
    Ok(())
}

#[tokio::test]
async fn plan_reads_utf16_and_reports_legacy_encoding() -> Result<()> {
    let env = TestEnv::new("invalid-manifests").await?;
    let plan = |bytes: Vec<u8>| -> Result<std::process::Output> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, bytes)?;
        let mut command = std::process::Command::new(std::env::var("CARGO_BIN_EXE_kvfleet-operator")?);
        command.env("KUBECONFIG", std::env::var("KVFLEET_TEST_KUBECONFIG")?);
        Ok(command.args(["plan", "-n", &env.namespace, "-f"]).arg(file.path()).output()?)
    };
    let manifest = "# Zoë\r\n{apiVersion: kvfleet.dev/v1alpha1, kind: KvCluster, metadata: {name: a}, spec: {storage: {size: 1.5Gi}}}\r\n";
    let clean = plan(manifest.into())?;
    ensure!(clean.status.success(), "{clean:?}");
    let with_bom = format!("\u{FEFF}{manifest}");
    assert_eq!(
        plan(with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect())?.stdout,
        clean.stdout
    );
    assert_eq!(plan(with_bom.into())?.stdout, clean.stdout);
    let latin1 = plan(manifest.chars().map(|character| u8::try_from(character).unwrap()).collect())?;
    ensure!(String::from_utf8_lossy(&latin1.stderr).contains("is not UTF-8"), "{latin1:?}");
    Ok(())
}
