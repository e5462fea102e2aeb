//! Random fault injection into a cluster. Every fault is healed before the call that injects it returns.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::{
    fault_cluster::{FaultCluster, Network},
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

    /// Injects the fault into a cluster of three, waits, and heals it. Afterwards all members are running, but not necessarily ready.
    pub async fn inject(self, cluster: &mut FaultCluster, rng: &mut SeededRng) -> Result<()> {
        let leader = cluster.leader().await?;
        let others: Vec<usize> = (0..cluster.size()).filter(|index| *index != leader).collect();
        let follower = others
            .get(rng.index(others.len()))
            .copied()
            .context("a cluster of one has no follower")?;
        // Short faults end before they are detected, and long ones after an election.
        let duration = rng.between(Duration::from_millis(50), Duration::from_millis(2_200));
        let mute = |network: &Network| others.iter().try_for_each(|other| network.block(leader, *other));
        let deafen = |network: &Network| others.iter().try_for_each(|other| network.block(*other, leader));
        match self {
            Fault::KillLeader => restart(cluster, &[leader], duration).await?,
            Fault::KillFollower => restart(cluster, &[follower], duration).await?,
            Fault::KillAll => restart(cluster, &[0, 1, 2], Duration::ZERO).await?,
            Fault::FreezeLeader => freeze(cluster, leader, duration).await?,
            Fault::FreezeFollower => freeze(cluster, follower, duration).await?,
            Fault::IsolateLeader => partition(cluster, duration, |network| network.isolate(leader)).await?,
            Fault::IsolateFollower => partition(cluster, duration, |network| network.isolate(follower)).await?,
            Fault::MuteLeader => partition(cluster, duration, mute).await?,
            Fault::DeafenLeader => partition(cluster, duration, deafen).await?,
            Fault::Bridge => {
                let both = |network: &Network| network.block(leader, follower).and_then(|()| network.block(follower, leader));
                partition(cluster, duration, both).await?;
            }
            Fault::TerminateLeader => {
                // This blocks until the member exits. The clients run on other threads meanwhile.
                cluster.member(leader).terminate()?;
                cluster.start_member(leader)?;
            }
            Fault::MoveLeadership => cluster.move_leadership().await?,
            // Any member, including the leader.
            Fault::RemoveAndAdd => cluster.remove_and_add(rng.index(3)).await?,
            Fault::LoseVolume => {
                // Three members cannot tolerate the loss of a volume while another member is behind.
                cluster.wait_all_ready().await?;
                cluster.lose_volume(follower).await?;
            }
        }
        Ok(())
    }
}

async fn restart(cluster: &mut FaultCluster, members: &[usize], after: Duration) -> Result<()> {
    // Signal all members before waiting for any, so that they die at the same time.
    members.iter().try_for_each(|index| cluster.member(*index).signal("KILL"))?;
    members.iter().try_for_each(|index| cluster.member(*index).kill())?;
    tokio::time::sleep(after).await;
    members.iter().try_for_each(|index| cluster.start_member(*index))
}

async fn freeze(cluster: &mut FaultCluster, index: usize, duration: Duration) -> Result<()> {
    cluster.member(index).signal("STOP")?;
    tokio::time::sleep(duration).await;
    cluster.member(index).signal("CONT")
}

async fn partition(cluster: &mut FaultCluster, duration: Duration, block: impl FnOnce(&Network) -> Result<()>) -> Result<()> {
    block(&cluster.network)?;
    tokio::time::sleep(duration).await;
    cluster.network.heal()
}
