//! What holds of a namespace that has converged, by its specs alone.

use anyhow::{Context, Result, ensure};

use crate::{
    objects::{CLAIM, CONFIG_MAP, Json, POD, POLICY, SECRET, SERVICE, SET, TENANT},
    world::{
        site::{PROD, Site},
        truth::{cluster_in_force, tenant_in_force},
    },
};

/// The error is the first thing that is missing.
pub fn converged(site: &Site) -> Result<()> {
    let cluster = site.cluster();
    ensure!(cluster.is_ready(), "the KvCluster is not Ready");
    cluster_in_force(site, cluster)?;
    tenants(site)?;
    members(site)?;
    let service = site.get(SERVICE, PROD).context("there is no Service")?;
    ensure!(
        service["spec"]["type"] == cluster["spec"]["service"]["type"],
        "the Service has another type"
    );
    ensure!(
        cluster["spec"]["networkPolicy"]["enabled"] == site.get(POLICY, PROD).is_some(),
        "networkPolicy.enabled is not obeyed"
    );
    for object in [SERVICE, SET, POD, CLAIM].into_iter().flat_map(|kind| site.all(kind)) {
        ensure!(
            object.at("/metadata/labels/team") == cluster.at("/spec/inheritedMetadata/labels/team"),
            "{} inherits other labels",
            object.name()
        );
    }
    for map in site.all(CONFIG_MAP) {
        let mut volumes = site.all(POD).flat_map(|pod| pod.items("/spec/volumes"));
        ensure!(
            volumes.any(|volume| volume["configMap"]["name"] == map.name()),
            "no pod mounts the ConfigMap {}",
            map.name()
        );
    }
    Ok(())
}

fn members(site: &Site) -> Result<()> {
    let cluster = site.cluster();
    let places = site.groups.values().map(|group| group.members.len()).sum::<usize>();
    ensure!(site.all(POD).count() == places, "there are not {places} pods");
    let memory = cluster.at("/spec/resources/requests/memory");
    for pod in site.all(POD).filter(|_| !memory.is_null()) {
        ensure!(
            pod.at("/spec/containers/0/resources/requests/memory") == memory,
            "{} requests other memory",
            pod.name()
        );
    }
    ensure!(site.all(SET).count() == site.groups.len(), "a StatefulSet is missing");
    for set in site.all(SET) {
        ensure!(
            set["spec"]["replicas"] == cluster["spec"]["replicas"],
            "{} has another size",
            set.name()
        );
    }
    if cluster.text("/spec/storage/retention/whenScaled") == "Delete" {
        ensure!(site.all(CLAIM).count() == places, "there are not {places} claims");
    }
    for (index, group) in &site.groups {
        let told = cluster.at(&format!("/status/shards/{index}"));
        for (id, member) in &group.members {
            let (name, leads) = (&member.name, group.leader == Some(*id));
            ensure!(
                told.items("/members").any(|told| told.number("/id") == *id),
                "status lacks the id of {name}"
            );
            ensure!((told["primary"] == *name) == leads, "status names another primary");
            let is_labelled = site
                .get(POD, name)
                .map(|pod| pod["metadata"]["labels"]["kvfleet.dev/role"] == "primary");
            ensure!(is_labelled == Some(leads), "the role label of {name} is wrong");
            let size = site
                .get(CLAIM, &format!("data-{name}"))
                .map(|claim| claim.at("/status/capacity/storage"));
            ensure!(
                size == Some(cluster.at("/spec/storage/size")),
                "the claim of {name} has the size {size:?}"
            );
        }
    }
    Ok(())
}

fn tenants(site: &Site) -> Result<()> {
    for tenant in site.all(TENANT) {
        ensure!(
            tenant.is_ready() && !tenant.is_deleted(),
            "the Tenant {} is not Ready",
            tenant.name()
        );
    }
    for tenant in site.all(TENANT) {
        tenant_in_force(site, tenant)?;
        let secret = site.get(SECRET, tenant.text("/status/credentialsSecret"));
        ensure!(secret.is_some(), "the Tenant {} has no Secret", tenant.name());
    }
    let secrets = site.all(SECRET).filter(|secret| !secret["data"]["token"].is_null());
    ensure!(
        secrets.count() == site.all(TENANT).count(),
        "there is not one token for each Tenant"
    );
    for (name, stored) in site.groups.values().flat_map(|group| &group.tenants) {
        ensure!(
            !site.erasable.contains(stored.text("/config/uid")),
            "the data of {name} is not deleted"
        );
        ensure!(
            stored["state"] == "Released" || site.get(TENANT, name).is_some(),
            "{name} is not released"
        );
    }
    Ok(())
}
