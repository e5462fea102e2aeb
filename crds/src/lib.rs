//! The Kubernetes API of kvfleet: the custom resources of `kvfleet.dev/v1alpha1`.
//!
//! The crate contains the typed resources, their conditions and reasons, the names and labels of the objects created for them, and the
//! quantity and duration types. The `crdgen` binary generates the CRDs. The wire types of the data and admin ports are in `kvfleet-api`.
//!
//! A field is in the schema only if this release implements it. The API server rejects all others.

pub mod backup;
pub mod cluster;
pub mod conditions;
pub mod definition;
pub mod duration;
mod limits_page;
mod metadata_rules;
pub mod names;
pub mod quantity;
pub mod reference;
pub mod restore;
mod rules;
pub mod tenant;

use serde::Serialize;

pub use backup::{KvBackup, KvBackupSpec, KvBackupStatus};
pub use cluster::{KvCluster, KvClusterSpec, KvClusterStatus};
pub use restore::{KvRestore, KvRestoreSpec, KvRestoreStatus};
pub use tenant::{Tenant, TenantSpec, TenantStatus};

/// The API group of all resources.
pub const GROUP: &str = "kvfleet.dev";

/// The API version of all resources.
pub const VERSION: &str = "v1alpha1";

/// Returns the name of an enum value as written in a manifest, such as `IfNotPresent`.
pub fn variant_name(value: &impl Serialize) -> String {
    let name = serde_json::to_value(value).and_then(serde_json::from_value);
    name.expect("a unit variant serializes to a string")
}

/// Whether a field has its default value, and is therefore omitted from a manifest.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
