//! Checks the quotas for a long write, with the rule and in the order in which apply checks a write of one entry.

use kvfleet_api::tenant::TenantLimits;

use crate::state::{
    entries::{exemption::Exemption, refusal::Refusal},
    operation::checks::{self, ReplacedRow},
    rows::usage::QuotaUsage,
};

/// The effect of one operation on its tenant's usage.
pub(crate) struct UsageChange {
    pub(crate) replaced: Option<ReplacedRow>,
    /// `None` for a deletion.
    pub(crate) written: Option<WrittenRow>,
}

#[derive(Clone, Copy)]
pub(crate) struct WrittenRow {
    pub(crate) charge: u64,
    /// The part of `charge` that must fit in the quota. It is 0 for a paged collection that does not grow.
    pub(crate) checked_charge: u64,
}

/// Returns the refusal of the first change that does not fit.
pub(crate) fn check(limits: &TenantLimits, exemption: Exemption, mut usage: QuotaUsage, changes: &[UsageChange]) -> Result<(), Refusal> {
    let raised = exemption.raise(limits);
    for &UsageChange { replaced, written } in changes {
        if let Some(written) = written {
            let check = |limits| checks::quota(limits, usage, replaced, written.checked_charge);
            if raised.as_ref().is_none_or(|raised| check(raised).is_err()) {
                check(limits)?;
            }
        }

        // The deletion of an expired record leaves its row to the sweep.
        if let Some(replaced) = replaced.filter(|replaced| replaced.live || written.is_some()) {
            usage = usage.without(replaced);
        }
        if let Some(written) = written {
            usage.keys += 1;
            usage.bytes += written.charge;
        }
    }
    Ok(())
}
