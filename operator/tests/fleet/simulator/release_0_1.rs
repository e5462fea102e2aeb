//! Behaviour specific to members of release 0.1.0: the fields that they support and the members that they can run with.

use serde_json::{Map, Value};

use super::state::{SimProcess, SimState};
use crate::objects::JsonExt;

const REPORT_FIELDS: &str = "clusterId shard id name version format state reason role ready term leader lastLogIndex appliedIndex \
                      appliedRevision members change storageUsed tenants";
const MEMBER_FIELDS: &str = "id name peer voter role lag heardMs";
const SETTINGS_FIELDS: &str = "generation logLevel sweepIntervalMs scanItems scanBytes requestTimeoutMs maxRequestTimeoutMs";
const TENANT_FIELDS: &str = "uid owner generation clusterGeneration credentialGeneration limits";
const LIMIT_FIELDS: &str = "quotaStorage quotaKeys maxKeyLength maxValueSize maxMetadataSize ttlDefaultMs ttlMaxMs access";

pub fn runs_in(process: &SimProcess) -> bool {
    process.version.starts_with("0.1.0")
}

/// Reduces a member report to the fields of 0.1.0.
pub fn report(current: &Value) -> Value {
    let select = |object: &Value, fields: &str| -> Map<String, Value> {
        let entries = fields
            .split(' ')
            .filter_map(|field| Some((field.to_owned(), object.get(field)?.clone())));
        entries.collect()
    };
    let mut report = select(current, REPORT_FIELDS);
    report["members"] = current.items("/members").map(|member| select(member, MEMBER_FIELDS)).collect();
    report.into()
}

/// Returns the first field of a request that 0.1.0 rejects as unknown.
pub fn unknown_field(route: (&str, &[&str]), body: &Value) -> Option<String> {
    let unknown = |object: &Value, fields: &str| {
        let names = object.as_object()?.keys();
        let unknown = names.filter(|name| !fields.split(' ').any(|field| field == *name));
        // The parsed body is sorted by name, but on the wire `maxListLength` comes first.
        unknown.min_by_key(|name| *name != "maxListLength").cloned()
    };
    match route {
        ("PUT", ["settings"]) => unknown(body, SETTINGS_FIELDS),
        ("PUT", ["tenants", _]) => unknown(body, TENANT_FIELDS).or_else(|| unknown(&body["limits"], LIMIT_FIELDS)),
        _ => None,
    }
}

/// Records a violation if the process starts alongside members of the other release, or as 0.1.0 on a migrated volume.
pub fn check_start(state: &mut SimState, process: &SimProcess) {
    if let Some(other) = state.processes.values().find(|other| runs_in(other) != runs_in(process)) {
        let violation = format!("{} started {} alongside {}", process.name, process.version, other.version);
        state.violations.insert(violation);
    }
    if !runs_in(process) {
        state.migrated.insert(process.volume.clone());
    } else if state.migrated.contains(&process.volume) {
        state.violations.insert(format!("{} started 0.1.0 on migrated data", process.name));
    }
}
