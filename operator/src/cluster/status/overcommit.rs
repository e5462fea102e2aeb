//! Computes the QuotasExceedStorage condition, which does not affect Ready.

use kvfleet_crds::{
    cluster::Storage,
    conditions::{ConditionType, Observation, Reason, find},
    quantity::Quantity,
};

use crate::cluster::{
    observe::{Observed, volumes::Volumes},
    shard::shard,
};

const MIB: u64 = 1 << 20;

/// Keeps the reported condition until the Tenants have been listed, so that a restart of the operator does not repeat its event.
pub fn observation(observed: &Observed) -> Option<Observation> {
    let retained = shard(&observed.status).and_then(|own| own.retained.as_ref()?.storage.bytes().ok());
    let retained = retained.unwrap_or(0);
    let message = match observed.infra.quota_bytes {
        Some(quotas) => message(&observed.cluster.spec.storage, Volumes::of(observed).smallest(), quotas, retained)?,
        None => find(&observed.status.conditions, ConditionType::QUOTAS_EXCEED_STORAGE)?
            .message
            .clone(),
    };
    Some(Observation::new(
        ConditionType::QUOTAS_EXCEED_STORAGE,
        true,
        Reason::STORAGE_OVERCOMMITTED,
        message,
    ))
}

/// Compares the sum of a shard's quotas and retained bytes with the largest size that its volumes have, or may grow to.
fn message(storage: &Storage, volume_bytes: Option<u64>, quotas: u64, retained: u64) -> Option<String> {
    let needed = quotas.saturating_add(retained);
    let grown = storage.auto_grow.as_ref().and_then(|growth| growth.max.bytes().ok());
    let size = [storage.size.bytes().ok(), volume_bytes, grown].into_iter().flatten().max()?;
    if needed <= capacity(size) {
        return None;
    }

    let advised = Quantity::from(needed.saturating_mul(3).div_ceil(1 << 30).saturating_mul(1 << 30));
    let advised = advised.as_str();
    let remedy = if storage.is_in_memory() {
        format!("use a cluster with a spec.storage.size of {advised}")
    } else if grown.is_some() {
        format!("raise spec.storage.autoGrow.max to {advised}")
    } else {
        format!("raise spec.storage.size to {advised}")
    };
    let retained = match retained {
        0 => String::new(),
        bytes => format!(
            " and {} of retained data (status.retainedTenants)",
            Quantity::approximate(bytes).as_str()
        ),
    };
    let [needed, size, capacity] = [needed, size, capacity(size)].map(Quantity::approximate);
    Some(format!(
        "the Tenants' storage quotas{retained} add up to {}, but a volume of {} holds at most about {}, and a full volume refuses the \
         writes of all its tenants: lower the quotas, or {remedy}",
        needed.as_str(),
        size.as_str(),
        capacity.as_str()
    ))
}

/// Estimates the bytes of records that fit on a volume: its size without the member's default reserve and the Raft log.
fn capacity(size: u64) -> u64 {
    let reserve = (size / 8 + 61 * MIB).min(256 * MIB).max(size / 20);
    let log = (size / 10).min(400 * MIB);
    size.saturating_sub(reserve + log)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning(storage: &str, volume_mib: Option<u64>, quotas_mib: u64) -> Option<String> {
        let storage = serde_yaml::from_str(storage).unwrap();
        message(&storage, volume_mib.map(|size| size * MIB), quotas_mib * MIB, 0)
    }

    #[test]
    fn quotas_are_compared_with_the_largest_size_of_the_volumes() {
        let growing = "{size: 1Gi, autoGrow: {max: 10Gi}}";
        for (storage, volume, quotas, remedy) in [
            ("{size: 64Mi}", None, 0, None),
            ("{size: 1Gi}", None, 732, None),
            ("{size: 1Gi}", None, 733, Some("raise spec.storage.size to 3Gi")),
            ("{size: 1Gi}", Some(4_096), 2_048, None),
            (growing, None, 9_000, None),
            (growing, None, 10_240, Some("raise spec.storage.autoGrow.max to 30Gi")),
            ("{size: 2Gi, engine: memory}", None, 512, None),
            (
                "{size: 2Gi, engine: memory}",
                None,
                2_048,
                Some("use a cluster with a spec.storage.size of 6Gi"),
            ),
        ] {
            let warning = warning(storage, volume, quotas);
            let actual = warning.as_ref().and_then(|text| Some(text.split_once(", or ")?.1));
            assert_eq!(actual, remedy, "{quotas} MiB on {storage}");
        }
    }

    #[test]
    fn message_has_the_sum_and_the_capacity() {
        let warning = warning("{size: 1Gi}", None, 10_752).unwrap();
        assert!(
            warning.contains("add up to 10.5Gi, but a volume of 1Gi holds at most about 733Mi"),
            "{warning}"
        );
    }
}
