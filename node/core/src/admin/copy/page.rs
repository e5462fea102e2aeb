//! Writes one page of a full copy.

use std::io::Write;

use kvfleet_api::backup::{Begin, ControlLine};

use super::{
    error::CopyError,
    lines::{self, LineWriter},
};
use crate::{raft::ReadPoint, state::Tenant};

/// Writes the records and tombstones after the key `after`, up to the entry that brings the page to `page_bytes`. Blocks.
pub(super) fn write(
    point: &ReadPoint,
    tenant: &Tenant,
    after: Option<&str>,
    page_bytes: u64,
    before_entry: impl Fn(),
    lines: &mut LineWriter<impl Write>,
) -> Result<(), CopyError> {
    let view = &point.view;
    let position = point.view.position();
    let mut section = lines::section(view, tenant)?;
    if after.is_none() {
        section.settings = Some(Box::new(view.tenant_settings(tenant)?));
    }
    lines.control(&ControlLine::Begin(Begin {
        from: position,
        to: position,
        view: position,
        index: view.applied().map_or(0, |applied| applied.index),
        read_at_ms: point.now_ms,
        tenants: vec![tenant.id.0],
        omitted: Vec::new(),
    }))?;
    lines.control(&ControlLine::Tenant(section))?;
    let mut written = Ok(());
    let next = view.visit_keys(tenant.id, after, |key, state| {
        before_entry();
        written = lines.entry(key, state, point.now_ms);
        written.is_ok() && lines.bytes() < page_bytes
    })?;
    written?;
    lines.end(next)
}
