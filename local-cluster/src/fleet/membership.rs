//! Changes of a fleet's members, over the admin port as an operator makes them.
//!
//! A change is asked for again and again, of the member that leads, until it holds: that is how it may be asked for.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use kvfleet_api::admin::{MemberReport, MemberState, MembersChanged, NewMember};
use kvfleet_client::admin::{AdminClient, AdminTls, Error};

use super::{Fleet, TIMEOUT, member_name};
use crate::wait;

impl Fleet {
    /// A client of the admin ports.
    ///
    /// # Errors
    /// When the certificates cannot be used.
    pub fn admin(&self) -> Result<AdminClient> {
        let tls = AdminTls {
            ca_pem: self.group.certificate("ca.crt")?,
            cert_pem: self.group.certificate("operator.crt")?,
            key_pem: self.group.certificate("operator.key")?,
        };
        Ok(AdminClient::new(&tls, &self.group.id)?)
    }

    /// The address of a member's admin port.
    pub fn admin_port(&self, index: usize) -> SocketAddr {
        (self.network.address(index), 9443).into()
    }

    /// What a member says of itself and its group, as soon as it answers.
    ///
    /// # Errors
    /// When it does not.
    pub async fn report(&self, index: usize) -> Result<MemberReport> {
        let admin = self.admin()?;
        let report = wait::until(TIMEOUT, async || Ok(admin.members(self.admin_port(index)).await?)).await;
        report.with_context(|| format!("the report of member {index}"))
    }

    /// Hands leadership to another member, if any leads.
    ///
    /// # Errors
    /// When the leader refuses.
    pub async fn move_leadership(&self) -> Result<()> {
        let leader = self.leader().await?;
        let result = self.admin()?.transfer_leadership(self.admin_port(leader)).await;
        // It may have lost leadership in between, or have no follower that is close enough: neither is a fault of the fleet's.
        match result {
            Err(error) if !error.is_retryable() && error.code().is_none() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Takes a member out of the group, starts it again and takes it in again: it has another id then.
    ///
    /// # Errors
    /// When a change does not come to hold.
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

    /// Takes a member's data away for good and lets it take its old self's place.
    ///
    /// # Errors
    /// When the change does not come to hold.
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

    /// Waits until a member says that it is blank, under another id than before.
    async fn wait_for_blank(&self, index: usize, old: u64) -> Result<NewMember> {
        wait::until(TIMEOUT, async || {
            let MemberReport { id, state, .. } = self.report(index).await?;
            ensure!(state == MemberState::Blank && id != old, "member {index} is still {state:?}");
            Ok(NewMember {
                id,
                name: member_name(index),
                peer: format!("{}:7400", self.network.address(index)),
            })
        })
        .await
    }

    async fn apply_change(
        &self,
        what: &'static str,
        request: impl AsyncFn(&AdminClient, SocketAddr) -> Result<MembersChanged, Error>,
    ) -> Result<()> {
        let admin = self.admin()?;
        let result = wait::until(TIMEOUT, async || {
            let leader = self.leader().await?;
            let result = request(&admin, self.admin_port(leader)).await?;
            ensure!(result.done, "{}", result.note.unwrap_or_default());
            Ok(())
        });
        result.await.context(what)
    }
}
