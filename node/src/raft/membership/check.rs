//! The rules that a change must keep. In: a [`GroupProgress`] and the change. Out: that it holds already, that it may go on, or the rule that it
//! breaks, in words. Absent: openraft, time, and every effect.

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

/// A member that lacks at most this many entries is caught up: at full load that is what is on its way …
pub(super) const MAX_LAG_ENTRIES: u64 = 1_000;
/// … and at most this many bytes of them: as many as one append carries. Should its vote be needed at once, every write waits for that long.
/// Less would keep a member that is sent values of a MiB one after the other from ever being caught up.
pub(super) const MAX_LAG_BYTES: u64 = 4 << 20;
/// More voters make every write wait for more disks and add nothing that seven lack.
const MAX_VOTERS: usize = 7;

/// What is to be done for a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Nothing.
    AlreadyDone,
    /// First another voter must lead.
    TransferFirst,
    /// Its steps.
    Proceed,
}

type CheckResult = Result<Verdict, MembershipError>;

pub(super) fn refuse<T>(refusal: Refusal, detail: String) -> Result<T, MembershipError> {
    Err(MembershipError::Refused { refusal, detail })
}

/// Whether a change may begin.
pub(super) fn check(group: &GroupProgress, change: &MemberChange) -> CheckResult {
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

/// The member of this id, when it is in the group already; none when id, name and address are free. `instead_of` gives its own up.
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
        let (other, address) = (&existing.name, &existing.peer);
        let detail = format!("the id {id} belongs to {other} at {address}, not to {name} at {peer}; ask the new member for its own id");
        return refuse(Refusal::IdTaken, detail);
    }
    let is_taken = |existing: &&MemberAddress| Some(existing.id) != instead_of && (existing.name == *name || existing.peer == *peer);
    let Some(existing) = group.members.iter().find(is_taken) else {
        return Ok(None);
    };
    let (other, address) = (group.label(existing.id), &existing.peer);
    let detail = format!(
        "the member {other} at {address} has the same name or address as {name} at {peer}; replace it, or give the new member others"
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
                let detail = format!("the group has {MAX_VOTERS} voters, which is the most; remove one first");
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
        // Whether it left or never came: it is not there, as was asked.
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
    let (label, name) = (group.label(old), &new.name);
    let detail = match (group.member(old), existing) {
        (None, Some(new)) if new.voter => return Ok(Verdict::AlreadyDone),
        (None, _) => format!("the group has no member {old} that could be replaced; add {name} and promote it"),
        (Some(old), _) if !old.voter => format!("{label} does not vote; remove it and add {name}"),
        (Some(_), Some(new)) if new.voter => format!("{name} ({}) votes already; remove {label}", new.id),
        (Some(_), _) => {
            let after: Vec<u64> = group.voters().filter(|voter| *voter != old).chain([new.id]).collect();
            // It will be live before it votes.
            check_quorum(group, &after, Some(new.id))?;
            let transfers = old == group.leader && after.iter().any(|voter| *voter != new.id);
            return Ok(if transfers { Verdict::TransferFirst } else { Verdict::Proceed });
        }
    };
    refuse(Refusal::NoSuchMember, detail)
}

/// Whether a replacement that is caught up may vote.
pub(super) fn check_swap(group: &GroupProgress, old: u64, new: u64) -> Result<(), MembershipError> {
    check_caught_up(group, new)?;
    let after: Vec<u64> = group.voters().filter(|voter| *voter != old).chain([new]).collect();
    check_quorum(group, &after, None)
}

/// Whether the member is heard and has what the group has, by entries and by bytes. Nothing else decides who may get a vote.
pub(super) fn check_caught_up(group: &GroupProgress, id: u64) -> Result<(), MembershipError> {
    let (backlog, member) = (group.backlog(id), group.label(id));
    if !group.is_live(id) {
        let detail = format!("{member} is not heard (it lacks {backlog}); see that it runs and that its peer address can be reached");
        return refuse(Refusal::NotCaughtUp, detail);
    }
    if backlog.snapshot || backlog.entries > MAX_LAG_ENTRIES || backlog.bytes > MAX_LAG_BYTES {
        let detail = format!("{member} lacks {backlog}, and {}; ask again later", promotion_rule());
        return refuse(Refusal::NotCaughtUp, detail);
    }
    Ok(())
}

/// For a message: when a member that lacks something may vote.
pub(super) fn promotion_rule() -> String {
    let kib = MAX_LAG_BYTES >> 10;
    format!("may vote when it lacks at most {MAX_LAG_ENTRIES} entries and {kib} KiB")
}

/// Whether a majority of the voters that would be is live.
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
    let detail =
        format!("of the {count} voters that there would be, {live} are heard and {needed} are needed: bring back, or replace, {down}");
    refuse(Refusal::QuorumAtRisk, detail)
}

/// Whether a member with a program that knows these levels may come into a group of this one.
pub(super) fn check_level(new: &MemberAddress, levels: FeatureLevels, level: Level) -> Result<(), MembershipError> {
    if (levels.lowest..=levels.highest).contains(&level.0) {
        return Ok(());
    }
    let (MemberAddress { name, id, .. }, FeatureLevels { lowest, highest, .. }) = (new, levels);
    let detail = format!(
        "the group is at feature level {level}, and the program of {name} ({id}) knows the levels {lowest} to {highest}: start it with a \
         kvnode that knows level {level}"
    );
    refuse(Refusal::LevelUnknown, detail)
}

#[cfg(test)]
mod tests;
