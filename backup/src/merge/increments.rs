//! Reads each increment of a plan once, and splits its entries by chain.

use std::{collections::BTreeMap, sync::Arc};

use kvfleet_api::backup::{Begin, Fingerprint, RangeDelete, TombstoneAge};

use super::{
    plan::{ChainId, Keep, MergePlan, PlannedChain, PlannedIncrement},
    runs::{Runs, Sorter, TempSpace},
    stream::{Cancellation, Item, Source, StreamReader},
};
use crate::error::{Error, Reason, Result};

/// The facts about a tenant that only its recovery point has. All are absent if the point has no section for it.
#[derive(Default)]
pub struct PointState {
    pub ranges: Vec<RangeDelete>,
    pub oldest_tombstone: Option<TombstoneAge>,
    pub notifications: Option<u32>,
    /// [`Begin::tenants`], also if there is no section.
    pub listed: Arc<[u32]>,
    pub(super) fingerprint: Option<Fingerprint>,
}

struct ChainState {
    planned: PlannedChain,
    /// The first error in one of its increments replaces the state.
    point: Result<PointState>,
}

pub(super) struct Split {
    chains: Vec<ChainState>,
    pub(super) runs: Runs,
}

impl Split {
    pub(super) fn chain(&self, id: ChainId) -> Result<(&PlannedChain, &PointState)> {
        let chain = self.chains.get(id.0);
        let chain = chain.ok_or_else(|| Error::internal("the chain belongs to another plan"))?;
        Ok((&chain.planned, chain.point.as_ref().map_err(Error::clone)?))
    }
}

struct Splitter<'a> {
    chains: Vec<ChainState>,
    /// The chains of each storage id, in any timeline.
    by_tenant: BTreeMap<u32, Vec<ChainId>>,
    sorter: Sorter,
    cancellation: &'a Cancellation,
}

/// Blocks. Fails only for an error that is not the fault of an object.
pub(super) fn split(source: &Source, plan: MergePlan, temp: &TempSpace, cancellation: &Cancellation) -> Result<Split> {
    let mut splitter = Splitter {
        chains: Vec::new(),
        by_tenant: BTreeMap::new(),
        sorter: Sorter::new(temp),
        cancellation,
    };
    for (number, planned) in plan.chains.into_iter().enumerate() {
        splitter.by_tenant.entry(planned.tenant.id).or_default().push(ChainId(number));
        let point = Ok(PointState::default());
        splitter.chains.push(ChainState { planned, point });
    }
    let mut pending: Vec<_> = plan.increments.values().flat_map(BTreeMap::values).collect();
    while !pending.is_empty() {
        let mut reader = source.open(pending.iter().flat_map(|planned| planned.parts.clone()).collect());
        let mut remaining = pending.into_iter();
        for planned in remaining.by_ref() {
            match splitter.read(&mut reader, planned) {
                Ok(()) => {}
                Err(error) if matches!(error.reason, Reason::Damaged | Reason::WrongKey) => {
                    planned.chains().for_each(|id| splitter.fail(id, &error));
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        pending = remaining
            .filter(|planned| planned.chains().any(|id| splitter.is_intact(id)))
            .collect();
    }
    Ok(Split {
        chains: splitter.chains,
        runs: splitter.sorter.finish()?,
    })
}

impl Splitter<'_> {
    fn is_intact(&self, id: ChainId) -> bool {
        self.chains.get(id.0).is_some_and(|chain| chain.point.is_ok())
    }

    fn fail(&mut self, id: ChainId, error: &Error) {
        if let Some(chain) = self.chains.get_mut(id.0).filter(|chain| chain.point.is_ok()) {
            chain.point = Err(error.clone());
        }
    }

    /// Returns the intact chains of a storage id that include the increment.
    fn chains_of(&self, tenant: u32, planned: &PlannedIncrement) -> Vec<ChainId> {
        let chains = self.by_tenant.get(&tenant).into_iter().flatten().copied();
        chains.filter(|id| planned.is_in(*id) && self.is_intact(*id)).collect()
    }

    /// Returns the state of a chain if the increment is its point.
    fn point(&mut self, id: ChainId, planned: &PlannedIncrement) -> Option<&mut PointState> {
        let chain = self.chains.get_mut(id.0)?;
        if chain.planned.point != planned.increment.id {
            return None;
        }
        chain.point.as_mut().ok()
    }

    fn read(&mut self, reader: &mut StreamReader, planned: &PlannedIncrement) -> Result<()> {
        let begin = reader.begin_increment(&planned.increment)?;
        let listed: Arc<[u32]> = begin.tenants.as_slice().into();
        for id in planned.chains() {
            if let Some(point) = self.point(id, planned) {
                point.listed = Arc::clone(&listed);
            }
            if let Some(chain) = self.chains.get(id.0).filter(|chain| !covers(&begin, &chain.planned)) {
                let mut error = reader.damaged(format_args!("does not cover the tenant {:?}", chain.planned.tenant.name));
                if chain.planned.keep == Keep::Changes {
                    error.reason = Reason::NoBackup;
                }
                self.fail(id, &error);
            }
        }

        // An entry belongs to the preceding section, which holds the changes of one tenant.
        let mut section_chains = Vec::new();
        loop {
            self.cancellation.check()?;
            match reader.next_item()? {
                Item::Section(section) => {
                    reader.restart_key_order();
                    section_chains = self.chains_of(section.id, planned);
                    for id in &section_chains {
                        if section.settings.is_some() {
                            self.sorter.push(id.settings_slot(), b"", reader.line())?;
                        }
                        if let Some(point) = self.point(*id, planned) {
                            point.notifications = section.notifications;
                            point.ranges.clone_from(&section.ranges);
                            point.oldest_tombstone.clone_from(&section.oldest_tombstone);
                        }
                    }
                }
                Item::Entry if section_chains.is_empty() => {}
                Item::Entry => {
                    let entry = reader.entry()?;
                    for id in &section_chains {
                        if self.chains.get(id.0).is_some_and(|chain| chain.planned.keep != Keep::Settings) {
                            self.sorter.push(id.entries_slot(), entry.key.as_bytes(), reader.line())?;
                        }
                    }
                }
                Item::Fingerprint(fingerprint) => {
                    for id in self.chains_of(fingerprint.id, planned) {
                        if let Some(point) = self.point(id, planned) {
                            point.fingerprint = Some(fingerprint.value);
                        }
                    }
                }
                Item::End(_) => return reader.finish(),
            }
        }
    }
}

/// Whether an increment has the changes of a chain's tenant. It need not know a tenant whose full copy started after its view.
fn covers(begin: &Begin, chain: &PlannedChain) -> bool {
    let id = chain.tenant.id;
    let is_included = begin.tenants.binary_search(&id).is_ok() && begin.omitted.iter().all(|omitted| omitted.id != id);
    is_included || begin.view < chain.full.from
}
