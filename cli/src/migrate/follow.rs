//! `sync --follow`: copies and compares all keys, and then the changed ones in rounds, until the writers have paused.

use std::{
    collections::BTreeSet,
    sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError},
    time::{Duration, Instant},
};

use super::{
    changes::{Notifications, Subscription},
    pair::{Mode, Pair},
    pass::{self, Side},
    report::Report,
    statistics::Statistics,
    value::{Difference, Key},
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

pub fn run(pair: &mut Pair<'_>, notifications: Notifications, report: Report) -> Result<()> {
    let requests = read_requests(report);
    let mut follower = Follower {
        subscription: Subscription::start(&pair.source, pair.databases)?,
        statistics: Statistics::read(&mut pair.source)?,
        needs_final_pass: false,
        unchecked: BTreeSet::new(),
        last_write: None,
        notifications,
        report,
    };
    pass::copy(pair, report, |pair| follower.limit_backlog(pair))?;
    let copied_at = Instant::now();
    follower.compare_all(pair)?;
    let pass_time = copied_at.elapsed();
    report.output.note("To finish, pause the writers, type `done`, and press Enter.");
    loop {
        let started = Instant::now();
        let keys = follower.round(pair)?;
        let final_pass = if follower.needs_final_pass { pass_time } else { Duration::ZERO };
        match refusal(pair) {
            Some(cause) => report.incomplete(&cause)?,
            None => report.following(keys, started.elapsed() * ROUNDS_PER_PAUSE + QUIET_PERIOD + final_pass)?,
        }
        match requests.recv_timeout(ROUND_INTERVAL.saturating_sub(started.elapsed())) {
            Ok(()) => match follower.finish(pair)? {
                None => return report.equal(pair.databases),
                Some(cause) if requests.try_recv() == Err(TryRecvError::Disconnected) => return Err(Error::conflict(cause)),
                Some(cause) => report.incomplete(&format!("{cause}. Fix that, and type `done` again"))?,
            },
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Err(Error::usage("stdin ended without `done`; keep it open for --follow")),
        }
    }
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
    statistics: Statistics,
    /// Whether some notifications may have been off, so that only a pass in the pause proves equality.
    needs_final_pass: bool,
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
        // The statistics come first, so that they cover every change of the setting after its check.
        let statistics = Statistics::read(&mut pair.source)?;
        self.needs_final_pass |= self.notifications.check(&mut pair.source)? == Notifications::Assumed;
        let previous = std::mem::replace(&mut self.statistics, statistics);
        self.needs_final_pass |= self.statistics.config_calls != previous.config_calls;
        if self.statistics.flushes > previous.flushes {
            self.start_over(pair, "a database of the source was flushed or swapped")?;
        } else if self.statistics.reconfigurations != previous.reconfigurations {
            self.refuse_other_writer(pair, usize::MAX)?;
            self.start_over(pair, "the source was reconfigured, so its notifications may have been off")?;
        }
        self.refuse_other_writer(pair, 1)?;
        self.unchecked.extend(pair.changed_groups()?);
        self.repair_changes(pair)
    }

    /// Fails if the first `pages` of a database of the target have a key that no deletion or flush in the source explains.
    fn refuse_other_writer(&mut self, pair: &mut Pair<'_>, pages: usize) -> Result<()> {
        pass::visit_extra(pair, pages, |pair, keys| {
            let mut extra = pair.reconcile(keys, Mode::Compare)?;
            extra.retain(|(key, difference)| *difference == Difference::Extra && !pair.in_doubt.contains(key));
            if extra.is_empty() || Statistics::read(&mut pair.source)?.flushes > self.statistics.flushes {
                return Ok(());
            }
            self.collect_changes()?;
            let Some((key, _)) = extra.iter().find(|(key, _)| !self.unchecked.contains(key)) else {
                return Ok(());
            };
            pair.has_other_writer = true;
            self.report
                .incomplete(&format!("only the target has {key}, and the source has reported no deletion"))?;
            Err(Error::conflict(
                "the application may already write to the target, and another sync would undo its writes; \
                 list the differences with `kubectl kv redis compare`",
            ))
        })
    }

    /// Compares all keys without a repair, and returns one that differs.
    fn find_difference(&self, pair: &mut Pair<'_>) -> Result<Option<Key>> {
        let mut found = None;
        pass::visit_all(pair, self.report, "compared", |pair, keys| {
            if let Some((key, _)) = pair.reconcile(keys, Mode::Compare)?.pop() {
                found = Some(key);
            }
            Ok(())
        })?;
        Ok(found)
    }

    fn start_over(&mut self, pair: &mut Pair<'_>, cause: &str) -> Result<()> {
        self.report.output.note(format_args!("warning: {cause}; comparing all keys again"));
        self.compare_all(pair)
    }

    /// Returns `None` if the servers are equal and the writers have paused, and otherwise the cause.
    fn finish(&mut self, pair: &mut Pair<'_>) -> Result<Option<String>> {
        let requested_at = Instant::now();
        self.collect_changes()?;
        self.unchecked.extend(pair.in_doubt.iter().cloned());
        let mut cause = String::new();
        for _ in 0..MAX_FINAL_ROUNDS {
            self.round(pair)?;
            let quiet_since = self
                .last_write
                .as_ref()
                .map_or(requested_at, |write| write.noticed_at.max(requested_at));
            if let Some(refusal) = refusal(pair) {
                return Ok(Some(refusal));
            }
            if let Some(key) = self.unchecked.first() {
                cause = format!("{key} is still being written");
                continue;
            }
            std::thread::sleep(QUIET_PERIOD.saturating_sub(quiet_since.elapsed()));
            if pass::count_keys(pair, Side::Target)? > pass::count_keys(pair, Side::Source)? {
                self.refuse_other_writer(pair, usize::MAX)?;
            }
            let unreported = if self.needs_final_pass { self.find_difference(pair)? } else { None };
            // This notices a flush of the target.
            let sample = pass::sample(pair)?;
            let has_same_sample = pair.has_same_keys(&sample)?;
            let streams = pair.changed_groups()?;
            self.collect_changes()?;
            let write = self.last_write.as_ref().filter(|write| write.noticed_at > quiet_since);
            if let Some(key) = write.map(|write| &write.key).or(streams.first()) {
                return Ok(Some(format!("{key} is still being written")));
            }
            let mut statistics = Statistics::read(&mut pair.source)?;
            if self.needs_final_pass {
                // A monitor may call CONFIG GET during every pass.
                statistics.config_calls = self.statistics.config_calls;
            }
            if statistics != self.statistics {
                "the source is still being flushed or reconfigured".clone_into(&mut cause);
                continue;
            }
            if has_same_sample && unreported.is_none() {
                return Ok(None);
            }
            self.refuse_other_writer(pair, usize::MAX)?;
            cause = "keys changed without a notification".to_owned();
            self.start_over(pair, &cause)?;
            if let Some(key) = unreported {
                return Ok(Some(format!("{key} changed without a notification; check notify-keyspace-events")));
            }
        }
        Ok(Some(cause))
    }
}
