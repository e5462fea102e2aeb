//! The records of one cache that were used least recently, in that order. In: a view, and what was read. Out: which records may make room for a
//! write. Absent: their removal (`state`).
//!
//! As Redis does it: a pool of cold records is filled by a look at many, and serves many writes. A look passes 10,000 records. Of a tenant with
//! fewer all are seen, and the choice is exact: whatever was used after the look is warmer than all that is in the pool, and what is in it is looked
//! at again before it is given away. A larger tenant is looked at in turns, ten thousand records at a time, and the coldest of those go.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use tokio::time::Instant;

use super::reads::{Recency, Used};
use crate::{
    state::{Bound, Room, Stocked, TenantId, View, Write},
    storage::StoreError,
};

/// Records that a pool keeps beyond what was asked for …
const KEPT: usize = 1_000;
/// … and how long their keys may be together.
const KEPT_BYTES: usize = 256 << 10;
/// Looks for one write.
const LOOKS: usize = 10;
/// For so long a record that was given to a write is not counted on for another one: most likely it is gone, or will be …
const GIVEN: Duration = Duration::from_millis(500);
/// … The other gets it all the same, in case that the first was refused, unless more writes than these have asked meanwhile.
const FEW: usize = 8;

/// What a write needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) tenant: TenantId,
    /// What it brings; nothing when the cache is to shrink, because its quota was lowered.
    pub(crate) room: Room,
    /// Records that it names: they stay.
    pub(crate) own: Vec<String>,
}

/// Cold records of one tenant.
#[derive(Default)]
pub(crate) struct Pool {
    /// Coldest first.
    cold: Vec<Cold>,
    /// Where the next look begins; empty at the beginning, and where one look sees all.
    from: String,
    /// When the last writes were answered.
    answered: Vec<Instant>,
}

struct Cold {
    record: Stocked,
    used: Used,
    given: Option<Instant>,
}

impl Cold {
    fn is_given(&self, now: Instant) -> bool {
        self.given.is_some_and(|given| is_recent(given, now))
    }
}

fn is_recent(then: Instant, now: Instant) -> bool {
    now.saturating_duration_since(then) < GIVEN
}

/// What was found for a write.
#[derive(Default)]
struct Chosen {
    /// Their places in the pool.
    places: Vec<usize>,
    room: Room,
    key_bytes: usize,
}

impl Chosen {
    fn is_enough(&self, need: &Need<'_>) -> bool {
        let lacks = need.lacks;
        let full = self.places.len() >= need.most || self.key_bytes >= Write::VICTIM_BYTES;
        full || (self.room.records >= lacks.records && self.room.bytes >= lacks.bytes)
    }
}

/// What a choice goes by.
struct Need<'w> {
    lacks: Room,
    /// So many records at most.
    most: usize,
    own: HashSet<&'w str>,
    now: Instant,
    /// Whether records that were given to others are given again.
    again: bool,
}

impl Pool {
    /// The keys of records that may go for this write, coldest first: enough of them, or all that there are. None when as many as a write may
    /// have would leave the cache above its quota: they would be logged and evicted for nothing, again and again. Blocks.
    ///
    /// # Errors
    /// Those of the store.
    pub(crate) fn choose(&mut self, view: &View, recency: &Recency, wanted: &Wanted, now: Instant) -> Result<Vec<String>, StoreError> {
        self.answered.retain(|then| is_recent(*then, now));
        let shrinks = wanted.room == Room::default();
        let mut need = Need {
            lacks: view.lacks(wanted.tenant, wanted.room),
            most: if shrinks { Bound::STEP.rows as usize } else { Write::VICTIMS },
            own: wanted.own.iter().map(String::as_str).collect(),
            now,
            again: self.answered.len() <= FEW,
        };
        let mut seen_all = false;
        for _ in 0..LOOKS {
            self.drop_warm(view, recency, wanted.tenant, &need)?;
            if self.pick(&need).is_enough(&need) || (seen_all && need.again) {
                break;
            }
            if seen_all {
                // More writers than records: they share what there is.
                need.again = true;
            } else {
                seen_all = self.look(view, recency, wanted.tenant, now)?;
            }
        }
        let chosen = self.pick(&need);
        if !shrinks && !self.helps(&chosen, view.lacks(wanted.tenant, Room::default())) {
            return Ok(Vec::new());
        }
        let mut keys = Vec::with_capacity(chosen.places.len());
        for place in chosen.places {
            if let Some(cold) = self.cold.get_mut(place) {
                cold.given = Some(now);
                keys.push(cold.record.key.clone());
            }
        }
        self.answered.push(now);
        self.cut(now);
        Ok(keys)
    }

    /// Whether a cache that is so far above its quota is within it without these.
    fn helps(&self, chosen: &Chosen, over: Room) -> bool {
        let bytes: u64 = chosen
            .places
            .iter()
            .filter_map(|place| self.cold.get(*place))
            .map(|cold| cold.record.bytes)
            .sum();
        chosen.places.len() as u64 >= over.records && bytes >= over.bytes
    }

    /// Drops those that would be picked and are gone or were used since, until none of them is.
    fn drop_warm(&mut self, view: &View, recency: &Recency, tenant: TenantId, need: &Need<'_>) -> Result<(), StoreError> {
        let mut looked_at = HashSet::new();
        loop {
            let mut warm = HashSet::new();
            for place in self.pick(need).places {
                let Some(Cold { record, used, .. }) = self.cold.get(place) else {
                    continue;
                };
                if !looked_at.insert(record.key.clone()) {
                    continue;
                }
                let read = recency.last_read(tenant, &record.key).is_some_and(|read| read > *used);
                if read || view.written_at(tenant, &record.key)? != Some(record.revision) {
                    warm.insert(record.key.clone());
                }
            }
            if warm.is_empty() {
                return Ok(());
            }
            self.cold.retain(|cold| !warm.contains(&cold.record.key));
        }
    }

    fn pick(&self, need: &Need<'_>) -> Chosen {
        let mut chosen = Chosen::default();
        for (place, cold) in self.cold.iter().enumerate() {
            if chosen.is_enough(need) {
                break;
            }
            let counts = !cold.is_given(need.now);
            if need.own.contains(cold.record.key.as_str()) || !(counts || need.again) {
                continue;
            }
            chosen.places.push(place);
            chosen.key_bytes += cold.record.key.len();
            if counts {
                chosen.room.records += 1;
                chosen.room.bytes += cold.record.bytes;
            }
        }
        chosen
    }

    /// Looks at the next records, and puts those into the pool that are not there. Whether these are all of the tenant.
    fn look(&mut self, view: &View, recency: &Recency, tenant: TenantId, now: Instant) -> Result<bool, StoreError> {
        let (records, next) = view.stock(tenant, &self.from)?;
        let is_all = self.from.is_empty() && next.is_none();
        self.from = next.unwrap_or_default();
        // What was known of them is old, but for who was given them.
        let mut known: HashMap<String, Cold> = self.cold.drain(..).map(|cold| (cold.record.key.clone(), cold)).collect();
        for record in records {
            let written = Used::written(record.revision);
            self.cold.push(Cold {
                used: recency.last_read(tenant, &record.key).map_or(written, |read| read.max(written)),
                given: known.remove(&record.key).and_then(|cold| cold.given),
                record,
            });
        }
        if !is_all {
            self.cold.extend(known.into_values().filter(|cold| !cold.is_given(now)));
        }
        self.cold.sort_by_key(|cold| cold.used);
        Ok(is_all)
    }

    /// Forgets the warmest.
    fn cut(&mut self, now: Instant) {
        let (mut kept, mut bytes) = (0, 0);
        self.cold.retain(|cold| {
            if !cold.is_given(now) {
                kept += 1;
                bytes += cold.record.key.len();
            }
            kept <= KEPT && bytes <= KEPT_BYTES
        });
        self.cold.shrink_to(2 * KEPT);
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::{Eviction, TenantConfig, TenantLimits};

    use super::*;
    use crate::{
        state::{Applied, Body, Command, Condition, Input, Kind, Machine, Operation, Proposal, Put, Ttl},
        storage::FjallStore,
    };

    const TENANT: TenantId = TenantId(1);

    /// A write may name victims with 1 MiB of keys: here that is half of the records.
    #[test]
    fn nothing_goes_for_a_write_that_has_no_room_all_the_same() {
        let directory = tempfile::tempdir().unwrap();
        let (mut machine, views) = Machine::open(FjallStore::open(directory.path()).unwrap()).unwrap();
        let mut index = 0;
        let mut run = |command| {
            index += 1;
            let proposal = Proposal { stamp_ms: 1, command };
            let id = Applied { term: 1, index };
            let body = Body::Proposal(proposal);
            machine.apply(vec![Input { id, body }]).unwrap();
        };
        let quota = |quota_keys| Command::PutTenant {
            name: "t".to_owned(),
            config: TenantConfig {
                uid: "uid".to_owned(),
                owner: "o".to_owned(),
                generation: 1,
                cluster_generation: 1,
                credential_generation: 1,
                previous_credential_issued_at: None,
                limits: TenantLimits {
                    quota_keys,
                    max_key_length: 2_048,
                    eviction: Eviction::LeastRecentlyUsed,
                    ..TenantLimits::default()
                },
            },
        };
        run(quota(1_100));
        let put = |number| {
            Operation::Put(Put {
                key: format!("{number:02000}"),
                value: "v".into(),
                kind: Kind::String,
                content_type: None,
                metadata: Vec::new(),
                ttl: Ttl::Default,
                condition: Condition::None,
            })
        };
        run(Command::Write(Write {
            operations: (0..1_100).map(put).collect(),
            ..Write::one(TENANT, put(0))
        }));
        let choose = |records| {
            let room = Room { records, bytes: records };
            let wanted = Wanted {
                tenant: TENANT,
                room,
                own: Vec::new(),
            };
            let chosen = Pool::default().choose(&views.latest(), &Recency::default(), &wanted, Instant::now());
            chosen.unwrap().len()
        };
        assert_eq!(choose(1), 1);
        run(quota(1_000));
        assert_eq!(choose(1), 101);
        run(quota(10));
        assert_eq!(choose(1), 0);
        assert_eq!(choose(0), Bound::STEP.rows as usize, "it shrinks in steps");
    }
}
