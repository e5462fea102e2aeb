//! The admin requests that move a tenant to another shard. The source's log decides the outcome, and every step is safe to repeat.
//!
//! | shard | steps, in order |
//! |---|---|
//! | source | [`Begin`](MoveStep::Begin) |
//! | target | [`Stage`](MoveStep::Stage); load a full copy, increments and [rows](RowsRequest) |
//! | source | [`Freeze`](MoveStep::Freeze) |
//! | target | load the last increment, and then the rows of that freeze, whose last page *seals* the stage |
//! | source | [`Leave`](MoveStep::Leave), after which the move can only go forward |
//! | target | [`Commit`](MoveStep::Commit) |
//! | source | [`Finish`](MoveStep::Finish) |
//!
//! Records are read with the [copy requests](crate::backup), and loaded with `POST /admin/transfers/load?storageId=N&round=R&tenant=NAME`.
//! Such a load replaces keys, and accepts `deleted` entries. It is refused if the stage has seen a higher *round*, so a delayed request
//! cannot undo a later one. Use a higher round for each page, increment and page of rows. Any load removes the seal.
//!
//! End the query of each load of records or rows with `number=N`, counting from 1 within the stage. A page of rows is then refused unless
//! the stage has every earlier load, so a target that has lost log entries is not sealed. A load of records may overtake fewer than
//! [`LOAD_WINDOW`] others.

use serde::{Deserialize, Serialize};

/// Maximum number of consecutive loads that may be in flight.
pub const LOAD_WINDOW: u64 = 64;
/// The longest duration of a freeze, in milliseconds.
pub const MAX_FREEZE_MS: u64 = 60_000;

/// The `pointer` of each 409 `conflict` of a move, in addition to [`NOT_STAGED`](crate::backup::conflict::NOT_STAGED).
pub mod conflict {
    /// The source lacks the tenant, or the tenant has no move with this id.
    pub const NOT_MOVING: &str = "/id";
    /// The tenant has another move, or the target has another tenant of that name.
    pub const TENANT_BUSY: &str = "/tenant";
    /// The step is not possible before, or after, the tenant has left.
    pub const WRONG_PHASE: &str = "/step";
    /// A restore has replaced the tenant's records. Copy it again.
    pub const RESTORED: &str = "/step/freeze/storageId";
    /// The tenant has a pending range delete. Try again later.
    pub const RANGE_DELETE: &str = "/step/freeze";
    /// The freeze has ended.
    pub const THAWED: &str = "/freeze";
    /// The stage is not sealed with the freeze under which the tenant left. Copy it again.
    pub const NOT_SEALED: &str = "/step/commit/freeze";
    /// The target's clock has not passed the time at which the tenant left. Try again.
    pub const TOO_EARLY: &str = "/step/commit/atMs";
    /// The stage has seen a higher round.
    pub const STALE_ROUND: &str = "/round";
    /// The stage lacks an earlier load. Copy the tenant again.
    pub const MISSING_LOAD: &str = "/number";
}

/// Body of `POST /admin/transfers/move`, which returns the [`MoveState`] after the step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MoveRequest {
    /// A [transfer id](crate::backup::TRANSFER_ID_BYTES) that no other move or restore of this tenant has used.
    pub id: String,
    /// The tenant's name.
    pub tenant: String,
    /// The step.
    pub step: MoveStep,
}

/// A step of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum MoveStep {
    /// Either shard: changes nothing, and is linearizable.
    Read,
    /// Source: allows the other steps. Deleting the tenant cancels the move.
    Begin {
        /// The target shard.
        to: u32,
    },
    /// Source: refuses changes of the tenant's records, accounts and configuration for a time. It replaces an earlier freeze.
    Freeze {
        /// The storage id that was copied.
        storage_id: u32,
        /// At most [`MAX_FREEZE_MS`].
        duration_ms: u64,
    },
    /// Source: ends a freeze early. It changes nothing once the tenant has left.
    Thaw,
    /// Source: stops serving the tenant, and keeps its rows. The caller must have sealed the stage under this freeze.
    Leave {
        /// [`Freeze::id`]. The freeze must not have ended.
        freeze: u64,
    },
    /// Source: ends the move, unless the tenant has left. Drop the stage afterwards.
    Cancel,
    /// Source: deletes the rows of a tenant that has left. The caller must have seen the commit.
    Finish,
    /// Target: allocates a storage id, reserves the name, and drops an earlier stage of this move. It changes nothing after the commit.
    Stage {
        /// The source shard.
        from: u32,
        /// An estimate of the bytes to load.
        bytes: u64,
    },
    /// Target: starts serving the tenant. It replaces the rows that the tenant left behind in an earlier move.
    Commit(Left),
    /// Target: drops the stage. Nothing else drops a sealed one.
    Drop,
}

/// The state of a move on one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MoveState {
    /// The move's id.
    pub id: String,
    /// The tenant's name.
    pub tenant: String,
    /// The storage id of the departing tenant or of the stage, or else 0.
    pub storage_id: u32,
    /// The bytes of keys, values and metadata under that storage id.
    pub bytes: u64,
    /// The number of records under that storage id.
    pub keys: u64,
    /// Set on the source, until the move is cancelled or finished.
    pub departure: Option<Departure>,
    /// Set on the target, while the move is staged.
    pub arrival: Option<Arrival>,
    /// Whether this shard remembers that it has committed the move. It does so also after the tenant has been deleted or moved on.
    pub committed: bool,
}

/// Response of `POST /admin/transfers/moves`, whose body is empty. It is linearizable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardMoves {
    /// The shard's number.
    pub shard: u32,
    /// The shard time of the read, in Unix milliseconds.
    pub read_at_ms: u64,
    /// The number of tenants, including those that are released or have left.
    pub tenants: u64,
    /// All departures and arrivals.
    pub moves: Vec<MoveState>,
}

/// A move on its source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Departure {
    /// The move's id.
    pub id: String,
    /// The target shard.
    pub to: u32,
    /// The last freeze, which may have timed out.
    pub freeze: Option<Freeze>,
    /// Set once the tenant has left.
    pub left: Option<Left>,
}

/// A period in which a tenant does not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Freeze {
    /// The revision at which it began.
    pub id: u64,
    /// The shard time at which it ends, in Unix milliseconds.
    pub until_ms: u64,
}

/// The log entry with which a tenant left its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Left {
    /// [`Freeze::id`].
    pub freeze: u64,
    /// The source's revision.
    pub revision: u64,
    /// The source's time, in Unix milliseconds.
    pub at_ms: u64,
}

/// A move on its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Arrival {
    /// The source shard.
    pub from: u32,
    /// The freeze whose complete state the stage has.
    pub sealed: Option<u64>,
}

/// The identity of a tenant that has moved. Its tokens and cursors name the shard and the id that it was created with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The first shard.
    pub shard: u32,
    /// The permanent id on that shard.
    pub id: u32,
    /// The number of committed moves. Of two copies, the one with more is current.
    pub moves: u64,
}

/// Body of `POST /admin/transfers/rows/read` on the source, which returns a [`RowsPage`] of the rows that are not records.
///
/// A *pass* ends with a page without `more`. It has the idempotency records that the previous pass lacked. With `freeze` it also has the
/// accounts and the tenant's own row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RowsRequest {
    /// The move's id.
    pub id: String,
    /// The tenant's name.
    pub tenant: String,
    /// [`RowsPage::cursor`] of the last page that the stage has loaded, also of an earlier or unfinished pass.
    pub cursor: Option<String>,
    /// The current freeze, or the one under which the tenant left.
    pub freeze: Option<u64>,
}

/// A page of rows. It has hashes of passwords, so it is not `Debug`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowsPage {
    /// Opaque. Empty if there is nothing to load.
    pub rows: String,
    /// Opaque.
    pub cursor: String,
    /// Whether the pass has more pages.
    pub more: bool,
}

/// Body of `POST /admin/transfers/rows/load` on the target, which returns the [`MoveState`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct LoadRowsRequest {
    /// The storage id of the stage.
    pub storage_id: u32,
    /// Higher than that of each earlier load, except for a retry.
    pub round: u64,
    /// [`RowsPage::rows`].
    pub rows: String,
}

/// The status of `kvbackup move`, at [`STATUS_PATH`](crate::backup::STATUS_PATH). The shards report the progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MoverStatus {
    /// The moves whose last attempt failed.
    pub blocked: Vec<BlockedMove>,
}

/// A move that will be tried again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedMove {
    /// The move's id.
    pub id: String,
    /// The tenant's name.
    pub tenant: String,
    /// One word, such as `WritesTooFast`, `InsufficientSpace` or `ClockSkew`.
    pub reason: String,
    /// The cause and the remedy.
    pub message: String,
}
