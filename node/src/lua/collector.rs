//! Paces the garbage collector. Lua 5.1 does not collect when an allocation fails, so a cycle must start before the heap is full.

use mlua::{Lua, ObjectLike, Result};

use super::size;

/// The size of the heap at which a cycle starts, in percent of its size after the previous cycle.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pause {
    Normal = 150,
    Short = 110,
}

/// Restores the pace with which a script starts.
pub(super) fn reset(lua: &Lua) -> Result<()> {
    set_pause(lua, Pause::Normal)
}

/// Collects more often for the rest of the script if half of the heap is in use. Call it after passing data to the script.
pub(super) fn adapt(lua: &Lua) -> Result<()> {
    if lua.used_memory() > size::max_bytes() / 2 {
        set_pause(lua, Pause::Short)
    } else {
        Ok(())
    }
}

fn set_pause(lua: &Lua, pause: Pause) -> Result<()> {
    if lua.app_data_ref::<Pause>().is_some_and(|current| *current == pause) {
        return Ok(());
    }
    lua.set_app_data(pause);
    // Whole cycles: the incremental collector falls behind large strings, and their garbage would exhaust the heap.
    lua.globals().call_function::<()>("collectgarbage", ("setstepmul", 0))?;
    lua.globals().call_function::<()>("collectgarbage", ("setpause", pause as u8))?;
    // A new pause applies from the end of a cycle.
    lua.gc_collect()
}
