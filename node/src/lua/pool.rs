//! Assigns the member's children to tenants.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{Arc, Condvar, MutexGuard, PoisonError},
    time::Instant,
};

use bytes::Bytes;
use kvfleet_node_state::resources::descriptors::FdBudget;
use kvfleet_redis::reply::Reply;
use kvfleet_sync::locked::Locked;

use super::{
    memory,
    sandbox::Sandbox,
    script::{Cancellation, Script, ScriptError},
};

const MAX_RUNNING: usize = 8;

/// The member's child processes: at most one per tenant. Eight run at a time, and callers wait in order of arrival.
pub struct Sandboxes {
    state: Arc<Locked<State>>,
    changed: Condvar,
    max_idle: usize,
}

impl Default for Sandboxes {
    fn default() -> Self {
        Self {
            state: Arc::default(),
            changed: Condvar::new(),
            max_idle: FdBudget::current().idle_scripts,
        }
    }
}

#[derive(Default)]
struct State {
    /// Children with their tenants.
    idle: Vec<(u64, Sandbox)>,
    /// Tenants that hold a lease.
    running: Vec<u64>,
    /// Ticket and tenant of each blocked thread, in order of arrival.
    waiting: Vec<(u64, u64)>,
    last_ticket: u64,
}

impl State {
    fn next_ticket(&self) -> Option<u64> {
        let (ticket, _) = self.waiting.iter().find(|(_, tenant)| !self.running.contains(tenant))?;
        (self.running.len() < MAX_RUNNING).then_some(*ticket)
    }

    fn take_idle(&mut self, tenant: u64) -> Option<Sandbox> {
        let position = self.idle.iter().position(|(owner, _)| *owner == tenant)?;
        Some(self.idle.swap_remove(position).1)
    }

    /// Ends random idle children until the others fit. If tenants take turns, the least recently used child is the next one needed.
    fn trim_idle(&mut self, max_idle: usize) {
        while self.idle.len() > max_idle.max(1) || self.idle_bytes() > memory::max_idle_bytes() {
            self.idle.swap_remove(RandomState::new().hash_one(()) as usize % self.idle.len());
        }
    }

    fn idle_bytes(&self) -> u64 {
        self.idle.iter().map(|(_, sandbox)| sandbox.private_bytes()).sum()
    }
}

impl Sandboxes {
    /// Checks that the script compiles. Blocks until `deadline` at most.
    pub fn compile(&self, tenant: u64, script: &Script, deadline: Instant) -> Result<(), ScriptError> {
        self.with_sandbox(tenant, deadline, |sandbox| sandbox.compile(script))
    }

    /// Runs the script, and passes each of its commands to `call`. A Lua error is an error reply. Blocks until the deadline at most.
    pub fn run(
        &self,
        tenant: u64,
        script: &Script,
        keys: &[Bytes],
        arguments: &[Bytes],
        cancellation: &Cancellation,
        call: &mut dyn FnMut(Vec<Bytes>) -> Option<Reply>,
    ) -> Result<Reply, ScriptError> {
        self.with_sandbox(tenant, (cancellation.deadline)(), |sandbox| {
            sandbox.run(script, keys, arguments, cancellation, call)
        })
    }

    /// Ends the tenant's child if it is idle. Does not block.
    pub fn release(&self, tenant: u64) {
        self.lock().take_idle(tenant);
    }

    fn with_sandbox<T>(
        &self,
        tenant: u64,
        deadline: Instant,
        mut work: impl FnMut(&mut Sandbox) -> Result<T, ScriptError>,
    ) -> Result<T, ScriptError> {
        let mut lease = self.acquire(tenant, deadline).ok_or(ScriptError::Busy)?;
        loop {
            let reused = lease.sandbox.is_some();
            let mut sandbox = lease.sandbox.take().map_or_else(|| self.start(deadline), Ok)?;
            sandbox.begin(deadline);
            let result = work(&mut sandbox);
            if reused && sandbox.ended_while_idle() {
                continue;
            }
            if matches!(result, Ok(_) | Err(ScriptError::Compile(_))) && sandbox.is_reusable() {
                sandbox.end();
                lease.sandbox = Some(sandbox);
            }
            return result;
        }
    }

    fn start(&self, deadline: Instant) -> Result<Sandbox, ScriptError> {
        let state = Arc::downgrade(&self.state);
        let max_idle = self.max_idle;
        let make_room = move || {
            if let Some(state) = state.upgrade() {
                state.lock().trim_idle(max_idle);
            }
        };
        Sandbox::start(deadline, Box::new(make_room))
    }

    fn acquire(&self, tenant: u64, deadline: Instant) -> Option<Lease<'_>> {
        let timeout = deadline.checked_duration_since(Instant::now())?;
        let mut state = self.lock();
        state.last_ticket += 1;
        let ticket = state.last_ticket;
        state.waiting.push((ticket, tenant));
        let waited = self
            .changed
            .wait_timeout_while(state, timeout, |state| state.next_ticket() != Some(ticket));
        let (mut state, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        state.waiting.retain(|(other, _)| *other != ticket);
        self.notify(&state);
        if wait.timed_out() {
            return None;
        }
        state.running.push(tenant);
        let sandbox = state.take_idle(tenant);
        Some(Lease {
            pool: self,
            tenant,
            sandbox,
        })
    }

    fn notify(&self, state: &State) {
        // A notification is a system call even if no thread waits.
        if !state.waiting.is_empty() {
            self.changed.notify_all();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// A tenant's right to run one child. Dropping it returns the child to the pool.
struct Lease<'a> {
    pool: &'a Sandboxes,
    tenant: u64,
    sandbox: Option<Sandbox>,
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let mut state = self.pool.lock();
        state.running.retain(|tenant| *tenant != self.tenant);
        if let Some(sandbox) = self.sandbox.take() {
            state.idle.push((self.tenant, sandbox));
            state.trim_idle(self.pool.max_idle);
        }
        self.pool.notify(&state);
    }
}

#[cfg(test)]
mod tests {
    use std::{thread, time::Duration};

    use super::*;

    #[test]
    fn free_slot_goes_to_the_first_waiter_whose_tenant_has_none() {
        let pool = Sandboxes::default();
        let acquire = |tenant, milliseconds| pool.acquire(tenant, Instant::now() + Duration::from_millis(milliseconds));
        let mut leases: Vec<_> = (0..8).map(|tenant| acquire(tenant, 60_000).unwrap()).collect();
        assert!(acquire(8, 1).is_none());
        let order = Locked::new(Vec::new());
        let run = |tenant| drop(acquire(tenant, 60_000).inspect(|_| order.lock().push(tenant)));
        thread::scope(|scope| {
            for (earlier, tenant) in [0, 10, 9, 11].into_iter().enumerate() {
                let waiter = scope.spawn(move || run(tenant));
                while pool.lock().waiting.len() <= earlier && !waiter.is_finished() {
                    thread::sleep(Duration::from_millis(1));
                }
            }
            leases.pop();
            run(7);
            leases.clear();
        });
        assert_eq!(*order.lock(), [10, 9, 11, 7, 0]);
    }
}
