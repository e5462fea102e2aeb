//! The dispatch table, and the commands that are functions of a keyspace.

mod arguments;
mod bitfield;
mod blocking;
mod collection;
mod hash;
mod key;
mod list;
mod scan;
mod server;
mod set;
mod sorted_range;
mod sorted_set;
mod spec;
mod stream;
mod string;
mod table;

pub use self::blocking::Blocking;
pub use self::spec::{Access, Command, Handler, Server};
pub use self::table::lookup;

#[cfg(test)]
mod tests;
