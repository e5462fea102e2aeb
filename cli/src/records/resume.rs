//! Decides whether a stream continues after a failure.

use std::time::Duration;

use crate::{
    connect::{Attempts, Effect, TenantConnection},
    error::{Error, Result},
    flags::duration_between,
};

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ResumeOptions {
    /// Fail if the stream stays interrupted for this long
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration_between("0s", "7d"))]
    resume_timeout: Duration,
}

/// The failures of a stream since it last made progress.
pub(super) struct Outage {
    tenant: TenantConnection,
    options: ResumeOptions,
    /// `None` after progress. The first ones end after `--request-timeout`, so that a wrong endpoint fails as in any command.
    attempts: Option<Attempts>,
    may_renew_token: bool,
}

impl Outage {
    pub fn new(options: ResumeOptions, tenant: &TenantConnection) -> Self {
        Outage {
            options,
            tenant: tenant.clone(),
            attempts: Some(Attempts::new(Effect::Read, tenant.timeout())),
            may_renew_token: false,
        }
    }

    /// Records progress.
    pub fn end(&mut self) {
        self.attempts = None;
        self.may_renew_token = true;
    }

    /// Waits until the stream may be requested again, or returns the error. `on_start` is called at the first failure of an outage.
    pub async fn wait(&mut self, error: Error, on_start: impl FnOnce(&Error)) -> Result<()> {
        // The token may have expired during a response. The next request has the current one.
        if error.is_unauthenticated() && std::mem::take(&mut self.may_renew_token) {
            return Ok(());
        }
        // A member that shuts down accepts connections for some seconds, but serves no feed.
        self.tenant.leave_member_after(&error);
        let is_first = self.attempts.is_none();
        let attempts = self
            .attempts
            .get_or_insert_with(|| Attempts::new(Effect::Read, self.options.resume_timeout));
        attempts.wait(error.clone()).await?;
        if is_first {
            on_start(&error);
        }
        Ok(())
    }
}
