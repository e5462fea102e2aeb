//! Path templates of the data port and the admin port. [`of`] fills in a `{…}` placeholder.

/// Prefix of all paths of the data port.
pub const ROOT: &str = "/api/v1/";
/// Prefix of all tenant paths, followed by the tenant's name.
pub const TENANTS: &str = "/api/v1/tenants/";
/// The cluster, tenant and scopes of the request's token.
pub const WHOAMI: &str = "/api/v1/whoami";
/// The OpenAPI document.
pub const OPENAPI: &str = "/api/v1/openapi.json";
/// The documentation page of an error code, which is the `type` of a problem.
pub const ERROR: &str = "/api/v1/docs/errors/{code}";
/// Swagger UI: `index.html` and its assets.
pub const SWAGGER: &str = "/api/v1/docs/swagger/{file}";
/// One record.
pub const KEY: &str = "/api/v1/tenants/{tenant}/keys/{key}";
/// A tenant's records.
pub const KEYS: &str = "/api/v1/tenants/{tenant}/keys";
/// A counter. POST adds to it.
pub const COUNTER: &str = "/api/v1/tenants/{tenant}/counters/{key}";
/// A list. POST pushes or pops elements.
pub const LIST: &str = "/api/v1/tenants/{tenant}/lists/{key}";
/// The progress of a range delete, identified by its revision.
pub const DELETION: &str = "/api/v1/tenants/{tenant}/deletions/{revision}";
/// Several operations in one write.
pub const BATCH: &str = "/api/v1/tenants/{tenant}/batch";
/// Reads several records by key.
pub const BATCH_GET: &str = "/api/v1/tenants/{tenant}/batch/get";
/// A conditional transaction.
pub const TRANSACTION: &str = "/api/v1/tenants/{tenant}/txn";
/// A tenant's change feed.
pub const CHANGES: &str = "/api/v1/tenants/{tenant}/changes";
/// Exports a tenant's records as NDJSON.
pub const EXPORT: &str = "/api/v1/tenants/{tenant}/export";
/// Imports records from NDJSON.
pub const IMPORT: &str = "/api/v1/tenants/{tenant}/import";
/// A tenant's usage and limits.
pub const USAGE: &str = "/api/v1/tenants/{tenant}/usage";
/// A tenant's slow requests and hot keys on the responding member.
pub const ACTIVITY: &str = "/api/v1/tenants/{tenant}/activity";
/// A tenant's tokens.
pub const TOKENS: &str = "/api/v1/tenants/{tenant}/tokens";
/// One token. DELETE revokes it.
pub const TOKEN: &str = "/api/v1/tenants/{tenant}/tokens/{id}";
/// A tenant's users.
pub const USERS: &str = "/api/v1/tenants/{tenant}/users";
/// One user.
pub const USER: &str = "/api/v1/tenants/{tenant}/users/{name}";
/// A tenant's audit trail.
pub const AUDIT: &str = "/api/v1/tenants/{tenant}/audit";
/// Creates a user in the tenant of the request's token.
pub const REGISTER: &str = "/api/v1/auth/register";
/// Starts a session.
pub const LOGIN: &str = "/api/v1/auth/login";
/// Renews the tokens of a session.
pub const REFRESH: &str = "/api/v1/auth/refresh";
/// Ends a session.
pub const LOGOUT: &str = "/api/v1/auth/logout";

/// Paths of the admin port.
pub mod admin {
    /// GET returns the member's view of itself and its group. POST adds a member.
    pub const MEMBERS: &str = "/admin/members";
    /// One member. DELETE removes it.
    pub const MEMBER: &str = "/admin/members/{id}";
    /// Promotes a learner to voter.
    pub const PROMOTE: &str = "/admin/members/{id}/promote";
    /// Replaces a voter with a blank member.
    pub const REPLACE: &str = "/admin/members/{id}/replace";
    /// Forms the group.
    pub const INITIALIZE: &str = "/admin/membership/initialize";
    /// Makes a survivor the only voter of a new group.
    pub const REBUILD: &str = "/admin/membership/rebuild";
    /// Fences or unfences the responding member.
    pub const FENCED: &str = "/admin/fenced";
    /// Transfers leadership to another voter.
    pub const TRANSFER: &str = "/admin/leadership/transfer";
    /// Makes a quarantined member move its data aside.
    pub const RELEASE: &str = "/admin/release";
    /// Checks the rows of the responding member against their digest.
    pub const SCRUB: &str = "/admin/scrub";
    /// All tenants.
    pub const TENANTS: &str = "/admin/tenants";
    /// One tenant.
    pub const TENANT: &str = "/admin/tenants/{name}";
    /// The shard-wide settings.
    pub const SETTINGS: &str = "/admin/settings";
    /// The access files that the member uses.
    pub const ACCESS: &str = "/admin/access";
    /// The issuers whose keys may be outdated, and the delivery of new keys.
    pub const ISSUER_KEYS: &str = "/admin/access/keys";
    /// Lists the tenants to copy.
    pub const COPY_TENANTS: &str = "/admin/copy/tenants";
    /// Returns a page of a tenant's records and tombstones.
    pub const COPY_FULL: &str = "/admin/copy/full";
    /// Returns the keys that changed after a position.
    pub const COPY_INCREMENT: &str = "/admin/copy/increment";
    /// Returns the fingerprint of a tenant or a staged transfer.
    pub const COPY_FINGERPRINT: &str = "/admin/copy/fingerprint";
    /// Lists the transfers with an id.
    pub const TRANSFERS_LIST: &str = "/admin/transfers/list";
    /// `POST`: reads or stores a note of a restore.
    pub const TRANSFERS_NOTE: &str = "/admin/transfers/note";
    /// Starts a transfer.
    pub const TRANSFERS_STAGE: &str = "/admin/transfers/stage";
    /// Adds records to a staged transfer.
    pub const TRANSFERS_LOAD: &str = "/admin/transfers/load";
    /// Makes the records of a staged transfer those of its tenant.
    pub const TRANSFERS_COMMIT: &str = "/admin/transfers/commit";
    /// Drops staged transfers.
    pub const TRANSFERS_DROP: &str = "/admin/transfers/drop";
    /// Lists, seals, verifies, commits or drops the stages of a standby.
    pub const STANDBY: &str = "/admin/transfers/standby";
    /// Runs a step of a move.
    pub const MOVE: &str = "/admin/transfers/move";
    /// Lists the shard's moves.
    pub const MOVES: &str = "/admin/transfers/moves";
    /// Returns a page of a moving tenant's idempotency records and accounts.
    pub const ROWS_READ: &str = "/admin/transfers/rows/read";
    /// Adds such a page to a stage.
    pub const ROWS_LOAD: &str = "/admin/transfers/rows/load";
    /// Human-readable statistics.
    pub const STATS: &str = "/admin/stats";
    /// Prometheus metrics.
    pub const METRICS: &str = "/admin/metrics";
}

/// Replaces the `{…}` placeholder in `path` with `value`. The path must have at most one placeholder.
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
