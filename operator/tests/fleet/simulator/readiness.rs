//! Verifies the guarantee of the `Ready` condition: the members match the spec of that generation.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{access, state::SimState};
use crate::objects::{CLUSTER, JsonExt, ObjectKind, TENANT};

/// Records a violation if the members do not match the spec when the object first reports `Ready` for a generation.
pub fn check_ready(state: &mut SimState, kind: ObjectKind, object: &Value) {
    let result = match kind {
        CLUSTER => check_cluster_applied(state, object),
        // The state covers only the members of its own namespace.
        TENANT if object["spec"]["clusterRef"]["namespace"].is_string() => return,
        TENANT => check_tenant_applied(state, object),
        _ => return,
    };
    // Check only the first report: later, the test may have broken something that the operator cannot have noticed yet.
    let is_first = state.checked_ready.insert((object.uid().to_owned(), object.generation()));
    if let (Err(error), true) = (result, is_first) {
        state.violations.insert(format!(
            "{} was Ready for generation {}, but {error}",
            object.name(),
            object.generation()
        ));
    }
}

pub fn check_cluster_applied(state: &SimState, cluster: &Value) -> Result<()> {
    let spec = &cluster["spec"];
    for shard in 0..spec.number("/shards").max(1) {
        let group = state.groups.get(&shard).with_context(|| format!("shard {shard} is not formed"))?;
        let running = group.voters().filter(|(_, member)| member.running_since.is_some()).count();
        let members = group.members.len();
        ensure!(
            spec["replicas"] == running && running == members,
            "shard {shard} has {members} members and {running} running voters"
        );
        ensure_matches(spec.at("/logging/level"), group.settings.at("/settings/logLevel"), "the log level")?;
        ensure_matches(spec.at("/limits/scanItems"), group.settings.at("/settings/scanItems"), "scanItems")?;
    }
    for process in state.processes.values().filter(|process| state.group_of(process).is_some()) {
        ensure_matches(spec.at("/image/tag"), &process.version.as_str().into(), &process.name)?;
        let mode = json!(access::mode(process));
        ensure_matches(&json!(tls_mode(cluster)), &mode, "the TLS mode")?;
    }
    Ok(())
}

/// Returns the mode in the spec, or else the advertised one.
pub fn tls_mode(cluster: &Value) -> &str {
    let mode = cluster.at("/spec/tls/mode").as_str();
    mode.or(cluster.at("/status/tls/mode").as_str()).unwrap_or("Off")
}

pub fn check_tenant_applied(state: &SimState, tenant: &Value) -> Result<()> {
    let name = tenant.text("/status/tenantName");
    let spec = &tenant["spec"];
    let stored = state.stored_tenant(name);
    ensure!(
        stored["state"] == "Active" && [tenant.uid(), tenant.text("/status/predecessorUid")].contains(&stored.text("/config/uid")),
        "the members do not serve {name}"
    );
    let grant_names = |grants: &Value| -> BTreeSet<String> { grants.items("/grants").map(|grant| grant["name"].to_string()).collect() };
    ensure!(grant_names(spec) == grant_names(&stored["access"]), "the members have other grants");
    ensure!(
        (spec["credentials"]["token"] == false) == (stored["access"]["ownToken"] == false),
        "credentials.token is not applied"
    );
    // The default is omitted on the wire.
    let mut limits = stored["config"]["limits"].clone();
    if limits["eviction"].is_null() {
        limits["eviction"] = "Reject".into();
    }
    for (field, limit) in [
        ("/quota/keys", "quotaKeys"),
        ("/limits/maxKeyLength", "maxKeyLength"),
        ("/access", "access"),
        ("/eviction", "eviction"),
    ] {
        // `policy_model` checks the fields that an override sets.
        let is_overridden = |entry: &Value| entry["source"] == "Override" && entry["name"] == field[1..].replace('/', ".");
        if !tenant.items("/status/limits").any(is_overridden) {
            ensure_matches(spec.at(field), &limits[limit], limit)?;
        }
    }
    Ok(())
}

fn ensure_matches(expected: &Value, actual: &Value, field: &str) -> Result<()> {
    ensure!(expected.is_null() || expected == actual, "{field} is {actual}, not {expected}");
    Ok(())
}
