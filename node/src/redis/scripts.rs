//! The scripts of a tenant. Only those of EVAL are evicted: a client that has used SCRIPT LOAD may never send the source again.

use std::{collections::HashMap, sync::Arc};

use super::retained::{Retained, USUAL_ENTRIES};
use crate::{
    limits::fair_share::{Share, SharePool},
    lua::Script,
    state::TenantId,
};

/// By digest.
pub(super) struct Scripts {
    loaded: HashMap<String, (Arc<Script>, Share)>,
    evaluated: Retained<String, Arc<Script>>,
}

impl Scripts {
    pub(super) fn new(pool: &Arc<SharePool>, tenant: TenantId) -> Self {
        Scripts {
            loaded: HashMap::new(),
            evaluated: Retained::new(pool, tenant, USUAL_ENTRIES),
        }
    }

    pub(super) fn get(&mut self, sha: &str) -> Option<Arc<Script>> {
        self.loaded
            .get(sha)
            .map(|(script, _)| script)
            .or_else(|| self.evaluated.get(sha))
            .cloned()
    }

    pub(super) fn is_loaded(&self, sha: &str) -> bool {
        self.loaded.contains_key(sha)
    }

    /// Returns the memory for SCRIPT LOAD, or `None` if loaded scripts fill the tenant's share.
    pub(super) fn reserve(&mut self, script: &Script) -> Option<Share> {
        self.evaluated.reserve(script.source.len() as u64)
    }

    /// Without reserved `memory`, the script may be evicted. EVALSHA then fails with NOSCRIPT, as it does if the script does not fit.
    pub(super) fn insert(&mut self, script: Arc<Script>, memory: Option<Share>) {
        let sha = script.sha.clone();
        if let Some(memory) = memory {
            self.evaluated.remove(&sha);
            self.loaded.insert(sha, (script, memory));
        } else {
            let bytes = script.source.len() as u64;
            self.evaluated.insert(sha, script, bytes);
        }
    }

    pub(super) fn clear(&mut self) {
        self.loaded = HashMap::new();
        self.evaluated.clear();
    }
}
