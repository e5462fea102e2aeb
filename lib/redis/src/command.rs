//! The dispatch table, and the commands that are functions of a keyspace.

mod arguments;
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
mod string;
mod table;

pub use self::spec::{Access, Blocking, Command, Handler, Server};
pub use self::table::lookup;

#[cfg(test)]
mod tests;
