//! The scripts of a tenant. A client that has used SCRIPT LOAD may never send the source again, so the scripts of EVAL are evicted first,
//! and then those of the connection that has loaded the most.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Instant,
};

use kvfleet_node_core::limits::fair_share::{Share, SharePool};
use kvfleet_node_state::state::TenantId;

use crate::{
    lua::Script,
    redis::{
        job::Client,
        retained::{Retained, USUAL_ENTRIES},
    },
};

/// Each eviction visits all loaded scripts.
const MAX_LOADED: usize = 4_096;

/// By digest.
pub(crate) struct Scripts {
    loaded: HashMap<String, LoadedScript>,
    evaluated: Retained<String, Arc<Script>>,
}

struct LoadedScript {
    script: Arc<Script>,
    reservation: Reservation,
    used_at: Instant,
}

/// The memory for one SCRIPT LOAD.
pub(crate) struct Reservation {
    memory: Share,
    owner: Weak<Client>,
}

impl Scripts {
    pub(crate) fn new(pool: &Arc<SharePool>, tenant: TenantId) -> Self {
        Scripts {
            loaded: HashMap::new(),
            evaluated: Retained::new(pool, tenant, USUAL_ENTRIES),
        }
    }

    pub(crate) fn get(&mut self, sha: &str) -> Option<Arc<Script>> {
        let Some(loaded) = self.loaded.get_mut(sha) else {
            return self.evaluated.get(sha).cloned();
        };
        loaded.used_at = Instant::now();
        Some(Arc::clone(&loaded.script))
    }

    pub(crate) fn is_loaded(&self, sha: &str) -> bool {
        self.loaded.contains_key(sha)
    }

    /// Evicts other scripts as needed. Returns `None` if the script does not fit alone.
    pub(crate) fn reserve(&mut self, script: &Script, owner: &Arc<Client>) -> Option<Reservation> {
        loop {
            if self.loaded.len() < MAX_LOADED
                && let Some(memory) = self.evaluated.reserve(script.source.len() as u64)
            {
                let owner = Arc::downgrade(owner);
                return Some(Reservation { memory, owner });
            }
            self.evict_loaded()?;
        }
    }

    /// Removes the least recently used script of the connection that holds the most memory. All closed connections count as one.
    fn evict_loaded(&mut self) -> Option<LoadedScript> {
        let owner = |loaded: &LoadedScript| {
            Some(&loaded.reservation.owner)
                .filter(|owner| owner.strong_count() > 0)
                .map(Weak::as_ptr)
        };
        let mut held = HashMap::new();
        for loaded in self.loaded.values() {
            let (bytes, oldest) = held.entry(owner(loaded)).or_insert((0, loaded));
            *bytes += loaded.reservation.memory.amount();
            if loaded.used_at < oldest.used_at {
                *oldest = loaded;
            }
        }
        let (_, victim) = held.into_values().max_by_key(|(bytes, _)| *bytes)?;
        let sha = victim.script.sha.clone();
        self.loaded.remove(&sha)
    }

    pub(crate) fn insert(&mut self, script: Arc<Script>, reservation: Option<Reservation>) {
        let sha = script.sha.clone();
        if let Some(reservation) = reservation {
            self.evaluated.remove(&sha);
            let used_at = Instant::now();
            self.loaded.insert(
                sha,
                LoadedScript {
                    script,
                    reservation,
                    used_at,
                },
            );
        } else {
            // A script that does not fit is like one that was evicted: EVALSHA fails with NOSCRIPT.
            let bytes = script.source.len() as u64;
            self.evaluated.insert(sha, script, bytes);
        }
    }

    pub(crate) fn clear(&mut self) {
        self.loaded = HashMap::new();
        self.evaluated.clear();
    }
}
