//! Tests the cluster's policy for its tenants: ceilings, overrides and names.

use anyhow::{Result, anyhow, ensure};
use kvfleet_harness::cases;
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    grants::entry,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, TENANT},
    params::seeded_rng,
    policy_model::{Policy, TENANTS},
    preview::plan,
    run::TestRun,
    simulator::state::{PROD, SimState},
};

const RATE: &str = "/config/limits/rateLimit/requestsPerSecond";

/// Returns the merge patch that turns `old` into `new`.
fn merge_patch(old: &Value, new: &Value) -> Value {
    let Some((before, after)) = old.as_object().zip(new.as_object()) else {
        return new.clone();
    };
    let keys = before.keys().chain(after.keys());
    keys.map(|key| (key.clone(), merge_patch(&old[key], &new[key]))).collect()
}

fn follows(policy: &Policy, state: &SimState) -> Result<()> {
    for name in TENANTS {
        let stored = state.stored_tenant(name);
        let problem = policy.exceeded(name, stored).or_else(|| policy.difference(name, stored));
        problem.map_or(Ok(()), |problem| Err(anyhow!("{name}: {problem}: {policy:?}")))?;

        let tenant = state.get(TENANT, name).unwrap();
        let reported = (tenant.is_ready(), tenant.has_reason("ExceedsCeiling"));
        let is_accepted = policy.accepts(name);
        ensure!(reported == (is_accepted, !is_accepted), "{name} reports {reported:?}: {policy:?}");
    }
    Ok(())
}

#[tokio::test]
async fn members_follow_the_model_of_the_policy() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.create_tenant("beta", "Retain").await?;
    run.wait_until(&converged).await?;

    let mut rng = seeded_rng();
    let mut policy = Policy::default();
    let manifests = |policy: &Policy| {
        let tenants = TENANTS.map(|name| (TENANT, name, policy.tenant_spec(name)));
        [vec![(CLUSTER, PROD, policy.cluster_spec())], tenants.to_vec()].concat()
    };
    for _ in 0..cases::scaled(60_u64) {
        let before = manifests(&policy);
        policy.edit(&mut rng);
        for ((kind, name, new), (_, _, old)) in manifests(&policy).into_iter().zip(before) {
            if new != old {
                run.edit(kind, name, &json!({ "spec": merge_patch(&old, &new) })).await?;
            }
        }
        run.wait_until(&|state| follows(&policy, state)).await?;
    }
    Ok(())
}

#[tokio::test]
async fn policy_holds_without_a_usable_tenant() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let throttle = async |tenant: &str, rate: u64| {
        let entry = json!({ "tenant": tenant, "rateLimit": { "requestsPerSecond": rate } });
        run.edit_cluster(json!({ "tenancy": { "overrides": [entry] } })).await
    };
    run.edit_tenant(json!({ "quota": { "keys": 101 } })).await?;
    let ceilings = json!({ "quota": { "keys": 100 }, "rateLimit": { "requestsPerSecond": 50 } });
    run.edit_cluster(json!({ "tenancy": { "ceilings": ceilings } })).await?;
    run.wait_for_reason("acme", "ExceedsCeiling").await?;
    run.wait_for_stored("acme", RATE, json!(50)).await?;

    // A restore brings other limits. The override of another tenant only starts the resync.
    run.state.send_modify(|state| {
        let tenant = state.groups.get_mut(&0).unwrap().tenants.get_mut("acme").unwrap();
        *tenant.pointer_mut(RATE).unwrap() = json!(1_000);
    });
    throttle("other", 1).await?;
    run.wait_for_stored("acme", RATE, json!(50)).await?;

    // The schema accepts this number, and the operator cannot decode it.
    let unreadable = json!({ "status": { "usage": { "storage": "0", "keys": 0, "storagePercent": 1_u64 << 40 } } });
    run.rest.merge(&TENANT.path(&run.namespace, "acme/status"), &unreadable).await?;
    run.wait_for_reason("acme", "InvalidSpec").await?;
    throttle("acme", 2).await?;
    run.wait_for_stored("acme", RATE, json!(2)).await?;

    // The tenant is destroyed between a listing and the write that the listing calls for.
    run.state.send_modify(|state| {
        let destroyed = state.groups.get_mut(&0).unwrap().tenants.remove("acme");
        state.stale_tenants.extend(destroyed);
        state.tenant_reads = 0;
    });
    throttle("acme", 1).await?;
    let is_stored = |state: &SimState| !state.stored_tenant("acme").is_null();
    run.wait_for("the resync", &|state| state.tenant_reads > 0 || is_stored(state))
        .await?;
    ensure!(!is_stored(&run.state.borrow()), "the tenant was created again");
    Ok(())
}

#[tokio::test]
async fn namespaces_install_the_same_tenant_and_one_is_throttled() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let tenancy = json!({ "naming": "Namespaced", "allowedNamespaces": { "from": "All" } });
    run.create(CLUSTER, PROD, json!({ "storage": { "size": "1Gi" }, "tenancy": tenancy }))
        .await?;
    for change in [json!(null), json!({ "naming": "Global" })] {
        let error = run.edit_cluster(json!({ "tenancy": change })).await.unwrap_err();
        ensure!(format!("{error:#}").contains("tenancy.naming may not change"), "{error:#}");
    }

    let teams = [TestRun::new(&fleet, 1).await?, TestRun::new(&fleet, 2).await?];
    let cache = json!({ "clusterRef": { "name": PROD, "namespace": run.namespace }, "eviction": "LeastRecentlyUsed" });
    let is_ready = |state: &SimState| state.all(TENANT).all(JsonExt::is_ready);
    // Neither another team nor the cluster's namespace can take the name first.
    let mut thief = cache.clone();
    thief["tenantName"] = json!("run-0001--cache");
    teams[1].create(TENANT, "thief", thief).await?;
    run.create_tenant("run-0001--cache", "Retain").await?;
    teams[1].wait_for("the Tenants are ready", &is_ready).await?;
    run.wait_for("the Tenants are ready", &is_ready).await?;
    for team in &teams {
        team.create(TENANT, "cache", cache.clone()).await?;
        team.wait_for("the Tenants are ready", &is_ready).await?;
        let name = format!("{}--cache", team.namespace);
        ensure!(team.get(TENANT, "cache")?.text("/status/tenantName") == name);
        run.wait_for_stored(&name, "/config/owner", json!(format!("{}/cache", team.namespace)))
            .await?;
        team.wait_for("the Secret has the name", &|state| {
            entry(state, "cache-kv-credentials", "tenant").as_ref() == Some(&name)
        })
        .await?;
    }

    let mut tenancy = tenancy;
    tenancy["overrides"] = json!([
        { "tenant": "run-0001--cache", "access": "ReadOnly", "quota": { "storage": "1Mi" } },
        { "tenant": "cache", "weight": 2 },
    ]);
    let (_, preview) = plan(&run, &json!({ "storage": { "size": "1Gi" }, "tenancy": tenancy }).to_string()).await?;
    ensure!(
        preview.contains("quota.storage of the cache run-0001/cache falls from 1Gi to 1Mi"),
        "{preview}"
    );
    ensure!(
        preview.contains("unknown tenant cache:") && preview.matches("warning").count() == 2,
        "{preview}"
    );

    run.edit_cluster(json!({ "tenancy": tenancy })).await?;
    let report = "tenancy.overrides of the KvCluster sets quota.storage, access";
    teams[0].wait_for_condition(TENANT, "cache", "Ready", "Ready", report).await?;
    let limit = json!({ "name": "quota.storage", "value": "1Mi", "source": "Override", "ceiling": "1Mi" });
    ensure!(*teams[0].get(TENANT, "cache")?.at("/status/limits/0") == limit);
    for (name, access) in [("run-0001--cache", "ReadOnly"), ("run-0002--cache", "ReadWrite")] {
        run.wait_for_stored(name, "/config/limits/access", json!(access)).await?;
    }

    // Retained data above the ceiling blocks the new tenants of one namespace until it is adopted.
    run.edit_cluster(json!({ "tenancy": { "ceilings": { "quota": { "storage": "10Mi" } } } }))
        .await?;
    let uid = teams[1].get(TENANT, "cache")?.uid().to_owned();
    run.state.send_modify(|state| {
        state.deletable.insert(uid);
        let tenants = &mut state.groups.get_mut(&0).unwrap().tenants;
        tenants.get_mut("run-0002--cache").unwrap()["usage"] = json!({ "storage": 11 << 20, "keys": 10 });
    });
    teams[1].delete(TENANT, "cache").await?;
    run.wait_for("the data is listed", &|state| {
        !state.cluster().at("/status/retainedTenants").is_null()
    })
    .await?;
    for team in &teams {
        team.create(TENANT, "next", cache.clone()).await?;
    }
    teams[0].wait_for_reason("next", "Ready").await?;
    teams[1].wait_for_reason("next", "ExceedsCeiling").await?;
    teams[1].create(TENANT, "cache", cache).await?;
    teams[1].wait_for("the Tenants are ready", &is_ready).await
}
