//! `spec.storage`: the storage engine, volume size, expansion and retention.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    quantity::Quantity,
    rules::{self, Rules},
};

/// The members' data storage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = storage_rules()))]
pub struct Storage {
    /// The storage engine: `file` (a volume per member) or `memory` (lost with the member's pod). It cannot change. Default file.
    ///
    /// With `memory`, a member whose pod is deleted restarts empty and copies its data from the others. If all pods stop at once, the data
    /// is lost: the cluster restarts empty, with a Warning event `DataLost`.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-validations" = rules::transition(
        "self == oldSelf", "storage.engine may not change: create another cluster with the engine you want"
    )))]
    pub engine: StorageEngine,

    /// The size of each member's volume, at least 64Mi: a quantity such as `10Gi`. Required.
    ///
    /// A larger size expands the volumes while the members run. It cannot shrink, except back to `status.volumeSize` after an expansion
    /// that did not happen. With `engine: memory` it cannot change, is at least 1Gi and counts as pod memory: if `resources` sets no
    /// memory, the pod requests the size plus 512Mi.
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("storage.size", "64Mi", "1Pi")))]
    pub size: Quantity,

    /// The StorageClass of the volumes. Default: the Kubernetes cluster's default class.
    ///
    /// After a change, the members move to new volumes, one at a time. That needs at least 3 replicas. Removing the field moves no member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), extend("x-kubernetes-validations" = rules::ratcheted(
        rules::OBJECT_NAME,
        "storage.storageClassName must be the name of a StorageClass: lower-case letters, digits, `-` and `.`",
    )))]
    pub storage_class_name: Option<String>,

    /// The VolumeAttributesClass of the volumes, which sets parameters such as IOPS. It needs Kubernetes 1.34. Default: none.
    ///
    /// A change modifies the volumes while the members run. Removing the field affects only new volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name(
        "storage.volumeAttributesClassName", "VolumeAttributesClass"
    )))]
    pub volume_attributes_class_name: Option<String>,

    /// Expands the volumes of a shard when one of them fills up. The StorageClass must allow volume expansion. Default: off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_grow: Option<AutoGrow>,

    /// Volume retention policy.
    #[serde(default)]
    pub retention: Retention,
}

impl Storage {
    /// Whether data is stored in the pods' memory instead of persistent volumes.
    pub fn is_in_memory(&self) -> bool {
        self.engine == StorageEngine::Memory
    }
}

fn storage_rules() -> Rules {
    let memory_rule = |field: &str, rule: &str, message: &str| {
        rules::at_field(field, rules::rule(&format!("self.engine != 'memory' || {rule}"), message))
    };

    [
        // The memory engine uses no volumes, and its size cannot grow.
        memory_rule(
            "volumeAttributesClassName",
            "!has(self.volumeAttributesClassName)",
            "storage.volumeAttributesClassName has no meaning with storage.engine memory, which uses no volumes: leave it out",
        ),
        memory_rule(
            "storageClassName",
            "!has(self.storageClassName)",
            "storage.storageClassName has no meaning with storage.engine memory, which uses no volumes: leave it out",
        ),
        memory_rule(
            "retention",
            "self.retention.whenDeleted != 'Delete'",
            "storage.retention has no meaning with storage.engine memory, whose data is always lost with the pods: leave it out",
        ),
        memory_rule(
            "size",
            &format!(
                "!{} || quantity(string(self.size)).compareTo(quantity('1Gi')) >= 0",
                rules::is_quantity("self.size")
            ),
            "storage.size must be at least 1Gi with storage.engine memory: the log, the journal and the reserve take about 300Mi of it",
        ),
        memory_rule(
            "size",
            "quantity(string(self.size)).compareTo(quantity(string(oldSelf.size))) <= 0",
            "storage.size may not grow with storage.engine memory: set it back, or create another cluster of the size you want",
        ),
        memory_rule(
            "autoGrow",
            "!has(self.autoGrow)",
            "storage.autoGrow has no meaning with storage.engine memory, which uses no volumes: leave it out",
        ),
        // The comparison is skipped for a malformed quantity, on which `quantity()` would fail.
        rules::at_field(
            "autoGrow.max",
            rules::rule(
                &format!(
                    "!has(self.autoGrow) || !{} || !{} || quantity(string(self.autoGrow.max)).compareTo(quantity(string(self.size))) >= 0",
                    rules::is_quantity("self.size"),
                    rules::is_quantity("self.autoGrow.max")
                ),
                "storage.autoGrow.max must be at least storage.size: raise it, or leave storage.autoGrow out",
            ),
        ),
    ]
    .concat()
}

/// A rule on the whole object, because it reads the status: an increase that never took effect on the volumes may be reverted.
pub(super) fn no_shrink_rule() -> Rules {
    let at_least = |other: &str| format!("quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.{other}))) >= 0");
    let rule = format!(
        "!{} || {} || (has(oldSelf.status) && has(oldSelf.status.volumeSize) && {})",
        rules::is_quantity("self.spec.storage.size"),
        at_least("spec.storage.size"),
        at_least("status.volumeSize")
    );
    let message = "storage.size may not shrink: a volume cannot be made smaller, so set it to the current size (status.volumeSize) or more";
    rules::at_field("spec.storage.size", rules::transition(&rule, message))
}

/// The progress of a change of `storage.storageClassName`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct VolumeChangeStatus {
    /// The StorageClass that every member moves to. Absent if the members keep their volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_class_name: Option<String>,

    /// The volume claims that are still to be replaced.
    // Always written: server-side apply turns an object that loses its last field into null, which the schema rejects.
    pub remaining: Vec<String>,
}

/// Automatic volume expansion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AutoGrow {
    /// The volume usage that triggers expansion, in percent, from 10 to 90. The member's reserve counts as used. Default 80.
    #[serde(default = "default_at_percent")]
    #[schemars(range(min = 10, max = 90))]
    pub at_percent: u32,

    /// The size of each step, in percent of the volume's file system, from 15 to 400. Default 20.
    #[serde(default = "default_by_percent")]
    #[schemars(range(min = 15, max = 400))]
    pub by_percent: u32,

    /// The maximum size: a quantity, at least `storage.size`. Required.
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("storage.autoGrow.max", "64Mi", "1Pi")))]
    pub max: Quantity,
}

fn default_at_percent() -> u32 {
    80
}

fn default_by_percent() -> u32 {
    20
}

/// The storage engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum StorageEngine {
    /// A persistent volume for each member.
    #[default]
    File,
    /// The memory of the member's pod.
    Memory,
}

/// Volume retention policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// The policy for the volumes when the KvCluster is deleted. Default Retain.
    ///
    /// Retain keeps them, and a new KvCluster of the same name recovers the data. Delete destroys them.
    #[serde(default)]
    pub when_deleted: WhenDeleted,

    /// The policy for the volume of a member that is removed by lowering `replicas` or `shards`: Retain or Delete. Default Retain.
    ///
    /// Delete removes it only after the member has left its group, and while all remaining members are caught up. The volumes of
    /// a removed shard are deleted after it has reported that it is empty, and its pods are gone.
    #[serde(default)]
    pub when_scaled: WhenScaled,
}

/// The policy for the volume of a member that is removed by a scale-down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum WhenScaled {
    /// Keep the volume. Its data becomes stale.
    #[default]
    Retain,
    /// Delete the volume.
    Delete,
}

/// The policy for the volumes when the KvCluster is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum WhenDeleted {
    /// Keep the volumes and their data.
    #[default]
    Retain,
    /// Delete the volumes and their data.
    Delete,
}
