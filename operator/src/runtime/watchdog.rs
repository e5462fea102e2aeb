//! Detects objects that are not reconciled in time, and builds a [`WatchdogReport`] for `/readyz`, `/metrics` and the log. A stalled watch,
//! a hung reconcile or a controller that never started would otherwise leave a stale status without any error.
//!
//! A failed reconcile still counts, so the report does not depend on the health of members. The liveness probe ignores the report: an
//! object may be late again after a restart, and the other objects are still being served.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use super::{key::Key, locked::Locked};

/// An object is late when it is overdue by more than this. It exceeds the longest normal reconcile, in which the calls to every member of a
/// group time out.
pub const LATE_AFTER: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// Number of late objects that a report names. The rest are only counted.
const MAX_LISTED: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CachedObject {
    pub key: Key,
    pub generation: i64,
}

/// Tracks the reconciles of all controllers. Clones share the state.
#[derive(Clone, Default)]
pub struct Watchdog {
    shared: Arc<Locked<Shared>>,
}

#[derive(Default)]
struct Shared {
    /// The time at which this replica became active.
    active: Option<Instant>,
    trackers: Vec<Arc<ReconcileTracker>>,
}

/// Tracks the reconciles of one controller, with a few hundred bytes per existing object.
pub struct ReconcileTracker {
    kind: &'static str,
    list: Box<dyn Fn() -> Option<Vec<CachedObject>> + Send + Sync>,
    state: Locked<State>,
}

#[derive(Default)]
struct State {
    objects: HashMap<Key, Progress>,
}

/// The reconcile progress of one object.
#[derive(Clone, Debug, Default)]
struct Progress {
    /// The generation of the last reconcile, or `None` before the first.
    generation: Option<i64>,
    /// The start of the reconcile in progress.
    running: Option<Instant>,
    /// The due time of the next reconcile, or `None` if it waits for a change.
    due: Option<Instant>,
    /// The time at which an unreconciled generation was first observed.
    changed: Option<Instant>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchdogReport {
    /// Whether this replica is active. A standby reconciles nothing, so nothing can be late.
    pub active: bool,
    pub kinds: Vec<KindReport>,
    /// Up to five objects, most overdue first, in the form `KvCluster apps/prod (70 s)`.
    pub late_objects: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KindReport {
    pub kind: &'static str,
    pub objects: usize,
    /// Number of late objects.
    pub late: usize,
    /// Seconds since the most overdue object was due.
    pub max_late_seconds: u64,
    /// Whether the initial list has not arrived in time, so that the objects are unknown.
    pub list_overdue: bool,
}

impl Watchdog {
    /// Starts monitoring when this replica becomes active.
    pub fn activate(&self, now: Instant) {
        self.shared.lock().active = Some(now);
    }

    /// Stops monitoring and drops all trackers.
    pub fn stand_by(&self) {
        *self.shared.lock() = Shared::default();
    }

    /// Registers a controller. `list` returns the existing objects, or `None` until all caches that a reconcile needs have synced.
    pub fn register(
        &self,
        kind: &'static str,
        list: impl Fn() -> Option<Vec<CachedObject>> + Send + Sync + 'static,
    ) -> Arc<ReconcileTracker> {
        let tracker = Arc::new(ReconcileTracker {
            kind,
            list: Box::new(list),
            state: Locked::default(),
        });
        self.shared.lock().trackers.push(tracker.clone());
        tracker
    }

    pub fn report(&self, now: Instant) -> WatchdogReport {
        let (active, trackers) = {
            let shared = self.shared.lock();
            (shared.active, shared.trackers.clone())
        };
        let Some(active) = active else { return WatchdogReport::default() };
        let mut late = Vec::new();
        let kinds = trackers.iter().map(|tracker| tracker.assess(active, now, &mut late)).collect();
        late.sort_by(|one: &(Duration, String), other| other.cmp(one));
        late.truncate(MAX_LISTED);
        let late_objects = late.into_iter().map(|(delay, name)| format!("{name} ({} s)", delay.as_secs()));
        WatchdogReport {
            active: true,
            kinds,
            late_objects: late_objects.collect(),
        }
    }

    /// Checks periodically and never returns. Logs when a problem appears, every minute while it lasts, and when it clears.
    pub async fn run(&self) {
        let mut logged_at: Option<Instant> = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let now = Instant::now();
            match (self.report(now).problem(), logged_at) {
                (Some(problem), None) => {
                    tracing::warn!("{problem}");
                    logged_at = Some(now);
                }
                (Some(problem), Some(at)) if now.duration_since(at) >= LATE_AFTER => {
                    tracing::warn!("{problem}");
                    logged_at = Some(now);
                }
                (None, Some(_)) => {
                    tracing::info!("all objects are reconciled in time again");
                    logged_at = None;
                }
                (Some(_), Some(_)) | (None, None) => {}
            }
        }
    }
}

impl WatchdogReport {
    /// Describes the current problems, or returns `None` if there are none.
    pub fn problem(&self) -> Option<String> {
        let list_overdue = self.kinds.iter().filter(|kind| kind.list_overdue).map(|kind| {
            let kind = kind.kind;
            format!("the {kind} list has not arrived from the API server: check this log for rejected watches")
        });
        let late: usize = self.kinds.iter().map(|kind| kind.late).sum();
        let mut problems: Vec<String> = list_overdue.collect();
        if late > 0 {
            let rest = late - self.late_objects.len();
            let rest = if rest > 0 { format!(" and {rest} more") } else { String::new() };
            problems.push(format!(
                "not reconciled in time: {}{rest}: if this persists, delete the operator's pod and report it with this log",
                self.late_objects.join(", ")
            ));
        }
        (!problems.is_empty()).then(|| problems.join("; "))
    }
}

impl ReconcileTracker {
    pub fn begin(&self, key: Key, generation: i64, now: Instant) {
        *self.state.lock().objects.entry(key).or_default() = Progress {
            generation: Some(generation),
            running: Some(now),
            due: None,
            changed: None,
        };
    }

    /// Records the end of a reconcile. With no `requeue_after`, the next one is due when the object changes.
    pub fn end(&self, key: &Key, requeue_after: Option<Duration>, now: Instant) {
        let mut state = self.state.lock();
        if let Some(progress) = state.objects.get_mut(key) {
            progress.running = None;
            progress.due = requeue_after.map(|requeue_after| now + requeue_after);
        }
    }

    /// Checks all existing objects, and appends the late ones to `late`.
    fn assess(&self, active: Instant, now: Instant, late: &mut Vec<(Duration, String)>) -> KindReport {
        let cached = (self.list)();
        let list_overdue = cached.is_none() && now.duration_since(active) > LATE_AFTER;
        let cached = cached.unwrap_or_default();
        let mut state = self.state.lock();
        let keys: HashSet<&Key> = cached.iter().map(|cached| &cached.key).collect();
        state.objects.retain(|key, _| keys.contains(key));
        let mut kind = KindReport {
            kind: self.kind,
            objects: cached.len(),
            late: 0,
            max_late_seconds: 0,
            list_overdue,
        };
        for CachedObject { key, generation } in cached {
            let progress = state.objects.entry(key.clone()).or_default();
            progress.observe(generation, now);
            if let Some(delay) = progress.overdue_by(now) {
                kind.late += 1;
                kind.max_late_seconds = kind.max_late_seconds.max(delay.as_secs());
                let (namespace, name) = key;
                late.push((delay, format!("{} {namespace}/{name}", self.kind)));
            }
        }
        kind
    }
}

impl Progress {
    fn observe(&mut self, generation: i64, now: Instant) {
        if self.generation == Some(generation) {
            self.changed = None;
        } else {
            self.changed.get_or_insert(now);
        }
    }

    /// Returns the time since the object was due, if it is late.
    fn overdue_by(&self, now: Instant) -> Option<Duration> {
        let since = [self.running, self.due, self.changed].into_iter().flatten().min()?;
        let delay = now.saturating_duration_since(since);
        (delay > LATE_AFTER).then_some(delay)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    };

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn key(name: &str) -> Key {
        ("apps".to_owned(), name.to_owned())
    }

    fn objects(names: &[&str], generation: i64) -> Vec<CachedObject> {
        let object = |name: &&str| CachedObject {
            key: key(name),
            generation,
        };
        names.iter().map(object).collect()
    }

    struct Fixture {
        watchdog: Watchdog,
        tracker: Arc<ReconcileTracker>,
        cache: Arc<Mutex<Vec<CachedObject>>>,
        start: Instant,
    }

    fn fixture(cache: Vec<CachedObject>) -> Fixture {
        let cache = Arc::new(Mutex::new(cache));
        let watchdog = Watchdog::default();
        let start = Instant::now();
        watchdog.activate(start);
        let source = cache.clone();
        let tracker = watchdog.register("KvCluster", move || Some(source.lock().unwrap().clone()));
        Fixture {
            watchdog,
            tracker,
            cache,
            start,
        }
    }

    impl Fixture {
        fn problem(&self, seconds: u32) -> Option<String> {
            self.watchdog.report(self.start + SECOND * seconds).problem()
        }

        fn reconcile(&self, name: &str, generation: i64, seconds: u32, requeue_after: Option<Duration>) {
            let at = self.start + SECOND * seconds;
            self.tracker.begin(key(name), generation, at);
            self.tracker.end(&key(name), requeue_after, at);
        }
    }

    #[test]
    fn report_lists_five_late_objects_and_counts_the_rest() {
        let fixture = fixture(objects(&["a", "b", "c", "d", "e", "f", "g", "seen"], 1));
        assert_eq!(fixture.problem(0), None);
        fixture.reconcile("seen", 1, 0, Some(2 * SECOND));
        fixture.reconcile("seen", 1, 59, Some(2 * SECOND));
        assert_eq!(fixture.problem(60), None);
        let problem = fixture.problem(61).unwrap();
        assert!(
            problem.contains("KvCluster apps/c (61 s)") && problem.contains("and 2 more"),
            "{problem}"
        );
        assert!(!problem.contains("seen"), "{problem}");
        let kind = &fixture.watchdog.report(fixture.start + 61 * SECOND).kinds[0];
        assert_eq!((kind.objects, kind.late, kind.max_late_seconds), (8, 7, 61));
    }

    #[test]
    fn missed_timer_missed_change_and_hang_are_late() {
        let fixture = fixture(objects(&["a"], 1));
        // Due 15 s after the reconcile.
        fixture.reconcile("a", 1, 0, Some(15 * SECOND));
        assert_eq!(fixture.problem(75), None);
        assert!(fixture.problem(76).is_some());
        // Not requeued, so late only after a change.
        fixture.reconcile("a", 1, 80, None);
        assert_eq!(fixture.problem(10_000), None);
        *fixture.cache.lock().unwrap() = objects(&["a"], 2);
        assert_eq!(fixture.problem(10_001), None, "the change was only just observed");
        assert!(fixture.problem(10_062).is_some());
        // A hung reconcile is late too.
        fixture.tracker.begin(key("a"), 2, fixture.start + 20_000 * SECOND);
        assert_eq!(fixture.problem(20_060), None);
        assert!(fixture.problem(20_061).unwrap().contains("apps/a"));
        // A deleted object is never late.
        fixture.cache.lock().unwrap().clear();
        assert_eq!(fixture.problem(20_062), None);
    }

    #[test]
    fn missing_list_is_reported_only_while_active() {
        let watchdog = Watchdog::default();
        let listed = Arc::new(AtomicBool::new(false));
        let flag = listed.clone();
        watchdog.register("Tenant", move || flag.load(Ordering::Relaxed).then(Vec::new));
        let start = Instant::now();
        assert_eq!(watchdog.report(start + 1_000 * SECOND), WatchdogReport::default());
        watchdog.activate(start);
        assert_eq!(watchdog.report(start + 60 * SECOND).problem(), None);
        assert!(watchdog.report(start + 61 * SECOND).problem().unwrap().contains("Tenant list"));
        listed.store(true, Ordering::Relaxed);
        assert_eq!(watchdog.report(start + 61 * SECOND).problem(), None);
    }
}
