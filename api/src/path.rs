//! Where things are on a member's ports. `{…}` stands for a part that [`of`] fills in.

/// Below this lies everything of the data port.
pub const ROOT: &str = "/api/v1/";
/// Below this lie the tenants, each under its name.
pub const TENANTS: &str = "/api/v1/tenants/";
/// What a token is good for.
pub const WHOAMI: &str = "/api/v1/whoami";
/// What the data port does, for programs.
pub const OPENAPI: &str = "/api/v1/openapi.json";
/// The page of an error code: the `type` of a problem.
pub const ERROR: &str = "/api/v1/docs/errors/{code}";
/// The calls in a browser: `index.html`, and what it loads.
pub const SWAGGER: &str = "/api/v1/docs/swagger/{file}";
/// One record.
pub const KEY: &str = "/api/v1/tenants/{tenant}/keys/{key}";
/// A tenant's records.
pub const KEYS: &str = "/api/v1/tenants/{tenant}/keys";
/// A counter: POST adds to it.
pub const COUNTER: &str = "/api/v1/tenants/{tenant}/counters/{key}";
/// A list: POST changes it at one of its ends.
pub const LIST: &str = "/api/v1/tenants/{tenant}/lists/{key}";
/// What is left of a range delete, by the revision that it took.
pub const DELETION: &str = "/api/v1/tenants/{tenant}/deletions/{revision}";
/// Many operations in one write.
pub const BATCH: &str = "/api/v1/tenants/{tenant}/batch";
/// Many records by their keys.
pub const BATCH_GET: &str = "/api/v1/tenants/{tenant}/batch/get";
/// Operations that depend on what is there.
pub const TRANSACTION: &str = "/api/v1/tenants/{tenant}/txn";
/// The changes of a tenant's records.
pub const CHANGES: &str = "/api/v1/tenants/{tenant}/changes";
/// All records of a tenant, as lines.
pub const EXPORT: &str = "/api/v1/tenants/{tenant}/export";
/// Writes records from lines.
pub const IMPORT: &str = "/api/v1/tenants/{tenant}/import";
/// What a tenant uses, and its limits.
pub const USAGE: &str = "/api/v1/tenants/{tenant}/usage";

/// The admin port.
pub mod admin {
    /// What a member knows of itself and its group; POST adds a member.
    pub const MEMBERS: &str = "/admin/members";
    /// One member: DELETE takes it out.
    pub const MEMBER: &str = "/admin/members/{id}";
    /// Lets a learner vote.
    pub const PROMOTE: &str = "/admin/members/{id}/promote";
    /// Lets a blank member take the place of a voter.
    pub const REPLACE: &str = "/admin/members/{id}/replace";
    /// Forms the group.
    pub const INITIALIZE: &str = "/admin/membership/initialize";
    /// Makes a survivor the only voter of a new group.
    pub const REBUILD: &str = "/admin/membership/rebuild";
    /// Takes the answering member out of service, or back into it.
    pub const FENCED: &str = "/admin/fenced";
    /// Hands leadership to another voter.
    pub const TRANSFER: &str = "/admin/leadership/transfer";
    /// Lets a quarantined member put its data aside.
    pub const RELEASE: &str = "/admin/release";
    /// All tenants.
    pub const TENANTS: &str = "/admin/tenants";
    /// One tenant.
    pub const TENANT: &str = "/admin/tenants/{name}";
    /// What travels through the log for all members.
    pub const SETTINGS: &str = "/admin/settings";
    /// Figures for people.
    pub const STATS: &str = "/admin/stats";
    /// Figures for Prometheus.
    pub const METRICS: &str = "/admin/metrics";
}

/// The path with this in place of its `{…}`, which must be the only one.
pub fn of(path: &str, value: impl std::fmt::Display) -> String {
    match (path.split_once('{'), path.split_once('}')) {
        (Some((before, _)), Some((_, after))) => format!("{before}{value}{after}"),
        _ => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholder_is_replaced() {
        assert_eq!(of(admin::PROMOTE, 7), "/admin/members/7/promote");
        assert_eq!(of(admin::MEMBERS, 7), "/admin/members");
    }
}
