//! The mode and the status of a standby, which is a restore that keeps loading a backup until it is promoted.

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rules::{self, Rules};

/// The mode of a standby. It may change only in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum StandbyMode {
    /// Load each new recovery point, and serve nothing.
    Follow,
    /// Serve the tenants once the backup shows that the primary refuses their writes.
    Promote,
    /// Serve each tenant from its newest usable recovery point. Later writes to the primary are lost.
    Force,
}

/// The last report of a standby's Job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct StandbyStatus {
    /// The time of the report. It is renewed every 15 s. If it is older than a minute, the Job or the operator is not working.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reported_at: Option<Time>,

    /// The number of tenants that have a recovery point.
    pub loaded: u32,

    /// Whether the Job is loading a full copy. A new image or Secret then waits, because a restart would repeat that load.
    pub loading: bool,

    /// The number of tenants whose writes the primary refused at their recovery point. `Promote` waits until that is all of them.
    pub read_only: u32,

    /// The 100 tenants that are furthest behind, starting with those that are not loaded. Promoted tenants are omitted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tenants: Vec<StandbyTenantStatus>,
}

/// A tenant of a standby.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StandbyTenantStatus {
    /// The tenant's name, as in its URLs.
    pub name: String,

    /// The recovery point that the standby has. Its age is the tenant's lag. Absent until the tenant is loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<Time>,

    /// The time at which the loaded records last matched the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified_at: Option<Time>,

    /// Whether the primary refused the tenant's writes at the recovery point.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub read_only: bool,
}

impl StandbyStatus {
    /// Maximum length of `tenants`.
    pub const MAX_TENANTS: usize = 100;
    /// Interval at which the operator writes a report that changes no condition.
    pub const REFRESH_SECONDS: i64 = 15;

    /// Whether the report is too old to support the condition `Current`, which stays as it is while the operator is down.
    pub fn is_stale(&self, now: Timestamp) -> bool {
        let age = self.reported_at.as_ref().map(|time| now.as_second() - time.0.as_second());
        age.is_none_or(|age| age > 4 * Self::REFRESH_SECONDS)
    }
}

/// Returns the rules on the spec that concern `standby`.
pub(super) fn rules() -> Rules {
    let excludes = |field: &str, cause: &str| {
        let message = format!("standby and {field} may not both be set, because {cause}: remove {field}");
        rules::at_field(field, rules::rule(&format!("!has(self.standby) || !has(self.{field})"), &message))
    };
    let source = rules::rule(
        "!has(self.standby) || has(self.from.clusterId)",
        "standby needs from.clusterId: copy status.clusterId of the primary KvCluster",
    );
    let presence = rules::transition(
        "has(self.standby) == has(oldSelf.standby)",
        "standby may not be added or removed: to promote a standby, set it to Promote or Force",
    );
    let order = rules::transition(
        "!has(self.standby) || !has(oldSelf.standby) || self.standby == oldSelf.standby || oldSelf.standby == 'Follow' \
         || self.standby == 'Force'",
        "standby may change only from Follow to Promote or Force, and from Promote to Force: update your manifest. To cancel a \
         promotion that is still waiting, delete the KvRestore and create it again",
    );
    [
        excludes("time", "a standby follows the newest recovery point"),
        excludes("tenants", "a standby follows all tenants"),
        excludes("acknowledgeDataLoss", "a standby never replaces records"),
        rules::at_field("from.clusterId", source),
        rules::at_field("standby", [presence, order].concat()),
    ]
    .concat()
}
