//! `sync --follow`: copies and compares all keys, and then the changed ones in rounds, until the writers have paused.

use std::{
    collections::BTreeSet,
    sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError},
    time::{Duration, Instant},
};

use super::{
    changes::{Notifications, Subscription},
    pair::{Mode, Pair},
    pass,
    report::Report,
    value::{Difference, Key},
    verdict::{Check, Doubt, Observations, Side, Verdict, doubts, verdict},
};
use crate::{
    error::{Error, Result},
    output::count,
};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The writers count as paused after this time without a write.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// A pause lasts for the round in progress, one that copies the last changes, and one that checks them.
const ROUNDS_PER_PAUSE: u32 = 3;
const MAX_FINAL_ROUNDS: usize = 8;
/// The number of unchecked keys at which a pass is interrupted for a round.
const MAX_UNCHECKED_KEYS: usize = 100_000;
const PROMPT: &str = "To finish, pause the writers, type `done`, and press Enter.";
const STDIN_ENDED: &str = "stdin ended without `done`; keep it open for --follow";

pub fn run(pair: &mut Pair<'_>, notifications: Notifications, report: Report) -> Result<()> {
    let requests = read_requests(report);
    let Some(subscription) = Subscription::start(&pair.source, pair.databases)? else {
        return run_without_notifications(pair, &requests, report);
    };
    let mut follower = Follower {
        subscription,
        observed: pair.observe()?,
        doubt: None,
        replicas: 0,
        unchecked: BTreeSet::new(),
        last_write: None,
        notifications,
        report,
    };
    pass::copy(pair, report, |pair| follower.limit_backlog(pair))?;
    follower.replicas = follower.observed[0].replicas;
    // The comparison covers whatever has happened during the copy.
    follower.observed = pair.observe()?;
    let copied_at = Instant::now();
    follower.compare_all(pair)?;
    let pass_time = copied_at.elapsed();
    report.output.note(PROMPT);
    loop {
        let started = Instant::now();
        let keys = follower.round(pair)?;
        let final_pass = if follower.doubt.is_some() { pass_time } else { Duration::ZERO };
        match refusal(pair) {
            Some(cause) => report.incomplete(&cause)?,
            None => report.following(keys, started.elapsed() * ROUNDS_PER_PAUSE + QUIET_PERIOD + final_pass)?,
        }
        match requests.recv_timeout(ROUND_INTERVAL.saturating_sub(started.elapsed())) {
            Ok(()) => loop {
                match (follower.finish(pair)?, requests.try_recv()) {
                    (None, _) => return report.equal(pair.databases),
                    (Some(cause), Ok(())) => report.incomplete(&cause)?,
                    (Some(cause), Err(TryRecvError::Disconnected)) => return Err(Error::conflict(cause)),
                    (Some(cause), Err(TryRecvError::Empty)) => {
                        break report.incomplete(&format!("{cause}. Fix that, and type `done` again"))?;
                    }
                }
            },
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Err(Error::usage(STDIN_ENDED)),
        }
    }
}

/// Copies all keys while the writers run. The pause is then a sync without `--follow`, which writes only what differs.
fn run_without_notifications(pair: &mut Pair<'_>, requests: &Receiver<()>, report: Report) -> Result<()> {
    report.output.note(
        "warning: the source is at its maxmemory and refuses subscriptions; the pause will include two passes over all keys. \
         For a shorter pause, raise its maxmemory, and run the command again",
    );
    let started = Instant::now();
    pass::copy(pair, report, |_| Ok(()))?;
    report.output.note(PROMPT);
    match refusal(pair) {
        Some(cause) => report.incomplete(&cause)?,
        None => report.following(0, started.elapsed() * 2)?,
    }

    requests.recv().map_err(|_| Error::usage(STDIN_ENDED))?;
    pass::copy(pair, report, |_| Ok(()))?;
    pass::compare(pair, report)
}

/// Yields an item for each line `done` of stdin, and disconnects at its end.
fn read_requests(report: Report) -> Receiver<()> {
    let (sender, receiver) = mpsc::sync_channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(std::io::Result::ok) {
            if !line.trim().eq_ignore_ascii_case("done") {
                report.output.note("Type `done` to finish, or Ctrl-C to cancel.");
            } else if sender.send(()).is_err() {
                break;
            }
        }
    });
    receiver
}

fn refusal(pair: &Pair<'_>) -> Option<String> {
    let (key, cause) = pair.refused.first_key_value()?;
    Some(format!(
        "{} cannot be copied, such as {key}: {cause}",
        count(pair.refused.len() as u64, "key")
    ))
}

struct Write {
    key: Key,
    noticed_at: Instant,
}

struct Follower {
    subscription: Subscription,
    /// As of the start of the last round.
    observed: Observations,
    /// The reason why only a pass in the pause can prove equality.
    doubt: Option<Doubt>,
    /// The most replicas that the source has had since the last verdict.
    replicas: u64,
    /// The keys that have changed, or that differed in their last comparison.
    unchecked: BTreeSet<Key>,
    last_write: Option<Write>,
    notifications: Notifications,
    report: Report,
}

impl Follower {
    fn repair(&mut self, pair: &mut Pair<'_>, keys: &BTreeSet<Key>) -> Result<()> {
        self.unchecked
            .extend(pair.reconcile(keys, Mode::Repair)?.into_iter().map(|(key, _)| key));
        Ok(())
    }

    fn compare_all(&mut self, pair: &mut Pair<'_>) -> Result<()> {
        pass::visit_all(pair, self.report, "compared", |pair, keys| {
            self.repair(pair, keys)?;
            self.limit_backlog(pair)
        })
    }

    fn limit_backlog(&mut self, pair: &mut Pair<'_>) -> Result<()> {
        if self.subscription.is_due() || self.unchecked.len() > MAX_UNCHECKED_KEYS {
            self.repair_changes(pair)?;
        }
        Ok(())
    }

    fn collect_changes(&mut self) -> Result<()> {
        let changes = self.subscription.take()?;
        self.unchecked.extend(changes.keys);
        if let Some(key) = changes.written {
            self.last_write = Some(Write {
                key,
                noticed_at: Instant::now(),
            });
        }
        Ok(())
    }

    /// Returns the number of keys that it has compared.
    fn repair_changes(&mut self, pair: &mut Pair<'_>) -> Result<usize> {
        self.collect_changes()?;
        let keys = std::mem::take(&mut self.unchecked);
        self.repair(pair, &keys).map(|()| keys.len())
    }

    fn round(&mut self, pair: &mut Pair<'_>) -> Result<usize> {
        // The observation comes first, so that the next one covers every change of the setting after its check.
        let previous = std::mem::replace(&mut self.observed, pair.observe()?);
        self.replicas = self.replicas.max(previous[0].replicas);
        let mut found = doubts(&previous, &self.observed, Check::Notifications, pair.scope);
        if self.notifications.check(&mut pair.source)? == Notifications::Assumed {
            found.push(Doubt::Unproven(
                Side::Source,
                "does not show EA in notify-keyspace-events".to_owned(),
            ));
        }
        let (replaced, lasting): (Vec<_>, _) = found.into_iter().partition(|doubt| matches!(doubt, Doubt::Replaced(..)));
        lasting.into_iter().for_each(|doubt| self.add_doubt(doubt));
        if let Some(doubt) = replaced.first() {
            self.report.comparing_again(doubt);
            self.compare_all(pair)?;
        }
        self.refuse_other_writer(pair, 1)?;
        self.unchecked.extend(pair.changed_groups()?);
        self.repair_changes(pair)
    }

    fn add_doubt(&mut self, doubt: Doubt) {
        if self.doubt.is_none() {
            self.report
                .output
                .note(format_args!("warning: {doubt}; the pause will include a comparison of all keys"));
            self.doubt = Some(doubt);
        }
    }

    /// Fails if the first `pages` of a database of the target have a key that neither a deletion nor replaced data explains.
    fn refuse_other_writer(&mut self, pair: &mut Pair<'_>, pages: usize) -> Result<()> {
        pass::visit_extra(pair, pages, |pair, keys| {
            let mut extra = pair.reconcile(keys, Mode::Compare)?;
            extra.retain(|(key, difference)| *difference == Difference::Extra && !pair.in_doubt.contains(key));
            if extra.is_empty() {
                return Ok(());
            }
            let now @ [source, _] = &pair.observe()?;
            let found = doubts(&self.observed, now, Check::Notifications, pair.scope);
            if source.has_pending_deletes || found.iter().any(|doubt| matches!(doubt, Doubt::Replaced(..))) {
                return Ok(());
            }
            self.collect_changes()?;
            match extra.iter().find(|(key, _)| !self.unchecked.contains(key)) {
                Some((key, _)) => {
                    pair.stop_for_other_writer(&format!("only the target has {key}, and the source has reported no deletion"))
                }
                None => Ok(()),
            }
        })
    }

    /// Compares all keys in the pause, and repairs those that differ. Returns the first of them.
    fn final_pass(&mut self, pair: &mut Pair<'_>) -> Result<Option<Key>> {
        let mut first = None;
        pass::visit_all(pair, self.report, "compared", |pair, keys| {
            let different: BTreeSet<_> = pair.reconcile(keys, Mode::Compare)?.into_iter().map(|(key, _)| key).collect();
            if first.is_none() && !different.is_empty() {
                first = different.first().cloned();
                self.refuse_other_writer(pair, usize::MAX)?;
            }
            self.repair(pair, &different)?;
            self.limit_backlog(pair)
        })?;
        Ok(first)
    }

    /// Repeats `step` until no key is unchecked. Returns the cause if that fails.
    fn settle(&mut self, pair: &mut Pair<'_>, step: fn(&mut Self, &mut Pair<'_>) -> Result<usize>) -> Result<Option<String>> {
        let started = Instant::now();
        for _ in 0..MAX_FINAL_ROUNDS {
            step(self, pair)?;
            if self.unchecked.is_empty() || !pair.refused.is_empty() {
                return Ok(refusal(pair));
            }
        }
        let is_written = self.last_write.as_ref().is_some_and(|write| write.noticed_at > started);
        let cause = if is_written {
            "is still being written"
        } else {
            "differs after each copy: a consumer still uses it, or the target cannot store it exactly"
        };
        Ok(self.unchecked.first().map(|key| format!("{key} {cause}")))
    }

    /// Returns a key that has changed after `since`.
    fn find_writer(&mut self, pair: &mut Pair<'_>, since: Instant) -> Result<Option<Key>> {
        let mut streams = pair.changed_groups()?;
        self.collect_changes()?;
        let write = self.last_write.as_ref().filter(|write| write.noticed_at > since);
        Ok(write.map(|write| write.key.clone()).or_else(|| streams.pop_first()))
    }

    /// Returns `None` if the servers are equal and the writers have paused, and otherwise the cause.
    fn finish(&mut self, pair: &mut Pair<'_>) -> Result<Option<String>> {
        let requested_at = Instant::now();
        self.collect_changes()?;
        self.unchecked.extend(pair.in_doubt.iter().cloned());
        if let Some(cause) = self.settle(pair, Self::round)? {
            return Ok(Some(cause));
        }
        let quiet_since = self
            .last_write
            .as_ref()
            .map_or(requested_at, |write| write.noticed_at.max(requested_at));
        std::thread::sleep(QUIET_PERIOD.saturating_sub(quiet_since.elapsed()));
        if pass::count_keys(pair, Side::Target)? > pass::count_keys(pair, Side::Source)? {
            self.refuse_other_writer(pair, usize::MAX)?;
        }
        // No counter shows a deletion through REST.
        let sample = pass::sample(pair)?;
        let lacks_keys =
            (!pair.has_same_keys(&sample)?).then(|| Doubt::Unproven(Side::Target, "has other keys than the source".to_owned()));
        let mut before = self.observed.clone();
        let mut check = Check::Notifications;
        let mut earlier = self.doubt.clone().or(lacks_keys);
        let mut repaired = None;
        // At most one pass, because its verdict never asks for another.
        loop {
            if let Some(key) = self.find_writer(pair, quiet_since)? {
                return Ok(Some(format!("{key} is still being written")));
            }
            let now = pair.observe()?;
            before[0].replicas = before[0].replicas.max(std::mem::take(&mut self.replicas));
            match (verdict(&before, &now, check, pair.scope, earlier.take()), repaired) {
                (Verdict::Equal, _) => return Ok(None),
                (Verdict::Fail(doubt), None) => return Ok(Some(doubt.to_string())),
                (Verdict::Fail(doubt), Some(key)) => return Ok(Some(format!("{key} changed without a notification, and {doubt}"))),
                (Verdict::CompareAgain(doubt), _) => {
                    self.report.comparing_again(&doubt);
                    self.doubt.get_or_insert(doubt);
                }
            }
            repaired = self.final_pass(pair)?;
            if let Some(cause) = self.settle(pair, Self::repair_changes)? {
                return Ok(Some(cause));
            }
            before = now;
            check = if repaired.is_some() {
                Check::RepairingPass
            } else {
                Check::RepeatedPass
            };
        }
    }
}
