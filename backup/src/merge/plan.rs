//! The chains to merge. A day's chain has thousands of increments, so each is stored once, with one bit for each chain.

use std::collections::BTreeMap;

use kvfleet_api::backup::Position;

use crate::{
    catalog::{Chain, Increment},
    repository::{
        PartRef,
        names::{FullId, IncrementId, Moment, TenantKey, Timeline},
    },
};

/// Identifies a chain within its [`MergePlan`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainId(pub(super) usize);

impl ChainId {
    pub(super) fn settings_slot(self) -> usize {
        2 * self.0
    }

    pub(super) fn entries_slot(self) -> usize {
        2 * self.0 + 1
    }
}

/// The part of a chain's increments that is stored for later. They are verified either way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    Settings,
    /// The settings and the entries.
    Entries,
    /// The same, for a chain without a full copy. Its tenant may have ended since the tenants were listed.
    Changes,
}

#[derive(Clone, Debug)]
pub(super) struct PlannedChain {
    pub(super) timeline: Timeline,
    pub(super) tenant: TenantKey,
    pub(super) keep: Keep,
    pub(super) manifest: String,
    pub(super) full: FullId,
    pub(super) completed: Moment,
    pub(super) full_bytes: u64,
    pub(super) point: IncrementId,
    /// The name of the point's last part.
    pub(super) point_name: String,
}

pub(super) struct PlannedIncrement {
    pub(super) increment: Increment,
    pub(super) parts: Vec<PartRef>,
    chains: Vec<u64>,
}

impl PlannedIncrement {
    pub(super) fn is_in(&self, chain: ChainId) -> bool {
        self.chains.get(chain.0 / 64).is_some_and(|word| word & (1 << (chain.0 % 64)) != 0)
    }

    pub(super) fn chains(&self) -> impl Iterator<Item = ChainId> {
        (0..self.chains.len() * 64).map(ChainId).filter(|chain| self.is_in(*chain))
    }

    fn add(&mut self, chain: ChainId) {
        self.chains.resize(chain.0 / 64 + 1, 0);
        if let Some(word) = self.chains.last_mut() {
            *word |= 1 << (chain.0 % 64);
        }
    }
}

/// Sorts increments by their end and then by their start, which is the order in which every chain applies them. The last field is the
/// storage id of a tenant's own increment.
type ApplyOrder = (Position, IncrementId, Option<u32>);

#[derive(Default)]
pub struct MergePlan {
    pub(super) chains: Vec<PlannedChain>,
    pub(super) increments: BTreeMap<Timeline, BTreeMap<ApplyOrder, PlannedIncrement>>,
}

impl MergePlan {
    pub fn add(&mut self, chain: &Chain<'_>, keep: Keep) -> ChainId {
        let id = ChainId(self.chains.len());
        let timeline = chain.timeline();
        let increments = self.increments.entry(timeline.clone()).or_default();
        for increment in &chain.increments {
            let order = (increment.id.to, increment.id, increment.is_own.then_some(chain.tenant.id));
            let planned = increments.entry(order).or_insert_with(|| PlannedIncrement {
                increment: Increment::clone(increment),
                parts: increment.parts(timeline, chain.tenant),
                chains: Vec::new(),
            });
            planned.add(id);
        }
        let last_part = chain.point.parts(timeline, chain.tenant).pop();
        self.chains.push(PlannedChain {
            timeline: timeline.clone(),
            tenant: chain.tenant.clone(),
            keep,
            manifest: chain.manifest_name(),
            full: chain.full,
            completed: chain.completed,
            full_bytes: chain.full_bytes,
            point: chain.point.id,
            point_name: last_part.map(|part| part.name).unwrap_or_default(),
        });
        id
    }
}
