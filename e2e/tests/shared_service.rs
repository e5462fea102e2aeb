//! The page "Run a shared service" works as pasted. This is a separate test binary because it changes the operator's release.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use std::{fs, path::Path, time::Duration};

use anyhow::{Result, bail, ensure};
use kvfleet_e2e::{
    age,
    bucket::{self, Bucket},
    chart, guide, kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    port_forward::PortForward,
    wait,
};
use serde_json::json;

const TENANTS: usize = 50;

/// Copies the examples, with the edits that one small node without Prometheus needs.
fn copy_examples(folder: &Path, bucket: &Bucket) -> Result<()> {
    let endpoint = format!("region: {}\n      endpoint: {}", bucket::REGION, bucket.endpoint());
    let cluster = [
        ("size: 200Gi", "size: 4Gi"),
        ("    storageClassName: fast\n", ""),
        ("cpu: \"1\"", "cpu: 100m"),
        ("podMonitor: true", "podMonitor: false"),
        ("spread: Required", "spread: Preferred"),
    ];
    fs::create_dir_all(folder.join("examples/chart"))?;
    for (file, edits) in [
        ("examples/production.yaml", &cluster[..]),
        ("examples/backup.yaml", &[("region: eu-west-1", endpoint.as_str())]),
        ("examples/chart/production.yaml", &[]),
    ] {
        let mut text = guide::read(file)?;
        for (old, new) in edits {
            ensure!(text.contains(old), "{file} does not contain {old}");
            text = text.replace(old, new);
        }
        fs::write(folder.join(file), text)?;
    }
    Ok(())
}

/// Gives the namespace a ServiceAccount with only `edit`. Returns shell lines that make it the user.
fn team_login(namespace: &Namespace) -> Result<String> {
    namespace.kubectl(&["create", "serviceaccount", "dev"])?;
    let account = format!("--serviceaccount={}:dev", namespace.name);
    namespace.kubectl(&["create", "rolebinding", "dev", "--clusterrole=edit", &account])?;
    let token = namespace.kubectl(&["create", "token", "dev"])?;
    Ok(format!(
        "kubectl config set-credentials dev --token={} > /dev/null\nkubectl config set-context --current --user=dev > /dev/null\n",
        token.trim()
    ))
}

/// Returns a function that tells whether every member announces this burst to the tenant `orders`.
fn burst_check(storage: &Namespace, shop: &Namespace) -> Result<impl Fn(u32) -> Result<bool>> {
    let secret = shop.secret("orders-kv-credentials")?;
    let authority = reqwest::Certificate::from_pem_bundle(secret["ca.crt"].as_bytes())?;
    let host = format!("prod.{}.svc", storage.name);
    let mut members = Vec::new();
    for member in 0..3 {
        let forward = PortForward::port(storage, &format!("pod/prod-s0-{member}"), 8080)?;
        let client = reqwest::Client::builder().tls_certs_only(authority.clone());
        members.push((client.resolve(&host, forward.address.parse()?).build()?, forward));
    }
    let runtime = tokio::runtime::Runtime::new()?;
    Ok(move |burst: u32| {
        for (client, forward) in &members {
            let address = forward.address.replace("127.0.0.1", &host);
            let request = client.put(format!("https://{address}/api/v1/tenants/{}/keys/probe", secret["tenant"]));
            let response = runtime.block_on(async { request.bearer_auth(&secret["token"]).body("x").send().await })?;
            let policy = response
                .headers()
                .get("ratelimit-policy")
                .map(|policy| policy.to_str())
                .transpose()?;
            if !policy.is_some_and(|policy| policy.contains(&format!("q={burst};"))) {
                return Ok(false);
            }
        }
        Ok(true)
    })
}

#[test]
fn a_team_is_onboarded_throttled_and_offboarded() -> Result<()> {
    let _ = kvfleet_identity::crypto_provider().install_default();
    let bucket = Bucket::start()?;
    let storage = Namespace::reserve("storage")?;
    let shop = Namespace::new("shop")?;
    let blog = Namespace::new("blog")?;
    let _restore = chart::RestoreGuard;
    let folder = tempfile::tempdir()?;
    copy_examples(folder.path(), &bucket)?;

    let blocks = guide::sh_blocks("docs/guides/shared-service.md")?;
    let [values, create, admit, start, throttle, offboard, purge] = &blocks[..] else {
        bail!("the guide has {} sh blocks", blocks.len());
    };
    let variables = guide::shell_variables(&bucket, &age::keygen()?);
    let paste = |block: &str, team: &Namespace| {
        let mut script = block.replace("shop", &team.name);
        script = script.replace("charts/kvfleet", concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/kvfleet"));
        for prefix in ["-n ", "namespace ", "namespace: ", "namespace="] {
            script = script.replace(&format!("{prefix}storage"), &format!("{prefix}{}", storage.name));
        }
        guide::run(&format!("cd '{}'\n{variables}{script}", folder.path().display()), team)
    };

    storage.check(|| {
        let key = "age-keygen -o identity.txt\nsed -i \"s/age1x*/$(age-keygen -y identity.txt)/\" examples/backup.yaml\n";
        paste(&format!("{key}{values}{create}"), &shop)?;

        // Two teams apply the same manifest. Each has its login in a file with the name of its namespace.
        for team in [&shop, &blog] {
            paste(admit, team)?;
            fs::write(folder.path().join(&team.name), team_login(team)?)?;
            let stdout = paste(&format!(". ./shop\n{start}"), team)?;
            assert!(stdout.trim_end().ends_with("hello"), "{stdout}");
        }
        let as_team = |commands: &str, team| paste(&format!(". ./shop\n{commands}"), team);
        as_team("kubectl kv put greeting goodbye && kubectl kv usage && kubectl kv slowlog", &blog)?;
        assert_eq!(as_team("kubectl kv get greeting", &shop)?.trim_end(), "hello");
        for command in [
            "kubectl kv -n shop get greeting",
            "kubectl kv -n storage status",
            "kubectl -n storage port-forward prod-s0-0 :9090",
        ] {
            let error = paste(&format!(". ./{}\n{command}", blog.name), &shop);
            let error = format!("{:#}", error.unwrap_err()).to_lowercase();
            assert!(error.contains("forbidden") || error.contains("permission"), "{command}: {error}");
        }

        let others = (2..TENANTS).map(|index| {
            let spec = json!({ "clusterRef": { "name": "prod" }, "quota": { "storage": "1Mi" } });
            manifest::resource("Tenant", &format!("team-{index}"), &spec)
        });
        storage.apply(&others.collect::<Vec<_>>().join("\n---\n"))?;
        storage.kubectl(&["wait", "--for=condition=Ready", "tenants.kvfleet.dev", "--all", "--timeout=5m"])?;
        let has_burst = burst_check(&storage, &shop)?;
        assert!(has_burst(4000)?);
        paste(throttle, &shop)?;
        wait::measured_true("the override applies on all members", Duration::from_secs(5), || has_burst(100))?;

        // The team's GitOps asks for more.
        as_team(
            "kubectl patch tenant orders --type=merge -p 'spec: {rateLimit: {requestsPerSecond: 1000}}'",
            &shop,
        )?;
        shop.ready("tenant/orders")?;
        assert!(has_burst(100)?);
        let source = ".status.limits[?(@.name==\"rateLimit.requestsPerSecond\")].source";
        assert_eq!(shop.field("tenant/orders", source)?, "Override");

        paste(offboard, &shop)?;
        let retained = format!("{}--orders", shop.name);
        let is_listed = || {
            let status = storage.json(&["get", "kvcluster/prod"])?["status"]["retainedTenants"].to_string();
            anyhow::Ok(status.contains(&retained))
        };
        wait::until_true("the data is listed as retained", TIMEOUT, is_listed)?;
        assert!(paste("kubectl kv -n storage status", &shop)?.contains(&retained));
        ensure!(paste(purge, &shop).is_err() && is_listed()?, "the purge needed no confirmation");
        paste(&format!("{} --yes", purge.trim_end()), &shop)?;
        assert!(!is_listed()?);
        assert_eq!(as_team("kubectl kv get greeting", &blog)?.trim_end(), "goodbye");

        assert!(kubectl::run(&["delete", "namespace", &storage.name, "--dry-run=server"]).is_err());
        storage.patch("kvcluster/prod", r#"{"spec": {"deletionProtection": false}}"#)
    });
    Ok(())
}
