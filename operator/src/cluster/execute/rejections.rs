//! Exponential backoff for membership changes that the leader rejects. Only the last rejection of a shard is kept.
//!
//! Retries are expensive: the leader pings every member, and a release costs a read barrier and up to one election timeout. The rejection
//! message also contains changing numbers. So the same error is returned, without a request, until the next retry is due.

use std::time::{Duration, Instant};

use kvfleet_client::admin;
use kvfleet_crds::conditions::Reason;
use kvfleet_sync::backoff::doubled;

use crate::{
    cluster::plan::membership::Action,
    error::{Error, chain},
};

/// Initial delay after a retryable rejection.
const SHORT_BACKOFF: Duration = Duration::from_millis(500);
const MAX_SHORT_BACKOFF: Duration = Duration::from_secs(10);
/// Initial delay after a rejected release, or a rejection that only a user or another member can resolve.
const LONG_BACKOFF: Duration = Duration::from_secs(1);
const MAX_LONG_BACKOFF: Duration = Duration::from_secs(30);

/// The leader's last rejection, if any.
#[derive(Debug, Default)]
pub struct RejectionBackoff(Option<Rejection>);

#[derive(Debug)]
struct Rejection {
    action: Action,
    /// Another leader may decide differently.
    leader: String,
    /// Whether waiting alone cannot resolve it.
    is_permanent: bool,
    message: String,
    retries: u32,
    retry_at: Instant,
}

impl RejectionBackoff {
    /// Returns the last rejection of this action while its backoff is active.
    pub fn active(&self, action: &Action, leader: &str, now: Instant) -> Option<Error> {
        let rejection = self.0.as_ref().filter(|rejection| rejection.matches(action, leader))?;
        (now < rejection.retry_at).then(|| rejection.error())
    }

    /// Records a rejection, and returns the error to report while it lasts.
    pub fn record(&mut self, action: &Action, leader: &str, error: &admin::Error, now: Instant) -> Error {
        // The leader may defer a release indefinitely.
        let is_release = matches!(action, Action::Release { .. });
        let is_permanent = !is_release && !error.is_retryable();
        let previous = self.0.take().filter(|rejection| rejection.matches(action, leader));
        let retries = previous.map_or(0, |rejection| rejection.retries.saturating_add(1));
        let (initial, max) = if is_release || is_permanent {
            (LONG_BACKOFF, MAX_LONG_BACKOFF)
        } else {
            (SHORT_BACKOFF, MAX_SHORT_BACKOFF)
        };
        let rejection = self.0.insert(Rejection {
            action: action.clone(),
            leader: leader.to_owned(),
            is_permanent,
            message: format!("{action}: {}", chain(error)),
            retries,
            retry_at: now + doubled(initial, retries, max),
        });
        rejection.error()
    }

    /// Clears the backoff.
    pub fn reset(&mut self) {
        self.0 = None;
    }
}

impl Rejection {
    fn matches(&self, action: &Action, leader: &str) -> bool {
        self.action == *action && self.leader == leader
    }

    fn error(&self) -> Error {
        if self.is_permanent {
            Error::Halted {
                reason: Reason::CHANGE_REFUSED,
                message: self.message.clone(),
            }
        } else {
            Error::Pending(self.message.clone())
        }
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::{Code, Problem};

    use super::*;
    use crate::error::ErrorKind;

    fn rejection(retryable: bool) -> admin::Error {
        let mut problem = Problem::new(Code::Conflict, "the name is taken", "t");
        problem.retryable = retryable;
        admin::Error::Refused(Box::new(problem))
    }

    fn remove() -> Action {
        Action::Remove {
            pod: "p1".to_owned(),
            id: 12,
        }
    }

    /// The delays after eight consecutive rejections.
    fn delays(action: &Action, retryable: bool) -> Vec<Duration> {
        let mut backoff = RejectionBackoff::default();
        let mut now = Instant::now();
        let mut delays = Vec::new();
        for _ in 0..8 {
            backoff.record(action, "p0", &rejection(retryable), now);
            let mut delay = Duration::ZERO;
            while backoff.active(action, "p0", now + delay).is_some() {
                delay += Duration::from_millis(500);
            }
            delays.push(delay);
            now += delay;
        }
        delays
    }

    #[test]
    fn retry_delay_doubles_up_to_limit() {
        let seconds = |list: [f64; 8]| list.map(Duration::from_secs_f64).to_vec();
        assert_eq!(delays(&remove(), true), seconds([0.5, 1.0, 2.0, 4.0, 8.0, 10.0, 10.0, 10.0]));
        let slow = seconds([1.0, 2.0, 4.0, 8.0, 16.0, 30.0, 30.0, 30.0]);
        assert_eq!(delays(&remove(), false), slow);
        let release = Action::Release { pod: "p1".to_owned() };
        assert_eq!(delays(&release, true), slow);
        assert_eq!(delays(&release, false), slow);
    }

    #[test]
    fn permanent_rejection_halts_with_its_message() {
        let mut backoff = RejectionBackoff::default();
        let now = Instant::now();
        let error = backoff.record(&remove(), "p0", &rejection(false), now);
        assert_eq!(error.kind(), ErrorKind::Permanent);
        assert!(
            error.to_string().contains("removing p1 from the group: the name is taken"),
            "{error}"
        );
        assert!(matches!(error, Error::Halted { reason, .. } if reason == Reason::CHANGE_REFUSED));
        // The message stays the same during the backoff.
        assert_eq!(backoff.active(&remove(), "p0", now).unwrap().to_string(), error.to_string());

        let error = backoff.record(&remove(), "p0", &rejection(true), now);
        assert_eq!(error.kind(), ErrorKind::Pending);
        // A rejected release is never permanent.
        let release = Action::Release { pod: "p1".to_owned() };
        assert_eq!(backoff.record(&release, "p0", &rejection(false), now).kind(), ErrorKind::Pending);
    }

    #[test]
    fn other_action_or_leader_skips_backoff() {
        let mut backoff = RejectionBackoff::default();
        let now = Instant::now();
        backoff.record(&remove(), "p0", &rejection(false), now);
        assert!(backoff.active(&remove(), "p1", now).is_none());
        let other = Action::Release { pod: "p1".to_owned() };
        assert!(backoff.active(&other, "p0", now).is_none());
        backoff.reset();
        assert!(backoff.active(&remove(), "p0", now).is_none());
    }
}
