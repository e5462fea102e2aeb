//! Stream commands. Each validates its arguments in the order of Redis, and before its first change.

mod claim;
mod entries;
mod group;
mod ids;
mod info;
mod pending;
mod read;
mod replies;
mod trim;

pub(super) use self::claim::{xautoclaim, xclaim};
pub(super) use self::entries::{xadd, xdel, xrange, xsetid};
pub(super) use self::group::xgroup;
pub(super) use self::info::xinfo;
pub(super) use self::pending::{xack, xpending};
pub(super) use self::read::{blocking, narrowed, pinned, xread, xreadgroup};
pub(super) use self::trim::xtrim;
