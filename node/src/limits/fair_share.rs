//! What tenants share: memory for bodies and answers, threads that read, a leader's memory for what is handed to it. One greedy tenant must not leave nothing to the others.
//!
//! In: how much a tenant wants, and until when it waits. Out: a [`Share`], given back when it is dropped. Absent: what is shared.
//!
//! A tenant may hold as much as is free (dynamic thresholds: Choudhury and Hahne, IEEE/ACM Transactions on Networking 6(2), 1998). So a
//! tenant alone has half of it, each of two has a third, each of `k` greedy ones one part in `k + 1`, and as much is left for the next
//! tenant that comes. No tenant waits behind another: each has a queue of its own, and the queues are served in turn.
//!
//! A share may grow, as a body does while it arrives. Many that are half grown could hold all that the tenant may have, each waiting for
//! the others. So what has something already goes before what has nothing, the oldest first, and one of them for each tenant may go
//! beyond the tenant's threshold until it is done.
//!
//! It costs one lock for each change, and at each return a look at the first in each queue that is not empty: no more than requests wait,
//! so no more than there are connections. The request that returns something pays.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tokio::{sync::oneshot, time::Instant};

use crate::state::TenantId;

/// A quantity in units of its own.
pub struct SharePool {
    state: Mutex<State>,
}

/// Nothing became free in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareTimeout;

/// What one request holds.
pub struct Share {
    pool: Arc<SharePool>,
    tenant: TenantId,
    /// Counts shares in the order in which they were asked for.
    id: u64,
    amount: u64,
}

/// Where a request stands in its tenant's queue: who holds something first, then who came first.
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
    /// The one share that may go beyond the threshold.
    overdraft: Option<u64>,
}

struct State {
    capacity: u64,
    held: u64,
    last_id: u64,
    /// Of tenants that hold or want something.
    accounts: HashMap<TenantId, Account>,
    /// Tenants whose queue is not empty, the next one first.
    round_robin: VecDeque<TenantId>,
}

impl SharePool {
    /// So much of it.
    pub fn new(capacity: u64) -> Arc<Self> {
        Arc::new(SharePool {
            state: Mutex::new(State {
                capacity,
                held: 0,
                last_id: 0,
                accounts: HashMap::new(),
                round_robin: VecDeque::new(),
            }),
        })
    }

    /// A share of this size, if the tenant may have it now.
    pub fn try_acquire(self: &Arc<Self>, tenant: TenantId, amount: u64) -> Option<Share> {
        let mut share = self.empty_share(tenant);
        share.try_grow(amount).then_some(share)
    }

    /// A share of this size, when the tenant may have it.
    ///
    /// # Errors
    /// [`ShareTimeout`] when that is not before `until`.
    pub async fn acquire(self: &Arc<Self>, tenant: TenantId, amount: u64, deadline: Instant) -> Result<Share, ShareTimeout> {
        let mut share = self.empty_share(tenant);
        share.grow(amount, deadline).await?;
        Ok(share)
    }

    pub(crate) fn held(&self) -> u64 {
        self.state().held
    }

    fn empty_share(self: &Arc<Self>, tenant: TenantId) -> Share {
        let mut state = self.state();
        state.last_id += 1;
        Share {
            pool: Arc::clone(self),
            tenant,
            id: state.last_id,
            amount: 0,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for Share {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Share({})", self.amount)
    }
}

impl Share {
    /// Whether it has been given what it lacks to this size.
    pub fn try_grow(&mut self, amount: u64) -> bool {
        let extra = amount.saturating_sub(self.amount);
        let granted = extra == 0 || self.pool.state().try_grant(self.tenant, self.key(), extra);
        if granted {
            self.amount += extra;
        }
        granted
    }

    /// Waits for what it lacks to this size.
    ///
    /// # Errors
    /// [`ShareTimeout`] when that does not come before `until`. It keeps what it has.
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
            let mut state = self.pool.state();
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
        // The sender is not dropped before it has sent: it is in the queue, or this turn takes it from there.
        let result = tokio::time::timeout_at(deadline, granted).await;
        guard.is_done = matches!(result, Ok(Ok(())));
        if guard.is_done { Ok(()) } else { Err(ShareTimeout) }
    }

    /// Gives back what is above this size.
    pub fn shrink(&mut self, amount: u64) {
        let excess = self.amount.saturating_sub(amount);
        if excess > 0 {
            self.amount -= excess;
            self.pool.state().release(self.tenant, excess);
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
            let mut state = self.pool.state();
            if let Some(account) = state.accounts.get_mut(&self.tenant) {
                account.overdraft = account.overdraft.filter(|overdraft| *overdraft != self.id);
            }
            state.release(self.tenant, self.amount);
        }
    }
}

/// A place in a queue, which is left when its request has gone.
struct WaitGuard<'a> {
    share: &'a Share,
    key: QueueKey,
    extra: u64,
    /// It has been granted, and its share has taken it over.
    is_done: bool,
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        if !self.is_done {
            let Share { pool, tenant, .. } = self.share;
            pool.state().cancel(*tenant, self.key, self.extra);
        }
    }
}

impl Account {
    /// Whether no waiting request of the tenant goes before this place. One that may go beyond the threshold must not wait behind one that may
    /// not, and that perhaps waits for it to be done.
    fn is_first_in_queue(&self, key: QueueKey) -> bool {
        let first = self.queue.keys().next();
        self.overdraft == Some(key.id) || first.is_none_or(|first| key < *first)
    }
}

impl State {
    /// Grants it at once, if no request of the same tenant goes before.
    fn try_grant(&mut self, tenant: TenantId, key: QueueKey, extra: u64) -> bool {
        let account = self.accounts.get(&tenant);
        let is_first = account.is_none_or(|account| account.is_first_in_queue(key));
        is_first && self.grant(tenant, key, extra)
    }

    fn grant(&mut self, tenant: TenantId, key: QueueKey, extra: u64) -> bool {
        let free = self.capacity.saturating_sub(self.held);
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

    /// Takes a request out of the queue; if it has been granted in the meantime, takes that back.
    fn cancel(&mut self, tenant: TenantId, key: QueueKey, extra: u64) {
        let Some(account) = self.accounts.get_mut(&tenant) else { return };
        match account.queue.remove(&key) {
            None => self.release(tenant, extra),
            Some(_) => {
                if account.queue.is_empty() {
                    self.round_robin.retain(|queued| *queued != tenant);
                }
                // Who stood behind it may want less.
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

    /// Grants what can be granted, one request of each tenant in turn.
    fn dispatch(&mut self) {
        // Less becomes free with each grant, so after a round without one there is none.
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

    /// Grants the request of the share that goes ahead, or else the first.
    fn grant_next(&mut self, tenant: TenantId) -> bool {
        let Some(account) = self.accounts.get(&tenant) else { return false };
        // It holds something, or it would not go ahead.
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
            // A caller that gives up takes its place out of the queue first, so there is one to receive it.
            let _ = granted.send(());
        }
        true
    }

    /// Forgets a tenant that neither holds nor wants anything.
    fn remove_if_idle(&mut self, tenant: TenantId) {
        let idle = |account: &Account| account.held == 0 && account.queue.is_empty();
        if self.accounts.get(&tenant).is_some_and(idle) {
            self.accounts.remove(&tenant);
        }
    }
}

#[cfg(test)]
mod tests;
