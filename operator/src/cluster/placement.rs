//! Chooses the tenants that a spec moves, and their targets, without I/O. The controller and the previews share this code.

use std::{cmp::Reverse, collections::BTreeMap, fmt};

use kvfleet_crds::{KvClusterSpec, Tenant};
use serde::Serialize;

use super::shard::MAX_SHARDS;

/// The tenants of one shard, including released ones, but not those that have left.
#[derive(Clone, Debug, Default)]
pub struct ShardTenants {
    pub shard: u32,
    /// Whether less than a fifth of a member's volume is free.
    pub is_nearly_full: bool,
    pub tenants: Vec<TenantSize>,
}

#[derive(Clone, Debug)]
pub struct TenantSize {
    pub name: String,
    pub bytes: u64,
}

impl TenantSize {
    /// Reads the status of a Tenant that is placed on `shard`. The size is in steps of 1% of its quota.
    pub(super) fn on_shard(tenant: &Tenant, shard: u32) -> Option<Self> {
        let status = tenant
            .status
            .as_ref()
            .filter(|status| status.shard == Some(shard) && status.quota.is_some())?;
        Some(TenantSize {
            name: status.tenant_name.clone()?,
            bytes: status.usage.as_ref().and_then(|usage| usage.storage.bytes().ok()).unwrap_or(0),
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PlannedMove {
    pub tenant: String,
    pub from: u32,
    pub to: u32,
    pub bytes: u64,
}

impl fmt::Display for PlannedMove {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PlannedMove { tenant, to, bytes, .. } = self;
        let mebibytes = *bytes as f64 / f64::from(1 << 20);
        write!(
            formatter,
            "moving the tenant {tenant} to shard {to} ({mebibytes:.1} MiB ± 1% of its quota)"
        )
    }
}

/// Whether a volume of `size` bytes is chosen last.
pub(super) fn is_nearly_full(free_bytes: u64, size: u64) -> bool {
    free_bytes < size / 5
}

/// Returns the moves in order: pinned tenants, and then the tenants of surplus shards, highest shard and largest tenant first.
///
/// Like a new tenant, an unpinned one goes to the shard with the fewest tenants that is not nearly full. A shard that `shards` omits counts
/// as empty.
pub fn plan_moves(spec: &KvClusterSpec, shards: &[ShardTenants]) -> Vec<PlannedMove> {
    let count = spec.shards.unsigned_abs().clamp(1, MAX_SHARDS);
    let pins = spec.tenancy.placement.iter().filter(|pin| pin.shard < count);
    let pins: BTreeMap<&str, u32> = pins.map(|pin| (pin.tenant.as_str(), pin.shard)).collect();
    let is_full = |index| shards.iter().any(|shard| shard.shard == index && shard.is_nearly_full);
    let mut loads: Vec<(bool, usize, u32)> = (0..count).map(|index| (is_full(index), 0, index)).collect();
    let mut leaving = Vec::new();
    for ShardTenants { shard, tenants, .. } in shards {
        for tenant in tenants {
            let pin = pins.get(tenant.name.as_str()).copied();
            if let Some((_, tenants, _)) = loads.get_mut(pin.unwrap_or(*shard) as usize) {
                *tenants += 1;
            }
            if pin.map_or(*shard >= count, |pin| pin != *shard) {
                leaving.push((pin, *shard, tenant));
            }
        }
    }
    leaving.sort_by_key(|&(pin, from, tenant)| (pin.is_none(), Reverse((from, tenant.bytes)), &tenant.name));
    let mut lightest = || {
        loads.iter_mut().min().map_or(0, |(_, tenants, shard)| {
            *tenants += 1;
            *shard
        })
    };
    let moves = leaving.into_iter().map(|(pin, from, tenant)| PlannedMove {
        tenant: tenant.name.clone(),
        from,
        to: pin.unwrap_or_else(&mut lightest),
        bytes: tenant.bytes,
    });
    moves.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fixtures::cluster;

    /// Each letter is a tenant, and later letters are larger. A move is printed as tenant, source and target.
    fn plan(spec: &str, tenants: &[&str], full: Option<u32>) -> String {
        let size = |name: char| TenantSize {
            name: name.into(),
            bytes: name.into(),
        };
        let shards = (0..).zip(tenants).map(|(shard, names)| ShardTenants {
            shard,
            is_nearly_full: full == Some(shard),
            tenants: names.chars().map(size).collect(),
        });
        let moves = plan_moves(
            &cluster(&format!("{{storage: {{size: 1Gi}}, {spec}}}")).spec,
            &shards.collect::<Vec<_>>(),
        );
        let moves: Vec<_> = moves.iter().map(|one| format!("{}{}{}", one.tenant, one.from, one.to)).collect();
        moves.join(" ")
    }

    #[test]
    fn only_pins_and_surplus_shards_cause_moves() {
        assert_eq!(plan("shards: 3", &["abcd", ""], None), "");
        let pins = "shards: 3, tenancy: {placement: [{tenant: a, shard: 2}, {tenant: b, shard: 0}, {tenant: unknown, shard: 1}]}";
        assert_eq!(plan(pins, &["abcd", ""], Some(2)), "a02");
    }

    #[test]
    fn surplus_tenants_go_to_the_emptiest_shard_with_space() {
        let tenants = ["ab", "", "cd", "ef"];
        assert_eq!(plan("shards: 2", &tenants, None), "f31 e31 d20 c21");
        assert_eq!(plan("shards: 2", &tenants, Some(1)), "f30 e30 d20 c20");
        assert_eq!(
            plan("shards: 2, tenancy: {placement: [{tenant: c, shard: 0}]}", &tenants, None),
            "c20 f31 e31 d21"
        );
    }
}
