//! Membership changes through the admin port, as the operator makes them.
//!
//! Each change is idempotent, and is retried against the current leader until it is complete.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use kvfleet_api::admin::{MemberReport, MemberState, MembersChanged, NewMember};
use kvfleet_client::admin::{AdminClient, Error};

use super::{FaultCluster, Port, TIMEOUT};
use crate::wait;

impl FaultCluster {
    pub fn admin_port(&self, index: usize) -> SocketAddr {
        self.address(index, Port::Admin)
    }

    /// Fetches a member's report on itself and its group, retrying until it responds.
    pub async fn report(&self, index: usize) -> Result<MemberReport> {
        let admin = self.group.admin()?;
        let report = wait::until(TIMEOUT, async || Ok(admin.members(self.admin_port(index)).await?)).await;
        report.with_context(|| format!("the report of member {index}"))
    }

    /// Waits for a leader, and requests a leadership transfer to another member.
    pub async fn move_leadership(&self) -> Result<()> {
        let leader = self.leader().await?;
        let result = self.group.admin()?.transfer_leadership(self.admin_port(leader)).await;
        // Ignore expected failures: the member may have lost leadership meanwhile, or no follower is caught up.
        match result {
            Err(error) if !error.is_retryable() && error.code().is_none() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Removes a member from the group, restarts it, and adds it again under a new id.
    pub async fn remove_and_add(&mut self, index: usize) -> Result<()> {
        let old = self.report(index).await?.id;
        self.apply_change("the removal", async |admin, leader| admin.remove_member(leader, old).await)
            .await?;
        self.member(index).kill()?;
        self.start_member(index)?;
        let new = self.wait_for_blank(index, old).await?;
        self.apply_change("the addition", async |admin, leader| admin.add_member(leader, &new).await)
            .await?;
        self.apply_change("the promotion", async |admin, leader| admin.promote(leader, new.id).await)
            .await
    }

    /// Deletes a member's data, restarts it blank, and replaces its old id with the new one.
    pub async fn lose_volume(&mut self, index: usize) -> Result<()> {
        let old = self.report(index).await?.id;
        let member = self.member(index);
        member.kill()?;
        std::fs::remove_dir_all(&member.data)?;
        self.start_member(index)?;
        let new = self.wait_for_blank(index, old).await?;
        self.apply_change("the replacement", async |admin, leader| {
            admin.replace_member(leader, old, &new).await
        })
        .await
    }

    /// Waits until the member reports that it is blank, with an id other than `old`.
    async fn wait_for_blank(&self, index: usize, old: u64) -> Result<NewMember> {
        wait::until(TIMEOUT, async || {
            let MemberReport { id, state, .. } = self.report(index).await?;
            ensure!(state == MemberState::Blank && id != old, "member {index} is still {state:?}");
            Ok(NewMember {
                id,
                name: self.members.get(index).context("no such member")?.name.clone(),
                peer: self.address(index, Port::Peer).to_string(),
            })
        })
        .await
    }

    async fn apply_change(
        &self,
        what: &'static str,
        request: impl AsyncFn(&AdminClient, SocketAddr) -> Result<MembersChanged, Error>,
    ) -> Result<()> {
        let admin = self.group.admin()?;
        let result = wait::until(TIMEOUT, async || {
            let leader = self.leader().await?;
            let result = request(&admin, self.admin_port(leader)).await?;
            ensure!(result.done, "{}", result.note.unwrap_or_default());
            Ok(())
        });
        result.await.context(what)
    }
}
