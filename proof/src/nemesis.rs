//! What is done to a fleet, chosen by dice. Every fault is undone before it returns.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::{
    fleet::{Fleet, Network},
    rng::SeededRng,
};

/// One kind of harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// SIGKILL of the leader.
    KillLeader,
    /// SIGKILL of another member.
    KillFollower,
    /// SIGKILL of all members at once.
    KillAll,
    /// SIGSTOP of the leader for a while, SIGCONT.
    FreezeLeader,
    /// SIGSTOP of another member for a while, SIGCONT.
    FreezeFollower,
    /// Nothing passes between the leader and the others.
    IsolateLeader,
    /// Nothing passes between another member and the rest.
    IsolateFollower,
    /// The leader is not heard by the others.
    MuteLeader,
    /// The leader does not hear the others.
    DeafenLeader,
    /// Leader and one follower do not see each other, and both see the third.
    Bridge,
    /// SIGTERM of the leader: it hands over and ends.
    TerminateLeader,
    /// Leadership is handed over.
    MoveLeadership,
    /// A member is removed and added again, under a new id.
    RemoveAndAdd,
    /// A member's data is gone for good; a new one takes its place.
    LoseVolume,
}

impl Fault {
    /// All of them.
    pub const ALL: [Fault; 14] = [
        Fault::KillLeader,
        Fault::KillFollower,
        Fault::KillAll,
        Fault::FreezeLeader,
        Fault::FreezeFollower,
        Fault::IsolateLeader,
        Fault::IsolateFollower,
        Fault::MuteLeader,
        Fault::DeafenLeader,
        Fault::Bridge,
        Fault::TerminateLeader,
        Fault::MoveLeadership,
        Fault::RemoveAndAdd,
        Fault::LoseVolume,
    ];

    /// One of them.
    pub fn random(rng: &mut SeededRng) -> Fault {
        Fault::ALL.get(rng.index(Fault::ALL.len())).copied().unwrap_or(Fault::KillLeader)
    }

    /// Does it to a fleet of three, waits, and undoes it. The members are running again afterwards, not necessarily ready.
    ///
    /// # Errors
    /// When no leader comes, or a member cannot be started.
    pub async fn inject(self, fleet: &mut Fleet, rng: &mut SeededRng) -> Result<()> {
        let leader = fleet.leader().await?;
        let others: Vec<usize> = (0..fleet.size()).filter(|index| *index != leader).collect();
        let follower = others
            .get(rng.index(others.len()))
            .copied()
            .context("a fleet of one has no follower")?;
        // Short ones end before anybody notices, long ones after an election.
        let duration = rng.between(Duration::from_millis(50), Duration::from_millis(2_200));
        let mute = |network: &Network| others.iter().try_for_each(|other| network.block(leader, *other));
        let deafen = |network: &Network| others.iter().try_for_each(|other| network.block(*other, leader));
        match self {
            Fault::KillLeader => restart(fleet, &[leader], duration).await?,
            Fault::KillFollower => restart(fleet, &[follower], duration).await?,
            Fault::KillAll => restart(fleet, &[0, 1, 2], Duration::ZERO).await?,
            Fault::FreezeLeader => freeze(fleet, leader, duration).await?,
            Fault::FreezeFollower => freeze(fleet, follower, duration).await?,
            Fault::IsolateLeader => partition(fleet, duration, |network| network.isolate(leader)).await?,
            Fault::IsolateFollower => partition(fleet, duration, |network| network.isolate(follower)).await?,
            Fault::MuteLeader => partition(fleet, duration, mute).await?,
            Fault::DeafenLeader => partition(fleet, duration, deafen).await?,
            Fault::Bridge => {
                let both = |network: &Network| network.block(leader, follower).and_then(|()| network.block(follower, leader));
                partition(fleet, duration, both).await?;
            }
            Fault::TerminateLeader => {
                // Its end is awaited while the others go on; nothing here blocks them.
                fleet.member(leader).terminate()?;
                fleet.start_member(leader)?;
            }
            Fault::MoveLeadership => fleet.move_leadership().await?,
            // Any member, the leader too.
            Fault::RemoveAndAdd => fleet.remove_and_add(rng.index(3)).await?,
            Fault::LoseVolume => {
                // A volume that goes while the others are behind is more than three members can bear.
                fleet.wait_all_ready().await?;
                fleet.lose_volume(follower).await?;
            }
        }
        Ok(())
    }
}

async fn restart(fleet: &mut Fleet, members: &[usize], after: Duration) -> Result<()> {
    // All signals before the first wait: they die together.
    members
        .iter()
        .try_for_each(|index| fleet.member(*index).process()?.signal("KILL"))?;
    members.iter().try_for_each(|index| fleet.member(*index).kill())?;
    tokio::time::sleep(after).await;
    members.iter().try_for_each(|index| fleet.start_member(*index))
}

async fn freeze(fleet: &mut Fleet, index: usize, duration: Duration) -> Result<()> {
    fleet.member(index).process()?.signal("STOP")?;
    tokio::time::sleep(duration).await;
    fleet.member(index).process()?.signal("CONT")
}

async fn partition(fleet: &mut Fleet, duration: Duration, block: impl FnOnce(&Network) -> Result<()>) -> Result<()> {
    block(&fleet.network)?;
    tokio::time::sleep(duration).await;
    fleet.network.heal()
}
