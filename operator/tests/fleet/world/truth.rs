//! What Ready promises: that the members are as this generation says.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::site::Site;
use crate::objects::{CLUSTER, Json, Kind, TENANT};

/// Called at the moment at which an object first says Ready of a generation.
pub fn judge_ready(site: &mut Site, kind: Kind, object: &Value) {
    let verdict = match kind {
        CLUSTER => cluster_in_force(site, object),
        // A site knows the members of its own namespace only.
        TENANT if object["spec"]["clusterRef"]["namespace"].is_string() => return,
        TENANT => tenant_in_force(site, object),
        _ => return,
    };
    // Later the test may have broken something that the operator cannot know yet.
    let is_first = site.said_ready.insert((object.uid().to_owned(), object.generation()));
    if let (Err(lack), true) = (verdict, is_first) {
        site.violations.insert(format!(
            "{} was Ready for generation {}, but {lack}",
            object.name(),
            object.generation()
        ));
    }
}

pub fn cluster_in_force(site: &Site, cluster: &Value) -> Result<()> {
    let spec = &cluster["spec"];
    for shard in 0..spec.number("/shards").max(1) {
        let group = site.groups.get(&shard).with_context(|| format!("shard {shard} is not formed"))?;
        let running = group.voters().filter(|(_, member)| member.heard_since.is_some()).count();
        let members = group.members.len();
        ensure!(
            spec["replicas"] == running && running == members,
            "shard {shard} has {members} members, and {running} vote and run"
        );
        same(spec.at("/logging/level"), group.settings.at("/settings/logLevel"), "the log level")?;
        same(spec.at("/limits/scanItems"), group.settings.at("/settings/scanItems"), "scanItems")?;
    }
    for process in site.processes.values().filter(|process| site.group_of(process).is_some()) {
        same(spec.at("/image/tag"), &process.version.as_str().into(), &process.name)?;
    }
    Ok(())
}

pub fn tenant_in_force(site: &Site, tenant: &Value) -> Result<()> {
    let (name, spec) = (tenant.name(), &tenant["spec"]);
    let stored = site.stored_tenant(name);
    ensure!(
        stored["state"] == "Active" && [tenant.uid(), tenant.text("/status/predecessorUid")].contains(&stored.text("/config/uid")),
        "the members do not serve {name}"
    );
    // Members of 0.1.0 do not evict, and store no such limit.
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
        same(spec.at(field), &limits[limit], limit)?;
    }
    Ok(())
}

fn same(wanted: &Value, found: &Value, what: &str) -> Result<()> {
    ensure!(wanted.is_null() || wanted == found, "{what} is {found}, not {wanted}");
    Ok(())
}
