//! Random fault injection into a fleet. Every fault is healed before the call that injects it returns.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::{
    fleet::{Fleet, Network},
    rng::SeededRng,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// SIGKILL of the leader.
    KillLeader,
    /// SIGKILL of a follower.
    KillFollower,
    /// SIGKILL of all members at once.
    KillAll,
    /// SIGSTOP of the leader, then SIGCONT after a delay.
    FreezeLeader,
    /// SIGSTOP of a follower, then SIGCONT after a delay.
    FreezeFollower,
    /// Partitions the leader from the other members.
    IsolateLeader,
    /// Partitions a follower from the other members.
    IsolateFollower,
    /// Drops the leader's outgoing packets.
    MuteLeader,
    /// Drops the leader's incoming packets.
    DeafenLeader,
    /// Partitions the leader from one follower. Both can still reach the third member.
    Bridge,
    /// SIGTERM of the leader, which transfers leadership and exits.
    TerminateLeader,
    /// Transfers leadership through the admin API.
    MoveLeadership,
    /// Removes a member and adds it again under a new id.
    RemoveAndAdd,
    /// Deletes a follower's data and replaces it with a new member.
    LoseVolume,
}

impl Fault {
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

    /// Picks a fault uniformly at random.
    pub fn random(rng: &mut SeededRng) -> Fault {
        Fault::ALL.get(rng.index(Fault::ALL.len())).copied().unwrap_or(Fault::KillLeader)
    }

    /// Injects the fault into a fleet of three, waits, and heals it. Afterwards all members are running, but not necessarily ready.
    pub async fn inject(self, fleet: &mut Fleet, rng: &mut SeededRng) -> Result<()> {
        let leader = fleet.leader().await?;
        let others: Vec<usize> = (0..fleet.size()).filter(|index| *index != leader).collect();
        let follower = others
            .get(rng.index(others.len()))
            .copied()
            .context("a fleet of one has no follower")?;
        // Short faults end before they are detected, and long ones after an election.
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
                // This blocks until the member exits. The clients run on other threads meanwhile.
                fleet.member(leader).terminate()?;
                fleet.start_member(leader)?;
            }
            Fault::MoveLeadership => fleet.move_leadership().await?,
            // Any member, including the leader.
            Fault::RemoveAndAdd => fleet.remove_and_add(rng.index(3)).await?,
            Fault::LoseVolume => {
                // Three members cannot tolerate the loss of a volume while another member is behind.
                fleet.wait_all_ready().await?;
                fleet.lose_volume(follower).await?;
            }
        }
        Ok(())
    }
}

async fn restart(fleet: &mut Fleet, members: &[usize], after: Duration) -> Result<()> {
    // Signal all members before waiting for any, so that they die at the same time.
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
