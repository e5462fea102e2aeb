//! The tokens of a user's session, and their refresh.
//!
//! A refresh token works once, and the server ends the session if it is reused after 30 s. A refresh therefore runs in a task of its own,
//! which a cancelled request cannot interrupt, and is repeated promptly if its response is lost.

use std::{sync::Arc, time::Duration};

use kvfleet_api::{
    access::bounds,
    account::{Secret, SessionTokens},
    error::Outcome,
};
use kvfleet_sync::locked::Locked;
use tokio::{
    sync::{OwnedMutexGuard, oneshot},
    time::{Instant, sleep},
};

use super::{
    attempt,
    error::Error,
    route::{ATTEMPT_TIMEOUT, Pool, Route},
};

/// Delay after a failed refresh, unless a request is waiting for a token.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Session {
    route: Arc<Route>,
    refresh_url: String,
    tokens: Locked<Tokens>,
    /// Held during a refresh request.
    refreshing: Arc<tokio::sync::Mutex<()>>,
}

struct Tokens {
    access: Arc<str>,
    refresh: Secret,
    refresh_at: Instant,
    expires_at: Instant,
    /// The time of the first refresh with this refresh token whose outcome is unknown.
    uncertain_since: Option<Instant>,
}

impl From<SessionTokens> for Tokens {
    fn from(tokens: SessionTokens) -> Self {
        let now = Instant::now();
        let lifetime = Duration::from_secs(tokens.expires_in.min(bounds::SESSION_TTL));
        Tokens {
            access: tokens.access_token.expose().into(),
            refresh: tokens.refresh_token,
            refresh_at: now + lifetime * 2 / 3,
            expires_at: now + lifetime,
            uncertain_since: None,
        }
    }
}

impl Session {
    pub(super) fn new(route: Arc<Route>, refresh_url: String, tokens: SessionTokens) -> Arc<Self> {
        Arc::new(Session {
            route,
            refresh_url,
            tokens: Locked::new(tokens.into()),
            refreshing: Arc::default(),
        })
    }

    pub(super) fn access_token(&self) -> Arc<str> {
        Arc::clone(&self.tokens.lock().access)
    }

    /// Refreshes in the background during the last third of the access token's lifetime. Waits only if the token has expired.
    pub(super) async fn refresh_if_due(self: &Arc<Self>) -> Result<(), Error> {
        let expired = {
            let tokens = self.tokens.lock();
            let now = Instant::now();
            let is_expired = tokens.expires_at <= now;
            if !is_expired
                && tokens.refresh_at <= now
                && let Ok(permit) = Arc::clone(&self.refreshing).try_lock_owned()
            {
                tokio::spawn(Arc::clone(self).run_refresh(permit, None));
            }
            is_expired.then(|| Arc::clone(&tokens.access))
        };
        match expired {
            Some(stale) => self.refresh(&stale).await,
            None => Ok(()),
        }
    }

    /// Replaces the access token `stale`, unless another caller has already replaced it.
    pub(super) async fn refresh(self: &Arc<Self>, stale: &str) -> Result<(), Error> {
        let permit = Arc::clone(&self.refreshing).lock_owned().await;
        if *self.access_token() != *stale {
            return Ok(());
        }
        let (sender, result) = oneshot::channel();
        tokio::spawn(Arc::clone(self).run_refresh(permit, Some(sender)));
        result.await.unwrap_or(Err(Error::BrokenOff))
    }

    /// Refreshes once and reports the result. If the outcome is unknown, keeps trying for as long as the server accepts a repetition.
    async fn run_refresh(self: Arc<Self>, permit: OwnedMutexGuard<()>, caller: Option<oneshot::Sender<Result<(), Error>>>) {
        let stale = self.access_token();
        let start = Instant::now();
        let mut result = self.exchange().await;
        let is_uncertain = result.as_ref().is_err_and(|error| error.outcome() == Outcome::Unknown);
        // Only the first such task repeats the refresh.
        let must_repeat = is_uncertain && *self.tokens.lock().uncertain_since.get_or_insert(start) == start;
        drop(permit);
        if let Err(Error::Refused(problem)) = &mut result {
            // The caller reads the outcome as that of its own request, which was not executed.
            problem.outcome = problem.outcome.map(|_| Outcome::NotApplied);
        }
        if let Some(caller) = caller {
            // The caller may have been cancelled. The new tokens are stored regardless.
            let _ = caller.send(result);
        }
        while must_repeat && start.elapsed() + RETRY_DELAY < Duration::from_secs(bounds::REFRESH_RETRY) {
            sleep(RETRY_DELAY).await;
            let _permit = self.refreshing.lock().await;
            if self.access_token() != stale || !self.exchange().await.is_err_and(|error| error.is_retryable()) {
                return;
            }
        }
    }

    /// Makes one refresh request. The caller holds `refreshing`.
    async fn exchange(&self) -> Result<(), Error> {
        let token = self.tokens.lock().refresh.expose().to_owned();
        let response = async {
            let request = self.route.http().post(&self.refresh_url).build()?;
            let incoming = attempt::start(&self.route, Pool::Calls, request, &token, ATTEMPT_TIMEOUT).await?;
            Ok(incoming.finish(ATTEMPT_TIMEOUT).await?.json::<SessionTokens>().await?)
        };
        match response.await {
            Ok(tokens) => *self.tokens.lock() = tokens.into(),
            Err(error) => {
                self.tokens.lock().refresh_at = Instant::now() + RETRY_DELAY;
                return Err(error);
            }
        }
        Ok(())
    }
}
