//! Decides which tenants and changes an increment covers, and writes it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Write,
    ops::ControlFlow,
    sync::Arc,
};

use kvfleet_api::backup::{
    Begin, ControlLine, IncrementRequest, MAX_INCREMENT_BYTES, OmissionReason, Omitted, Position, TenantFingerprint,
};

use super::{
    error::CopyError,
    key_set::{Event, KeySet},
    lines::{self, LineWriter},
};
use crate::{
    changefeed::Feeds,
    raft::ReadPoint,
    state::{Tenant, TenantId, View, Views},
};

/// Approximate length of an entry without its key, value and metadata.
const ENTRY_OVERHEAD_BYTES: u64 = 200;

/// The size limits of an increment, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct IncrementLimits {
    /// Memory for the keys.
    pub(super) keys: u64,
    /// History files to read.
    pub(super) history: u64,
    /// Entries of one tenant, if the increment is for the whole shard.
    pub(super) tenant: u64,
    /// All entries.
    pub(super) stream: u64,
}

impl IncrementLimits {
    pub(super) const DEFAULT: Self = IncrementLimits {
        keys: 16 << 20,
        history: 1 << 30,
        tenant: 64 << 20,
        stream: MAX_INCREMENT_BYTES,
    };
}

pub(super) struct Increment<'p> {
    point: &'p ReadPoint,
    from: Position,
    /// The requested tenants of the view.
    tenants: BTreeMap<TenantId, Arc<Tenant>>,
    omitted: BTreeMap<TenantId, OmissionReason>,
    keys: KeySet,
    /// The end of the covered changes.
    to: Position,
}

impl<'p> Increment<'p> {
    /// Collects and sizes the keys. Blocks.
    pub(super) fn collect(
        point: &'p ReadPoint,
        feeds: &Feeds,
        views: &Views,
        request: &IncrementRequest,
        limits: IncrementLimits,
    ) -> Result<Self, CopyError> {
        let view = &point.view;
        let from = request.from;
        let position = point.view.position();
        if position.revision < from.revision || position.time_ms < from.time_ms || view.revision_after_loss(from.revision).is_some() {
            return Err(CopyError::Diverged);
        }
        let tenants: Vec<_> = match request.tenant {
            Some(id) => view.tenant_by_id(TenantId(id)).into_iter().collect(),
            // A later recovery point of a tenant that has left would outrank those of its new shard.
            None => view.all_tenants().filter(|tenant| tenant.left_for().is_none()).cloned().collect(),
        };
        let mut increment = Increment {
            point,
            from,
            tenants: tenants.into_iter().map(|tenant| (tenant.id, tenant)).collect(),
            omitted: BTreeMap::new(),
            keys: KeySet::new(from, limits.keys),
            to: position,
        };
        increment.add_changes(feeds, views, request.from_is_view, limits.history)?;
        increment.add_tombstones()?;
        let tenant_limit = request.tenant.map_or(limits.tenant, |_| u64::MAX);
        let stream_limit = request.max_bytes.unwrap_or(u64::MAX).min(limits.stream);
        increment.limit_size(tenant_limit, stream_limit)?;
        increment.to = increment.keys.end(|time_ms| feeds.revision_before(time_ms)).unwrap_or(position);
        Ok(increment)
    }

    fn view(&self) -> &'p View {
        &self.point.view
    }

    fn covered(&self) -> Vec<TenantId> {
        self.tenants.keys().copied().filter(|id| !self.omitted.contains_key(id)).collect()
    }

    fn omit(&mut self, tenant: TenantId, reason: OmissionReason) {
        self.omitted.insert(tenant, reason);
        self.keys.take(tenant);
    }

    fn add_changes(&mut self, feeds: &Feeds, views: &Views, from_is_view: bool, scan_bytes: u64) -> Result<(), CopyError> {
        // Loaded records have no history.
        for tenant in self.tenants.values() {
            if tenant.restored.is_some_and(|restored| restored.revision > self.from.revision) {
                self.omitted.insert(tenant.id, OmissionReason::History);
            }
        }
        let tenants = self.covered();
        let through = self.view().revision();
        let history = feeds.changed_keys(&tenants, self.from, through, from_is_view, scan_bytes, &mut |change| {
            if self.keys.add(change.tenant, change.key, Event::change(change.position)) {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        if let Some(unread) = history.unread {
            self.keys.end_before(Event::change(unread));
        }
        // The history of a tenant that was deleted after the view may already be erased.
        let latest = views.latest();
        for tenant in tenants {
            if history.incomplete.contains(&tenant) || latest.tenant_by_id(tenant).is_none() {
                self.omit(tenant, OmissionReason::History);
            }
        }
        Ok(())
    }

    /// Adds the new tombstones, because a timestamped delete of an absent key is not in the history.
    fn add_tombstones(&mut self) -> Result<(), CopyError> {
        let view = self.view();
        for tenant in self.covered() {
            for tombstone in view.tombstones_since(tenant, self.from.time_ms) {
                let tombstone = tombstone?;
                // A tombstone from the future was loaded by a restore, so it is in the tenant's full copy.
                if tombstone.since_ms > view.clock_ms()
                    || !self.keys.add(tenant, tombstone.key.into(), Event::tombstone(tombstone.since_ms))
                {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Omits the tenants whose entries exceed `tenant_limit`, and cuts the others to `stream_limit`.
    fn limit_size(&mut self, tenant_limit: u64, stream_limit: u64) -> Result<(), CopyError> {
        let mut sizes = Vec::new();
        let mut totals = BTreeMap::<TenantId, u64>::new();
        for (tenant, key, event) in self.keys.iter() {
            let total = totals.entry(tenant).or_default();
            if *total <= tenant_limit {
                let bytes = self.view().key_bytes(tenant, key)? + ENTRY_OVERHEAD_BYTES;
                *total += bytes;
                sizes.push((tenant, event, bytes));
            }
        }
        for (tenant, _) in totals.into_iter().filter(|(_, total)| *total > tenant_limit) {
            self.omit(tenant, OmissionReason::Size);
        }
        let covered = sizes.into_iter().filter(|(tenant, ..)| !self.omitted.contains_key(tenant));
        let sizes = covered.map(|(_, event, bytes)| (event, bytes)).collect();
        self.keys.cut_to(sizes, stream_limit);
        Ok(())
    }

    /// Writes the first line and the sections, and frees the keys. Blocks.
    pub(super) fn write_sections(&mut self, lines: &mut LineWriter<impl Write>) -> Result<(), CopyError> {
        let view = self.view();
        let now_ms = self.point.now_ms;
        let omitted = self.omitted.iter().map(|(id, reason)| Omitted { id: id.0, reason: *reason });
        lines.control(&ControlLine::Begin(Begin {
            from: self.from,
            to: self.to,
            view: view.position(),
            index: view.applied().map_or(0, |applied| applied.index),
            read_at_ms: now_ms,
            tenants: self.tenants.keys().map(|id| id.0).collect(),
            omitted: omitted.collect(),
        }))?;
        for tenant in self.tenants.values().filter(|tenant| !self.omitted.contains_key(&tenant.id)) {
            let keys = self.keys.take(tenant.id);
            let mut section = lines::section(view, tenant)?;
            if view.settings_changed_after(tenant, self.from.revision)? {
                section.settings = Some(Box::new(view.tenant_settings(tenant)?));
            }
            // A change of the notifications takes no revision, so every increment has them.
            let is_empty = keys.is_empty() && tenant.notifications.0 == 0;
            if is_empty && section.settings.is_none() && section.ranges.is_empty() && section.oldest_tombstone.is_none() {
                continue;
            }
            lines.section(section, tenant)?;
            for key in keys.keys() {
                lines.entry(key, &view.key_state(tenant.id, key)?, now_ms)?;
            }
        }
        Ok(())
    }

    /// Writes the fingerprints of the covered tenants among `requested`, if the increment is a recovery point. Blocks.
    pub(super) fn write_fingerprints(
        &self,
        requested: &[u32],
        margin_ms: u64,
        is_needed: &dyn Fn() -> bool,
        lines: &mut LineWriter<impl Write>,
    ) -> Result<(), CopyError> {
        if self.to != self.view().position() {
            return Ok(());
        }
        let requested: BTreeSet<_> = requested.iter().copied().collect();
        for tenant in self.covered().into_iter().filter(|tenant| requested.contains(&tenant.0)) {
            // The client gets everything else before each pause.
            lines.send()?;
            let value = self
                .view()
                .fingerprint(tenant, self.point.now_ms.saturating_add(margin_ms), is_needed)?;
            let value = value.ok_or(CopyError::Interrupted)?;
            lines.control(&ControlLine::Fingerprint(TenantFingerprint { id: tenant.0, value }))?;
        }
        Ok(())
    }
}
