//! The objects of one timeline, grouped into increments and full copies. An increment takes about 100 bytes.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use kvfleet_api::backup::Position;

use crate::{
    error::Result,
    repository::{
        ObjectInfo, PartRef, Repository,
        names::{EndCause, Ending, FullFile, FullId, IncrementFile, IncrementId, Moment, Object, TenantKey, Timeline},
    },
};

/// An increment whose last part exists. Reading it reveals whether an earlier part is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Increment {
    pub id: IncrementId,
    pub ending: Ending,
    /// The storage ids that it does not cover.
    pub omitted: Box<[u32]>,
    /// Whether it is an increment of one tenant.
    pub is_own: bool,
    last_part: u32,
    encrypted: bool,
}

impl Increment {
    /// Returns the view that its entries come from.
    pub fn view(&self) -> Position {
        match self.ending {
            Ending::Cut(view) => view,
            Ending::Point | Ending::Checked => self.id.to,
        }
    }

    pub fn is_point(&self) -> bool {
        !matches!(self.ending, Ending::Cut(_))
    }

    pub fn moment(&self) -> Moment {
        let (position, time_ms) = (self.id.to, self.id.read_at_ms);
        Moment { position, time_ms }
    }

    /// Returns its parts in order. `tenant` is ignored for an increment of the whole shard.
    pub fn parts(&self, timeline: &Timeline, tenant: &TenantKey) -> Vec<PartRef> {
        let part = |number| {
            let (last, encrypted) = ((number == self.last_part).then_some(self.ending), self.encrypted);
            let file = IncrementFile::Part { number, last, encrypted };
            PartRef {
                name: timeline.name(&Object::Increment(self.is_own.then(|| tenant.clone()), self.id, file)),
                last: last.is_some(),
                sha256: None,
            }
        };
        (0..=self.last_part).map(part).collect()
    }
}

/// A full copy, which may be incomplete or retired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Full {
    /// The moment of the last page. `None` if there is no manifest.
    pub completed: Option<Moment>,
    /// The newest point that a drill has restored from it.
    pub verified: Option<Moment>,
    /// The time at which it was pruned.
    pub retired_ms: Option<u64>,
    /// The size of its objects.
    pub bytes: u64,
    /// The time of its newest object, by the clock of the store.
    pub modified_ms: u64,
}

/// The objects in a tenant's directory.
#[derive(Clone, Debug, Default)]
pub struct TenantIndex {
    pub fulls: BTreeMap<FullId, Full>,
    /// Ordered by id.
    pub increments: Vec<Increment>,
    pub end: Option<(EndCause, Moment)>,
}

#[derive(Clone, Debug)]
pub struct TimelineIndex {
    pub timeline: Timeline,
    /// The increments of the whole shard, ordered by id.
    pub increments: Vec<Increment>,
    pub tenants: BTreeMap<TenantKey, TenantIndex>,
    /// The size of all objects.
    pub bytes: u64,
}

impl TimelineIndex {
    pub async fn load(repository: &Repository, timeline: &Timeline) -> Result<Self> {
        let mut builder = IndexBuilder::new(timeline);
        let mut objects = repository.list(&builder.prefix);
        while let Some(object) = objects.try_next().await? {
            builder.add(&object);
        }
        Ok(builder.finish())
    }

    /// Returns the position up to which the shard's increments reach.
    pub fn position(&self) -> Option<Position> {
        self.increments.iter().map(|increment| increment.id.to).max()
    }

    /// Returns the highest revision that any object has read.
    pub fn newest_revision(&self) -> u64 {
        let own = self.tenants.values().flat_map(|tenant| &tenant.increments);
        let views = self.increments.iter().chain(own).map(Increment::view);
        let fulls = self.tenants.values().flat_map(|tenant| tenant.fulls.values());
        let pages = fulls.filter_map(|full| Some(full.completed?.position));
        views.chain(pages).map(|view| view.revision).max().unwrap_or_default()
    }
}

struct IndexBuilder {
    index: TimelineIndex,
    prefix: String,
    omitted: BTreeMap<IncrementId, Vec<u32>>,
}

impl IndexBuilder {
    fn new(timeline: &Timeline) -> Self {
        IndexBuilder {
            index: TimelineIndex {
                timeline: timeline.clone(),
                increments: Vec::new(),
                tenants: BTreeMap::new(),
                bytes: 0,
            },
            prefix: format!("{timeline}/"),
            omitted: BTreeMap::new(),
        }
    }

    fn add(&mut self, info: &ObjectInfo) {
        let Some(object) = info.name.strip_prefix(&self.prefix).and_then(Object::parse) else {
            return;
        };
        self.index.bytes += info.bytes;
        match object {
            Object::Increment(_, id, IncrementFile::Without(omitted)) => self.omitted.entry(id).or_default().push(omitted),
            Object::Increment(tenant, id, IncrementFile::Part { number, last, encrypted }) => {
                let Some(ending) = last else { return };
                let increment = Increment {
                    id,
                    ending,
                    omitted: Box::default(),
                    is_own: tenant.is_some(),
                    last_part: number,
                    encrypted,
                };
                match tenant {
                    Some(tenant) => self.index.tenants.entry(tenant).or_default().increments.push(increment),
                    None => self.index.increments.push(increment),
                }
            }
            Object::Full(tenant, id, file) => {
                let full = self.index.tenants.entry(tenant).or_default().fulls.entry(id).or_default();
                full.bytes += info.bytes;
                full.modified_ms = full.modified_ms.max(info.modified_ms);
                match file {
                    FullFile::Part { .. } => {}
                    FullFile::Manifest(moment) => full.completed = Some(moment),
                    FullFile::Verified(moment) => full.verified = full.verified.max(Some(moment)),
                    FullFile::Retired(time_ms) => full.retired_ms = full.retired_ms.max(Some(time_ms)),
                }
            }
            // Of two markers, the later one knows of a longer existence.
            Object::End(tenant, cause, moment) => {
                let end = &mut self.index.tenants.entry(tenant).or_default().end;
                if end.is_none_or(|(_, other)| other < moment) {
                    *end = Some((cause, moment));
                }
            }
        }
    }

    fn finish(mut self) -> TimelineIndex {
        let own = self.index.tenants.values_mut().map(|tenant| &mut tenant.increments);
        for increments in own.chain([&mut self.index.increments]) {
            increments.sort_unstable_by_key(|increment| increment.id);
            increments.shrink_to_fit();
            for increment in increments {
                increment.omitted = self.omitted.remove(&increment.id).unwrap_or_default().into();
            }
        }
        self.index
    }
}
