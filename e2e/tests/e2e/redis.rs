//! The Redis port, as an application in the cluster uses it.

use anyhow::{Result, ensure};
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{Credentials, Probe},
    wait,
};
use serde_json::json;

/// The script shows that the sandbox starts in a restricted pod. A move follows, because no other smoke test has two shards.
#[test]
fn redis_url_runs_a_script_on_both_shards() -> Result<()> {
    let namespace = Namespace::new("redis")?;
    namespace.apply(&manifest::cluster_with("cache", 1, "  shards: 2\n  redis: {enabled: true}"))?;
    let probe = Probe::start(&namespace)?;
    namespace.ready("kvcluster/cache")?;
    let service = format!("cache.{}.svc", namespace.name);
    let mut shards = Vec::new();
    for name in ["first", "second"] {
        let tenant = format!("tenant/{name}");
        namespace.apply(&manifest::tenant(name, "cache", ""))?;
        namespace.ready(&tenant)?;
        shards.push(namespace.field(&tenant, ".status.shard")?);
        let url = &namespace.secret(&format!("{name}-kv-credentials"))?["redisUrl"];
        assert!(url.ends_with(&format!("@{service}:6379")));

        // One of the two pods must forward the connection to the other shard.
        let address = |pod| namespace.pod_field(pod, ".status.podIP");
        for (field, host) in [
            ("service", service.clone()),
            ("s0", address("cache-s0-0")?),
            ("s1", address("cache-s1-0")?),
        ] {
            let script = "redis.call('HSET', KEYS[1], ARGV[1], ARGV[2]) return 7";
            // A new Service takes seconds to reach kube-proxy.
            wait::until_true(&format!("{name} runs a script at {host}"), TIMEOUT, || {
                let reply = probe.redis(&url.replace(&service, &host), &["EVAL", script, "1", "seen", field, name])?;
                ensure!(reply == ":7", "{reply}");
                Ok(true)
            })?;
        }
        let stored = probe.key(&Credentials::of(&namespace, name)?, "GET", "seen", &[])?;
        assert_eq!(stored.json()?, json!({ "service": name, "s0": name, "s1": name }));
    }
    assert_ne!(shards[0], shards[1]);
    namespace.check(|| move_first_tenant(&namespace, &probe, &service, shards[1].parse()?));
    Ok(())
}

/// Returns once the target serves the tenant with its first Secret. The source keeps its rows for another minute.
fn move_first_tenant(namespace: &Namespace, probe: &Probe<'_>, service: &str, target: u32) -> Result<()> {
    let secret = namespace.secret("first-kv-credentials")?;
    let credentials = Credentials::of(namespace, "first")?;
    let before = probe.key(&credentials, "GET", "seen", &[])?;
    let pin = json!({ "spec": { "tenancy": { "placement": [{ "tenant": "first", "shard": target }] } } });
    namespace.patch("kvcluster/cache", &pin.to_string())?;
    let took = namespace.await_field("tenant/first", ".status.shard", &target.to_string())?;
    println!("moved after {took:?}");
    for (pod, count) in [("cache-s0-0", ":1"), ("cache-s1-0", ":2")] {
        let after = probe.key(&credentials.at_pod(namespace, pod)?, "GET", "seen", &[])?;
        assert_eq!((after.status, &after.body), (200, &before.body), "at {pod}");
        assert_eq!(after.headers["etag"], before.headers["etag"], "at {pod}");
        let url = secret["redisUrl"].replace(service, &namespace.pod_field(pod, ".status.podIP")?);
        assert_eq!(probe.redis(&url, &["INCR", "visits"])?, count, "at {pod}");
    }
    namespace.ready("tenant/first")?;
    assert_eq!(namespace.secret("first-kv-credentials")?, secret);
    Ok(())
}
