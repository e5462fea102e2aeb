//! A sealed stage, and the note in its seal.

use kvfleet_api::{
    backup::{Position, Seal, SealedStage, TenantSettings},
    tenant::{Access, TenantState},
};
use serde::{Deserialize, Serialize};

use crate::{
    catalog::Chain,
    error::{Error, Result},
    merge::PointState,
    repository::names::{Moment, TenantKey, Timeline},
};

/// A recovery point of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SourcePoint {
    pub(super) timeline: Timeline,
    /// The storage id on the primary.
    pub(super) id: u32,
    pub(super) position: Position,
    pub(super) time_ms: u64,
}

impl SourcePoint {
    pub(super) fn of(chain: &Chain<'_>) -> Self {
        SourcePoint {
            timeline: chain.timeline().clone(),
            id: chain.tenant.id,
            position: chain.point.id.to,
            time_ms: chain.point_ms(),
        }
    }

    pub(super) fn key(&self, name: &str) -> TenantKey {
        let name = name.to_owned();
        let id = self.id;
        TenantKey { name, id }
    }

    pub(super) fn moment(&self) -> Moment {
        let position = self.position;
        let time_ms = self.time_ms;
        Moment { position, time_ms }
    }

    pub(super) fn has_directory_of(&self, other: &SourcePoint) -> bool {
        (&self.timeline, self.id) == (&other.timeline, other.id)
    }
}

/// Numbers the round that leads to `position`. Every Job computes the same number without stored state.
///
/// The sum has no unit, and is only compared with other rounds of the same stage. A stage follows one timeline, in which neither field ever
/// decreases. So a later position has a higher sum, and equal sums mean equal positions.
///
/// Neither field is enough alone. From revision 40 at 1,000 ms (round 1,040), a write in the same millisecond leads to round 1,041. A
/// tombstone that is created 5 ms later without a revision leads to round 1,046.
pub(super) fn round_of(position: Position) -> u64 {
    position.revision.saturating_add(position.time_ms)
}

/// The facts about a tenant's settings that a promotion needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SettingsSummary {
    pub(super) owner: String,
    pub(super) read_only: bool,
    pub(super) has_users: bool,
}

impl SettingsSummary {
    pub(super) fn of(settings: &TenantSettings) -> Self {
        SettingsSummary {
            owner: settings.config.owner.clone(),
            read_only: settings.state == TenantState::Released || settings.config.limits.access != Access::ReadWrite,
            has_users: !settings.users.is_empty(),
        }
    }
}

/// The JSON of [`Seal::note`]. Members store it, so later releases must read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Note {
    pub(super) point: SourcePoint,
    pub(super) settings: SettingsSummary,
    pub(super) verified_ms: u64,
    /// Whether a verification has found other records than the backup has.
    pub(super) differs: bool,
}

impl Note {
    pub(super) fn decode(text: &str) -> Result<Self> {
        let unknown = |_| Error::invalid("a later release of kvbackup has loaded this standby; use that release");
        serde_json::from_str(text).map_err(unknown)
    }

    pub(super) fn encode(&self) -> String {
        serde_json::json!(self).to_string()
    }

    pub(super) fn seal(&self, state: &PointState, newest_revision: u64) -> Seal {
        let SourcePoint { position, time_ms, .. } = self.point;
        Seal {
            round: round_of(position),
            point_ms: time_ms,
            newest_revision: newest_revision.max(position.revision),
            ranges: state.ranges.clone(),
            tombstones_from_ms: state.oldest_tombstone.as_ref().map_or(position.time_ms, |oldest| oldest.since_ms),
            notifications: state.notifications.unwrap_or_default(),
            note: self.encode(),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Stage {
    pub(super) shard: u32,
    /// The stage as the shard has it.
    pub(super) stored: SealedStage,
    /// It may have the result of a verification that is not stored yet.
    pub(super) note: Note,
    /// Whether a commit discards the changes after the seal. It matters only while the stage is incomplete, and is then false
    /// only for a stored round that began below feature level 9.
    pub(super) is_atomic: bool,
}

impl Stage {
    pub(super) fn is_complete(&self) -> bool {
        self.stored.round == self.stored.seal.round
    }

    pub(super) fn id(&self) -> (u32, u32) {
        (self.shard, self.stored.storage_id)
    }

    pub(super) fn point(&self) -> &SourcePoint {
        &self.note.point
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn note_format_is_stable() {
        let json = serde_json::json!({
            "point": {
                "timeline": {"cluster": "c", "shard": 1, "startedMs": 2, "writer": "w"},
                "id": 3, "position": {"revision": 4, "timeMs": 5}, "timeMs": 6,
            },
            "settings": {"owner": "shop/acme", "readOnly": true, "hasUsers": false},
            "verifiedMs": 7, "differs": false,
        });
        let note: Note = serde_json::from_value(json.clone()).unwrap();
        let seal = note.seal(&PointState::default(), 0);
        assert_eq!((seal.round, seal.newest_revision, seal.note), (9, 4, json.to_string()));
    }
}
