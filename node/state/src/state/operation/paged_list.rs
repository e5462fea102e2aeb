//! Pushes to and pops from a paged list. Every member edits the tree, so the pages that it produces are part of the format.

use bytes::Bytes;
use kvfleet_api::{Code, tenant::bounds};
use kvfleet_collections::{Error, collection::End, tree::Item};

use super::key_slot::PagedEdit;
use crate::state::batch::Batch;
use crate::state::collection::BorrowedCollection;
use crate::state::entries::refusal::{ApplyError, Refusal};
use crate::state::rows::{
    list::{self, ListEnd},
    pages::{PageWrite, Paged},
};
use crate::state::tenants::Tenant;

/// Each pushed element rebuilds a leaf. Counting it as a read of this size limits a write to about 130,000 of them.
const PUSH_COST_BYTES: u64 = 256;

/// `values` is a JSON array of strings.
pub(super) fn push(batch: &mut Batch, tenant: &Tenant, paged: &Paged, end: ListEnd, values: &[u8]) -> Result<PagedEdit, ApplyError> {
    let limits = &tenant.config.limits;
    let mut items = Vec::new();
    let add = |element: &str| items.push(Item::from_json(serde_json::Value::from(element).to_string().as_bytes(), None));
    list::for_each(values, add).map_err(|_| Refusal::NotAList)?;
    if paged.count.saturating_add(items.len() as u64) > limits.max_list_length {
        let limit = limits.max_list_length;
        return Err(Refusal::ListTooLong { limit }.into());
    }
    // The header has only the size of the JSON, so the limit on the sum of the elements applies to the new ones alone.
    let text_bytes: u64 = items.iter().map(|item| item.json().len() as u64 + 1).sum();
    if list::charge(values) > Some(limits.max_value_size) || paged.bytes.saturating_add(text_bytes) > list::text_limit(limits) {
        let limit = limits.max_value_size;
        return Err(Refusal::ValueTooLarge { limit }.into());
    }
    batch.charge_read(items.len() as u64 * PUSH_COST_BYTES);
    edit(batch, tenant, paged, |list| {
        items.iter().try_for_each(|item| list.push(tree_end(end), item))
    })
}

/// Also returns the removed elements, as comma-separated JSON strings.
pub(super) fn pop(batch: &mut Batch, tenant: &Tenant, paged: &Paged, end: ListEnd, count: u32) -> Result<(PagedEdit, Bytes), ApplyError> {
    let budget = batch.charge_pop(count)?;
    let mut popped = Vec::new();
    let edited = edit(batch, tenant, paged, |list| {
        for _ in 0..count {
            if popped.len() as u64 > budget {
                break;
            }
            let Some(item) = list.pop(tree_end(end), 1)?.pop() else { break };
            // Fails unless the element is a string.
            item.name()?;
            popped.extend((!popped.is_empty()).then_some(b','));
            popped.extend_from_slice(item.json());
        }
        Ok(())
    })?;
    batch.charge_popped(popped.len() as u64)?;
    Ok((edited, popped.into()))
}

fn edit(
    batch: &mut Batch,
    tenant: &Tenant,
    old: &Paged,
    change: impl FnOnce(&mut BorrowedCollection<'_>) -> Result<(), Error>,
) -> Result<PagedEdit, ApplyError> {
    let changes = batch.with_paged_list(tenant.id, old, |mut list| change(&mut list).and_then(|()| list.changes()))?;
    let changes = changes.map_err(|error| match error {
        Error::Aborted(problem) if problem.code == Code::ValueTooLarge => Refusal::ValueTooLarge {
            limit: bounds::VALUE_SIZE_MAX,
        },
        _ => Refusal::DamagedCollection,
    })?;
    Ok(PagedEdit {
        paged: Paged::new(old.id, changes.summary),
        pages: changes
            .pages
            .into_iter()
            .map(|(number, value)| PageWrite { number, value })
            .collect(),
        growth: changes.summary.bytes.saturating_sub(old.bytes),
    })
}

fn tree_end(end: ListEnd) -> End {
    match end {
        ListEnd::Head => End::Head,
        ListEnd::Tail => End::Tail,
    }
}
