//! Timeout and backoff settings for all watches, chosen so that a watch is current again within 30 s after an outage ends.

use std::{
    fmt::Debug,
    time::{Duration, Instant},
};

use futures::Stream;
use kube::{
    Api, Resource,
    runtime::{
        WatchStreamExt,
        utils::Backoff,
        watcher::{self, Event},
    },
};
use kvfleet_sync::backoff::doubled;
use serde::de::DeserializeOwned;

use crate::error::chain;

/// The API server ends a watch after this time, and it resumes without a relist. A watch that is silent for 5 s longer is treated as dead.
const WATCH_TIMEOUT_SECONDS: u32 = 20;
/// Small, because a page is held in memory untrimmed, both as text and as objects.
const PAGE_SIZE: u32 = 100;
const MIN_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

pub fn config() -> watcher::Config {
    watcher::Config::default().timeout(WATCH_TIMEOUT_SECONDS).page_size(PAGE_SIZE)
}

/// Returns an endless stream of events that backs off and resumes after an error.
pub fn events<K>(api: Api<K>, config: watcher::Config) -> impl Stream<Item = watcher::Result<Event<K>>> + Send
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    watcher::watcher(api, config).backoff(WatchBackoff(None))
}

pub fn log_error<K: Resource<DynamicType = ()>>(error: &watcher::Error) {
    tracing::warn!(kind = %K::kind(&()), error = %chain(error), "a watch failed and is being restarted");
}

/// The last delay and its start time.
struct WatchBackoff(Option<(Duration, Instant)>);

impl Iterator for WatchBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        let recent = self.0.filter(|(_, at)| at.elapsed() < MAX_BACKOFF * 4);
        let delay = recent.map_or(MIN_BACKOFF, |(last, _)| doubled(last, 1, MAX_BACKOFF));
        self.0 = Some((delay, Instant::now()));
        Some(delay)
    }
}

impl Backoff for WatchBackoff {
    /// Only elapsed time resets the backoff. A failing list also starts with an event, which would count as a success.
    fn reset(&mut self) {}
}
