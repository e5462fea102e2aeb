//! What a member does without being asked: expired records and deleted tenants go, the log is cut, members compare what they hold, and the
//! feature level rises. Absent: what a client asks for.

pub(super) mod compare_digests;
pub(super) mod purge_log;
pub(super) mod raise_level;
pub(super) mod sweep;
