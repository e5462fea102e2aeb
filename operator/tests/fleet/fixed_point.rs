//! Normalized snapshot of a namespace and its members, for comparing runs. It omits what varies between runs: ids, times, keys, addresses
//! and the leader.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    objects::{CLUSTER, JsonExt, KINDS, POD, SECRET, TENANT},
    simulator::state::SimState,
};

/// Fields that are compared only by presence.
const VOLATILE_FIELDS: [&str; 5] = [
    "clusterIP",
    "clusterIPs",
    "controller-revision-hash",
    "signingKeyRotatedAt",
    "trustRotatedAt",
];

/// A snapshot, with one line per value.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct FixedPoint(BTreeSet<String>);

impl FixedPoint {
    pub fn capture(state: &SimState, namespace: &str) -> Self {
        let mut lines = Vec::new();
        for kind in KINDS {
            lines.push(format!("{}: {}", kind.name, state.all(kind).count()));
            for object in state.all(kind) {
                let path = format!("{} {}", kind.name, object.name());
                let metadata = &object["metadata"];
                let mut labels = metadata["labels"].as_object().cloned().unwrap_or_default();
                labels.remove("kvfleet.dev/role");
                // A namespace restore drops two owners that nothing needs: a pod's second one, and those of the CA after TLS is turned off.
                let is_unused =
                    object.name().ends_with("-data-ca") && state.all(SECRET).all(|secret| secret.at("/data/data.crt").is_null());
                let is_needed = |owner: &&Value| !is_unused && (kind != POD || owner["controller"] == true);
                let owners: BTreeSet<_> = metadata
                    .items("/ownerReferences")
                    .filter(is_needed)
                    .map(|owner| owner.text("/name"))
                    .collect();
                let fields = json!({
                    "labels": labels, "owners": owners, "finalizers": metadata["finalizers"], "deleted": object.is_deleted(),
                    "spec": object.at(if kind == POD { "/spec/containers" } else { "/spec" }), "subjects": object["subjects"],
                });
                flatten(&path, &fields, &mut lines);
                for field in ["/metadata/annotations", "/data"] {
                    let entries = object.at(field).as_object().into_iter().flatten();
                    // Only pods that were slow to mount a Secret get this annotation.
                    let entries = entries.filter(|(key, _)| *key != "kvfleet.dev/tls-refresh");
                    lines.extend(entries.map(|(key, _)| format!("{path}{field}/{key}")));
                }
                // QuotasExceedStorage follows the Tenants at the cluster's next poll, which may be after the namespace has settled.
                let is_compared = |condition: &&Value| [CLUSTER, TENANT].contains(&kind) && condition["type"] != "QuotasExceedStorage";
                for condition in object.items("/status/conditions").filter(is_compared) {
                    lines.push(format!(
                        "{path} {}={} {}",
                        condition["type"], condition["status"], condition["reason"]
                    ));
                }
            }
        }
        for (shard, group) in &state.groups {
            lines.extend(
                group
                    .members
                    .values()
                    .map(|member| format!("shard {shard}: {} votes: {}", member.peer, member.voter)),
            );
            let mut settings = group.settings["settings"].clone();
            settings["generation"].take();
            flatten(&format!("shard {shard}"), &settings, &mut lines);
            for (name, stored) in &group.tenants {
                flatten(
                    &format!("tenant {name} {}", stored["state"]),
                    &stored["config"]["limits"],
                    &mut lines,
                );
            }
        }
        FixedPoint(
            lines
                .iter()
                .map(|line| without_hashes(&line.replace(namespace, "NAMESPACE")))
                .collect(),
        )
    }

    pub fn ensure_equals(&self, expected: &Self) -> Result<()> {
        let missing: Vec<_> = expected.0.difference(&self.0).take(8).collect();
        let extra: Vec<_> = self.0.difference(&expected.0).take(8).collect();
        ensure!(self == expected, "the fixed point differs: missing {missing:#?}, extra {extra:#?}");
        Ok(())
    }
}

fn flatten(path: &str, value: &Value, lines: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (key, field) in fields {
                let field = if VOLATILE_FIELDS.contains(&key.as_str()) {
                    &Value::Bool(true)
                } else {
                    field
                };
                flatten(&format!("{path}/{key}"), field, lines);
            }
        }
        Value::Array(items) => items
            .iter()
            .enumerate()
            .for_each(|(index, item)| flatten(&format!("{path}/{index}"), item, lines)),
        Value::Null => {}
        _ => lines.push(format!("{path} = {value}")),
    }
}

/// Masks hashes and UIDs: runs of at least 16 hexadecimal digits and hyphens.
pub fn without_hashes(line: &str) -> String {
    let runs = line.split(|letter: char| !letter.is_ascii_hexdigit() && letter != '-');
    runs.filter(|run| run.len() >= 16)
        .fold(line.to_owned(), |line, run| line.replace(run, "#"))
}
