//! `sync --follow`: copies and compares all keys, and then the changed ones in rounds, until the writers have paused.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError},
    time::{Duration, Instant},
};

use super::{
    changes::{Notifications, Subscription},
    pair::{Mode, Pair},
    pass,
    report::Report,
    value::Key,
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
        flushes: flushes(pair)?,
        unchecked: BTreeSet::new(),
        last_write: None,
        notifications,
        report,
    };
    pass::copy(pair, report, |pair| follower.limit_backlog(pair))?;
    follower.compare_all(pair)?;
    report.output.note("To finish, pause the writers, type `done`, and press Enter.");
    loop {
        let started = Instant::now();
        let keys = follower.round(pair)?;
        match refusal(pair) {
            Some(cause) => report.incomplete(&cause)?,
            None => report.following(keys, started.elapsed() * ROUNDS_PER_PAUSE + QUIET_PERIOD)?,
        }
        match requests.recv_timeout(ROUND_INTERVAL.saturating_sub(started.elapsed())) {
            Ok(()) => match follower.finish(pair)? {
                None => return report.equal(),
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

/// Returns the source's statistics of the commands that replace whole databases without a notification.
fn flushes(pair: &mut Pair<'_>) -> Result<BTreeMap<String, String>> {
    let mut statistics = pair.source.info("commandstats")?;
    statistics.retain(|name, _| ["cmdstat_flushdb", "cmdstat_flushall", "cmdstat_swapdb"].contains(&name.as_str()));
    Ok(statistics)
}

struct Write {
    key: Key,
    noticed_at: Instant,
}

struct Follower {
    subscription: Subscription,
    flushes: BTreeMap<String, String>,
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
        self.notifications.check(&mut pair.source)?;
        let flushes = flushes(pair)?;
        if flushes != self.flushes {
            self.flushes = flushes;
            self.start_over(pair, "a database of the source was flushed or swapped")?;
        }
        self.unchecked.extend(pair.changed_groups()?);
        self.repair_changes(pair)
    }

    fn start_over(&mut self, pair: &mut Pair<'_>, cause: &str) -> Result<()> {
        self.report.output.note(format_args!("warning: {cause}; comparing all keys again"));
        self.compare_all(pair)
    }

    /// Returns `None` if the servers are equal and the writers have paused, and otherwise the cause.
    fn finish(&mut self, pair: &mut Pair<'_>) -> Result<Option<String>> {
        let requested_at = Instant::now();
        self.collect_changes()?;
        if self.notifications == Notifications::Assumed && self.last_write.is_none() {
            self.start_over(pair, "the source has reported no write, so its notifications may be off")?;
            if let Some(key) = self.unchecked.first().filter(|_| pair.refused.is_empty()) {
                return Ok(Some(format!("{key} changed without a notification; check notify-keyspace-events")));
            }
        }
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
            // This notices a flush of the target, or of a source without statistics.
            let sample = pass::sample(pair)?;
            let has_same_sample = pair.has_same_keys(&sample)? && flushes(pair)? == self.flushes;
            let streams = pair.changed_groups()?;
            self.collect_changes()?;
            let write = self.last_write.as_ref().filter(|write| write.noticed_at > quiet_since);
            if let Some(key) = write.map(|write| &write.key).or(streams.first()) {
                return Ok(Some(format!("{key} is still being written")));
            }
            if has_same_sample {
                return Ok(None);
            }
            cause = "keys were added or removed without a notification".to_owned();
            self.start_over(pair, &cause)?;
        }
        Ok(Some(cause))
    }
}
