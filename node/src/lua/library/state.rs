//! The settings that last for one script.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    rc::Rc,
};

use kvfleet_redis::reply::Protocol;

use super::cjson::settings::JsonSettings;

/// The interpreter settings that a script can change.
pub(crate) struct ScriptState {
    pub(crate) protocol: Cell<Protocol>,
    /// `None` until the script seeds or uses the generator.
    pub(super) rng: Cell<Option<u64>>,
    pub(super) json: Rc<Cell<JsonSettings>>,
    /// The lines on which `redis.call` waits for its reply. `None` stands for all.
    pub(crate) result_lines: RefCell<Option<Rc<BTreeSet<usize>>>>,
}

impl ScriptState {
    pub(crate) fn new() -> Self {
        Self {
            protocol: Cell::new(Protocol::Resp2),
            rng: Cell::default(),
            json: Rc::default(),
            result_lines: RefCell::default(),
        }
    }

    pub(crate) fn reset(&self) {
        self.protocol.set(Protocol::Resp2);
        self.rng.set(None);
        self.json.set(JsonSettings::default());
    }
}
