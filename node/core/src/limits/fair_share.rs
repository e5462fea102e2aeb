//! Per-tenant fair sharing of a resource: request and response memory, read threads, or the leader's memory for forwarded commands. A
//! tenant acquires a [`Share`] by a deadline and releases it on drop.
//!
//! A tenant may hold at most as much as is currently free (dynamic thresholds: Choudhury and Hahne, IEEE/ACM Transactions on Networking
//! 6(2), 1998). A single tenant therefore gets half of the capacity, two get a third each, and `k` greedy tenants get `1 / (k + 1)` each,
//! which leaves the same amount for a newcomer. No tenant waits behind another: each has its own queue, and the queues are served
//! round-robin.
//!
//! A share can grow, for example while a request body arrives. Many partly grown shares could use up the tenant's threshold and deadlock.
//! To prevent this, growing shares take priority over new ones, oldest first, and one share per tenant may exceed the threshold until it is
//! dropped.
//!
//! Each change takes one lock. Each release also checks the head of every non-empty queue, which is bounded by the number of waiting
//! requests and thus of connections. The releasing request does this work.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::Arc,
};

use tokio::{sync::oneshot, time::Instant};

use crate::{
    locked::Locked,
    runtime::memory::{Capacity, MemoryBudget},
    state::TenantId,
};

/// A resource, in arbitrary units, that is shared fairly among tenants.
pub struct SharePool {
    state: Locked<State>,
}

/// No capacity became available before the deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareTimeout;

/// The amount that one request holds. It is released on drop.
pub struct Share {
    pool: Arc<SharePool>,
    tenant: TenantId,
    /// Increases in order of creation.
    id: u64,
    amount: u64,
}

/// Orders a tenant's queue: growing shares before new ones, then oldest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct QueueKey {
    is_new: bool,
    id: u64,
}

struct Waiter {
    extra: u64,
    granted: oneshot::Sender<()>,
}

#[derive(Default)]
struct Account {
    held: u64,
    queue: BTreeMap<QueueKey, Waiter>,
    /// The id of the one share that may exceed the threshold.
    overdraft: Option<u64>,
}

struct State {
    capacity: Capacity,
    held: u64,
    last_id: u64,
    /// Only tenants that hold or wait for capacity.
    accounts: HashMap<TenantId, Account>,
    /// Tenants with a non-empty queue, in service order.
    round_robin: VecDeque<TenantId>,
}

impl SharePool {
    pub fn new(capacity: u64) -> Arc<Self> {
        Self::with_capacity(Capacity::Fixed(capacity))
    }

    /// Creates a pool of bytes that follows the memory limit. If it shrinks, existing shares stay valid and new ones wait.
    pub fn budgeted(part: fn(MemoryBudget) -> u64) -> Arc<Self> {
        Self::with_capacity(Capacity::Budgeted(part))
    }

    fn with_capacity(capacity: Capacity) -> Arc<Self> {
        Arc::new(SharePool {
            state: Locked::new(State {
                capacity,
                held: 0,
                last_id: 0,
                accounts: HashMap::new(),
                round_robin: VecDeque::new(),
            }),
        })
    }

    /// Acquires `amount` if the tenant may have it immediately.
    pub fn try_acquire(self: &Arc<Self>, tenant: TenantId, amount: u64) -> Option<Share> {
        let mut share = self.empty_share(tenant);
        share.try_grow(amount).then_some(share)
    }

    /// Waits until the tenant may have `amount`, or fails at `deadline`.
    pub async fn acquire(self: &Arc<Self>, tenant: TenantId, amount: u64, deadline: Instant) -> Result<Share, ShareTimeout> {
        let mut share = self.empty_share(tenant);
        share.grow(amount, deadline).await?;
        Ok(share)
    }

    pub fn held(&self) -> u64 {
        self.state.lock().held
    }

    fn empty_share(self: &Arc<Self>, tenant: TenantId) -> Share {
        let mut state = self.state.lock();
        state.last_id += 1;
        Share {
            pool: Arc::clone(self),
            tenant,
            id: state.last_id,
            amount: 0,
        }
    }
}

impl std::fmt::Debug for Share {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Share({})", self.amount)
    }
}

impl Share {
    /// Grows the share to `amount` if that is possible immediately.
    pub fn try_grow(&mut self, amount: u64) -> bool {
        let extra = amount.saturating_sub(self.amount);
        let granted = extra == 0 || self.pool.state.lock().try_grant(self.tenant, self.key(), extra);
        if granted {
            self.amount += extra;
        }
        granted
    }

    /// Waits until the share has grown to `amount`. On timeout it keeps its current size.
    pub async fn grow(&mut self, amount: u64, deadline: Instant) -> Result<(), ShareTimeout> {
        let extra = amount.saturating_sub(self.amount);
        if extra > 0 {
            self.wait(extra, deadline).await?;
            self.amount += extra;
        }
        Ok(())
    }

    async fn wait(&self, extra: u64, deadline: Instant) -> Result<(), ShareTimeout> {
        let key = self.key();
        let granted = {
            let mut state = self.pool.state.lock();
            if state.try_grant(self.tenant, key, extra) {
                return Ok(());
            }
            state.enqueue(self.tenant, key, extra)
        };
        let mut guard = WaitGuard {
            share: self,
            key,
            extra,
            is_done: false,
        };
        // The sender is never dropped unsent: it stays queued until it is granted or the guard removes it.
        let result = tokio::time::timeout_at(deadline, granted).await;
        guard.is_done = matches!(result, Ok(Ok(())));
        if guard.is_done { Ok(()) } else { Err(ShareTimeout) }
    }

    pub fn amount(&self) -> u64 {
        self.amount
    }

    /// Releases everything above `amount`.
    pub fn shrink(&mut self, amount: u64) {
        let excess = self.amount.saturating_sub(amount);
        if excess > 0 {
            self.amount -= excess;
            self.pool.state.lock().release(self.tenant, excess);
        }
    }

    fn key(&self) -> QueueKey {
        QueueKey {
            is_new: self.amount == 0,
            id: self.id,
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.amount > 0 {
            let mut state = self.pool.state.lock();
            if let Some(account) = state.accounts.get_mut(&self.tenant) {
                account.overdraft = account.overdraft.filter(|overdraft| *overdraft != self.id);
            }
            state.release(self.tenant, self.amount);
        }
    }
}

/// Removes a waiter from its queue when the request times out or is canceled.
struct WaitGuard<'a> {
    share: &'a Share,
    key: QueueKey,
    extra: u64,
    /// Set once the share owns the granted amount.
    is_done: bool,
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        if !self.is_done {
            let Share { pool, tenant, .. } = self.share;
            pool.state.lock().cancel(*tenant, self.key, self.extra);
        }
    }
}

impl Account {
    /// Checks that no waiter of the tenant precedes `key`. The overdraft share skips the queue, because the waiters ahead of it may be
    /// waiting for it to finish.
    fn is_first_in_queue(&self, key: QueueKey) -> bool {
        let first = self.queue.keys().next();
        self.overdraft == Some(key.id) || first.is_none_or(|first| key < *first)
    }
}

impl State {
    /// Grants `extra` immediately, unless a waiter of the same tenant comes first.
    fn try_grant(&mut self, tenant: TenantId, key: QueueKey, extra: u64) -> bool {
        let account = self.accounts.get(&tenant);
        let is_first = account.is_none_or(|account| account.is_first_in_queue(key));
        is_first && self.grant(tenant, key, extra)
    }

    fn grant(&mut self, tenant: TenantId, key: QueueKey, extra: u64) -> bool {
        let free = self.capacity.get().saturating_sub(self.held);
        if extra > free {
            return false;
        }
        let account = self.accounts.entry(tenant).or_default();
        if account.held.saturating_add(extra) > free {
            let overdraft = !key.is_new && *account.overdraft.get_or_insert(key.id) == key.id;
            if !overdraft {
                self.remove_if_idle(tenant);
                return false;
            }
        }
        account.held += extra;
        self.held += extra;
        true
    }

    fn enqueue(&mut self, tenant: TenantId, key: QueueKey, extra: u64) -> oneshot::Receiver<()> {
        let (granted, receiver) = oneshot::channel();
        let account = self.accounts.entry(tenant).or_default();
        if account.queue.is_empty() {
            self.round_robin.push_back(tenant);
        }
        account.queue.insert(key, Waiter { extra, granted });
        receiver
    }

    /// Dequeues a waiter, or releases its amount if it was granted in the meantime.
    fn cancel(&mut self, tenant: TenantId, key: QueueKey, extra: u64) {
        let Some(account) = self.accounts.get_mut(&tenant) else { return };
        match account.queue.remove(&key) {
            None => self.release(tenant, extra),
            Some(_) => {
                if account.queue.is_empty() {
                    self.round_robin.retain(|queued| *queued != tenant);
                }
                // The next waiter may need less.
                self.dispatch();
                self.remove_if_idle(tenant);
            }
        }
    }

    fn release(&mut self, tenant: TenantId, amount: u64) {
        self.held = self.held.saturating_sub(amount);
        if let Some(account) = self.accounts.get_mut(&tenant) {
            account.held = account.held.saturating_sub(amount);
        }
        self.dispatch();
        self.remove_if_idle(tenant);
    }

    /// Grants as many waiters as possible, one per tenant and round.
    fn dispatch(&mut self) {
        // Each grant reduces the free capacity, so a full round without a grant is final.
        let mut misses = 0;
        while misses < self.round_robin.len()
            && let Some(tenant) = self.round_robin.pop_front()
        {
            misses = if self.grant_next(tenant) { 0 } else { misses + 1 };
            if self.accounts.get(&tenant).is_some_and(|account| !account.queue.is_empty()) {
                self.round_robin.push_back(tenant);
            }
        }
    }

    /// Grants the overdraft share's request, or else the head of the queue.
    fn grant_next(&mut self, tenant: TenantId) -> bool {
        let Some(account) = self.accounts.get(&tenant) else { return false };
        // Only a share that already holds something can be the overdraft share.
        let overdraft = account.overdraft.map(|id| QueueKey { is_new: false, id });
        let overdraft = overdraft.filter(|key| account.queue.contains_key(key));
        let first = account.queue.keys().next().copied().filter(|first| Some(*first) != overdraft);
        overdraft.into_iter().chain(first).any(|key| self.grant_waiter(tenant, key))
    }

    fn grant_waiter(&mut self, tenant: TenantId, key: QueueKey) -> bool {
        let waiter = |state: &Self| state.accounts.get(&tenant)?.queue.get(&key).map(|waiter| waiter.extra);
        if !waiter(self).is_some_and(|extra| self.grant(tenant, key, extra)) {
            return false;
        }
        let waiter = self.accounts.get_mut(&tenant).and_then(|account| account.queue.remove(&key));
        if let Some(Waiter { granted, .. }) = waiter {
            // A canceled waiter dequeues itself first, so the receiver still exists.
            let _ = granted.send(());
        }
        true
    }

    fn remove_if_idle(&mut self, tenant: TenantId) {
        let idle = |account: &Account| account.held == 0 && account.queue.is_empty();
        if self.accounts.get(&tenant).is_some_and(idle) {
            self.accounts.remove(&tenant);
        }
    }
}

#[cfg(test)]
mod tests;
