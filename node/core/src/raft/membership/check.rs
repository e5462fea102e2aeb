//! Safety rules for membership changes, as pure functions of a [`GroupProgress`].

use kvfleet_api::admin::MemberAddress;

use super::progress::GroupProgress;
use crate::{
    peer::FeatureLevels,
    raft::{
        engine::encoding::MemberChange,
        error::{MembershipError, MembershipRefusal as Refusal},
    },
    state::Level,
};

/// A member is caught up if it lacks at most this many entries, the number in flight at full load.
pub(super) const MAX_LAG_ENTRIES: u64 = 1_000;
/// A caught-up member also lacks at most this many bytes, the size of one append. If its vote is needed at once, writes wait until it has
/// received them. With a lower limit, a member receiving a stream of 1 MiB values would never count as caught up.
pub(super) const MAX_LAG_BYTES: u64 = 4 << 20;
/// More voters would make every write wait for more disks, without a practical gain.
const MAX_VOTERS: usize = 7;

/// The next step for a valid change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    AlreadyDone,
    /// An earlier change of the voters must finish first.
    FinishFirst,
    /// Another voter must become the leader first.
    TransferFirst,
    Proceed,
}

type CheckResult = Result<Verdict, MembershipError>;

pub(super) fn refuse<T>(refusal: Refusal, detail: String) -> Result<T, MembershipError> {
    Err(MembershipError::Refused { refusal, detail })
}

/// Checks whether a change may start.
pub(super) fn check(group: &GroupProgress, change: &MemberChange) -> CheckResult {
    // The rules would count the old and the new voters together, which is never the resulting group.
    if group.is_joint {
        return Ok(Verdict::FinishFirst);
    }
    match change {
        MemberChange::AddLearner(new) => match find_existing(group, new, None)? {
            Some(_) => Ok(Verdict::AlreadyDone),
            None => Ok(Verdict::Proceed),
        },
        MemberChange::Promote { id } => promote(group, *id),
        MemberChange::Remove { id } => remove(group, *id),
        MemberChange::Replace { old, new } => replace(group, *old, new),
    }
}

/// Returns the member if it is already in the group, or `None` if its id, name and address are free. The name and address of `instead_of`
/// count as free.
fn find_existing<'p>(
    group: &'p GroupProgress,
    new: &MemberAddress,
    instead_of: Option<u64>,
) -> Result<Option<&'p MemberAddress>, MembershipError> {
    let MemberAddress { id, name, peer, .. } = new;
    if let Some(existing) = group.member(*id) {
        if existing.name == *name && existing.peer == *peer {
            return Ok(Some(existing));
        }
        let other = &existing.name;
        let address = &existing.peer;
        let detail =
            format!("the id {id} belongs to {other} at {address}, not to {name} at {peer}; use the id that the new member reports");
        return refuse(Refusal::IdTaken, detail);
    }
    let is_taken = |existing: &&MemberAddress| Some(existing.id) != instead_of && (existing.name == *name || existing.peer == *peer);
    let Some(existing) = group.members.iter().find(is_taken) else {
        return Ok(None);
    };
    let other = group.label(existing.id);
    let address = &existing.peer;
    let detail = format!(
        "the member {other} at {address} has the same name or address as {name} at {peer}; replace it, or give the new member a \
             different name and address"
    );
    refuse(Refusal::AddressTaken, detail)
}

fn promote(group: &GroupProgress, id: u64) -> CheckResult {
    match group.member(id) {
        None => {
            let detail = format!("the group has no member {id}; add it as a learner first");
            refuse(Refusal::NoSuchMember, detail)
        }
        Some(member) if member.voter => Ok(Verdict::AlreadyDone),
        Some(_) => {
            let voters: Vec<u64> = group.voters().chain([id]).collect();
            if voters.len() > MAX_VOTERS {
                let detail = format!("the group has {MAX_VOTERS} voters, which is the maximum; remove one first");
                return refuse(Refusal::TooManyVoters, detail);
            }
            check_caught_up(group, id)?;
            check_quorum(group, &voters, None)?;
            Ok(Verdict::Proceed)
        }
    }
}

fn remove(group: &GroupProgress, id: u64) -> CheckResult {
    match group.member(id) {
        // Whether it has left or never joined, the requested state is reached.
        None => Ok(Verdict::AlreadyDone),
        Some(member) if !member.voter => Ok(Verdict::Proceed),
        Some(_) => {
            let remaining: Vec<u64> = group.voters().filter(|voter| *voter != id).collect();
            if remaining.is_empty() {
                let member = group.label(id);
                let detail = format!(
                    "{member} is the only voter, and without it the data is lost; add and promote another member first, or replace it"
                );
                return refuse(Refusal::LastVoter, detail);
            }
            check_quorum(group, &remaining, None)?;
            Ok(if id == group.leader {
                Verdict::TransferFirst
            } else {
                Verdict::Proceed
            })
        }
    }
}

fn replace(group: &GroupProgress, old: u64, new: &MemberAddress) -> CheckResult {
    if old == new.id {
        let detail = format!("{old} cannot replace itself: a member that lost its data takes a new id");
        return refuse(Refusal::IdTaken, detail);
    }
    let existing = find_existing(group, new, Some(old))?;
    let label = group.label(old);
    let name = &new.name;
    let detail = match (group.member(old), existing) {
        (None, Some(new)) if new.voter => return Ok(Verdict::AlreadyDone),
        (None, _) => format!("the group has no member {old} that could be replaced; add {name} and promote it"),
        (Some(old), _) if !old.voter => format!("{label} does not vote; remove it and add {name}"),
        (Some(_), Some(new)) if new.voter => format!("{name} ({}) votes already; remove {label}", new.id),
        (Some(_), _) => {
            let after: Vec<u64> = group.voters().filter(|voter| *voter != old).chain([new.id]).collect();
            // The new member is promoted only once it is live.
            check_quorum(group, &after, Some(new.id))?;
            let transfers = old == group.leader && after.iter().any(|voter| *voter != new.id);
            return Ok(if transfers { Verdict::TransferFirst } else { Verdict::Proceed });
        }
    };
    refuse(Refusal::NoSuchMember, detail)
}

/// Checks whether the learner `new` may replace the voter `old` now.
pub(super) fn check_swap(group: &GroupProgress, old: u64, new: u64) -> Result<(), MembershipError> {
    check_caught_up(group, new)?;
    let after: Vec<u64> = group.voters().filter(|voter| *voter != old).chain([new]).collect();
    check_quorum(group, &after, None)
}

/// Checks that a member is live and within both lag limits. This is the only readiness test for promotion.
pub(super) fn check_caught_up(group: &GroupProgress, id: u64) -> Result<(), MembershipError> {
    let backlog = group.backlog(id);
    let member = group.label(id);
    if !group.is_live(id) {
        let detail =
            format!("{member} is not responding (it lacks {backlog}); make sure that it is running and that its peer address is reachable");
        return refuse(Refusal::NotCaughtUp, detail);
    }
    if backlog.snapshot || backlog.entries > MAX_LAG_ENTRIES || backlog.bytes > MAX_LAG_BYTES {
        let detail = format!("{member} lacks {backlog}, and {}; try again later", promotion_rule());
        return refuse(Refusal::NotCaughtUp, detail);
    }
    Ok(())
}

/// Describes the lag limits, for error messages.
pub(super) fn promotion_rule() -> String {
    let kib = MAX_LAG_BYTES >> 10;
    format!("may vote when it lacks at most {MAX_LAG_ENTRIES} entries and {kib} KiB")
}

/// Checks that a majority of the resulting `voters` is live.
fn check_quorum(group: &GroupProgress, voters: &[u64], assume_live: Option<u64>) -> Result<(), MembershipError> {
    let count = voters.len();
    let needed = count / 2 + 1;
    let is_down = |voter: &&u64| Some(**voter) != assume_live && !group.is_live(**voter);
    let down: Vec<String> = voters.iter().filter(is_down).map(|voter| group.label(*voter)).collect();
    let live = count - down.len();
    if live >= needed {
        return Ok(());
    }
    let down = down.join(", ");
    let detail = format!("of the resulting {count} voters, {live} are responding and {needed} are needed: bring back, or replace, {down}");
    refuse(Refusal::QuorumAtRisk, detail)
}

/// Checks that a new member's binary supports the group's feature level.
pub(super) fn check_level(new: &MemberAddress, levels: FeatureLevels, level: Level) -> Result<(), MembershipError> {
    if (levels.lowest..=levels.highest).contains(&level.0) {
        return Ok(());
    }
    let MemberAddress { name, id, .. } = new;
    let FeatureLevels { lowest, highest, .. } = levels;
    let detail = format!(
        "the group is at feature level {level}, and {name} ({id}) supports levels {lowest} to {highest}: start it with a kvnode that \
         supports level {level}"
    );
    refuse(Refusal::LevelUnknown, detail)
}

#[cfg(test)]
mod tests;
