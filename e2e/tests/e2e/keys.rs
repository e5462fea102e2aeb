//! Basic key operations on a new KvCluster and Tenant.

use std::time::Duration;

use anyhow::{Context, Result};
use kvfleet_client::data::Client;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    port_forward::PortForward,
    probe::{self, Credentials, Probe},
    time_limit, wait,
};

/// Both resources become Ready. Put, get and delete work through the Service, from another pod and from outside the cluster.
#[test]
fn tenant_serves_put_get_and_delete() -> Result<()> {
    let namespace = Namespace::new("store")?;
    let probe = Probe::start(&namespace)?;
    namespace.apply(&manifest::store("store", 3, ""))?;
    let cluster = namespace.ready("kvcluster/store")?;
    let tenant = namespace.ready("tenant/acme")?;
    println!("KvCluster Ready after {cluster:?}, Tenant {tenant:?} later");
    time_limit::check("KvCluster and Tenant Ready", cluster + tenant, Duration::from_secs(30));

    let acme = Credentials::of(&namespace, "acme")?;
    let endpoint = format!("http://store.{}.svc:8080/api/v1/tenants/acme", namespace.name);
    assert_eq!(acme.endpoint, endpoint);
    let put = probe.key(&acme, "PUT", "greeting", &["--body", "hello", "-H", "Content-Type: text/plain"])?;
    assert_eq!(put.status, 201, "{put:?}");
    let get = probe.key(&acme, "GET", "greeting", &[])?;
    assert_eq!((get.status, get.body.as_str()), (200, "hello"));
    assert_eq!(get.headers["content-type"], "text/plain");
    assert_eq!(get.headers["etag"], put.headers["etag"]);
    assert_eq!(probe.key(&acme, "PUT", "greeting", &["--body", "hello again"])?.status, 204);
    let used = || anyhow::Ok(probe.tenant(&acme, "GET", "usage", &[])?.json()?["storage"]["used"].as_u64());
    assert_eq!(used()?, Some("greetinghello again".len() as u64));
    assert_eq!(probe.key(&acme, "GET", "none", &[])?.code().as_deref(), Some("key-not-found"));

    let forward = PortForward::service(&namespace, "store")?;
    let outside = acme.with_host(&forward.address);
    let outside = Client::new(&outside.endpoint, &outside.token)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let read = outside.get("greeting").await?.context("absent")?;
        let existed = outside.delete("greeting").await?;
        let again = outside.delete("greeting").await?;
        anyhow::Ok((read.value, existed, again))
    });
    let (value, existed, again) = result?;
    assert_eq!((value.as_ref(), existed, again), (&b"hello again"[..], true, false));
    assert_eq!(probe.key(&acme, "GET", "greeting", &[])?.status, 404);
    assert_eq!(used()?, Some(0));
    Ok(())
}

/// Every pod accepts writes and reads what any pod wrote. An expired record is absent on all of them.
#[test]
fn every_member_serves_every_request() -> Result<()> {
    let namespace = Namespace::new("members")?;
    let (probe, acme) = probe::deploy(&namespace, "members", 3, "")?;
    namespace.apply(&manifest::tenant("other", "members", ""))?;
    namespace.ready("tenant/other")?;
    let members = (0..3).map(|number| acme.at_pod(&namespace, &format!("members-s0-{number}")));
    let members = members.collect::<Result<Vec<_>>>()?;

    for (number, member) in members.iter().enumerate() {
        let key = format!("from/{number}");
        let put = probe.key(member, "PUT", &key, &["--body", &key])?;
        assert_eq!(put.status, 201, "a write to member {number}");
        for reader in &members {
            assert_eq!(probe.key(reader, "GET", &key, &[])?.body, key, "a read right after the write");
        }
    }
    // Each tenant has its own key space.
    let other = Credentials::of(&namespace, "other")?;
    assert_eq!(probe.key(&other, "GET", "from/0", &[])?.status, 404);
    assert_eq!(probe.key(&other, "PUT", "from/0", &["--body", "mine"])?.status, 201);
    assert_eq!(probe.key(&acme, "GET", "from/0", &[])?.body, "from/0");

    assert_eq!(probe.tenant(&acme, "PUT", "keys/brief?ttl=5s", &["--body", "x"])?.status, 201);
    let expires = probe.key(&acme, "GET", "brief", &[])?;
    assert_eq!(expires.status, 200, "the record has a TTL of five seconds");
    assert!(expires.headers.contains_key("kv-expires"), "{expires:?}");
    for (number, member) in members.iter().enumerate() {
        let what = format!("the record has expired on member {number}");
        wait::measured_true(&what, Duration::from_secs(10), || {
            Ok(probe.key(member, "GET", "brief", &[])?.status == 404)
        })?;
    }
    // Expiry frees the record's quota.
    wait::measured_true("the quota is free again", Duration::from_secs(10), || {
        let usage = probe.tenant(&acme, "GET", "usage", &[])?.json()?;
        Ok(usage["keys"]["used"] == 3 && usage["storage"]["used"] == 36)
    })?;
    Ok(())
}
