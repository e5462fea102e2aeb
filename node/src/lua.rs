//! Runs the Lua scripts of the Redis port in sandboxed child processes.
//!
//! Lua 5.1 is not memory-safe and cannot be interrupted inside a pattern match, so the member treats each child as untrusted.
//! `pool`, `sandbox`, `channel`, `process`, `memory` and `affinity` run in the member, `frame`, `script`, `shebang` and `size` on both
//! sides, and the rest in the child.

mod affinity;
mod channel;
mod collector;
mod confinement;
mod convert;
mod frame;
mod interpreter;
mod library;
mod memory;
mod parent;
mod pool;
mod process;
mod sandbox;
mod script;
mod shebang;
mod size;

pub use affinity::release_cpu;
pub use interpreter::run_child;
pub use pool::Sandboxes;
pub use script::{Cancellation, Script, ScriptError, sha1_hex};
