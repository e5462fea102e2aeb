//! Recorder for `events.k8s.io/v1` events. An event that repeats within six minutes increments the count of the existing one.
//!
//! kube-runtime's recorder is not used, because its series ignore the note: a second event with the same reason would repeat the first
//! one's text. It also loses an event if the Event object of its series has been deleted.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use k8s_openapi::{
    api::{
        core::v1::ObjectReference,
        events::v1::{Event, EventSeries},
    },
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta},
    jiff::Timestamp,
};
use kube::{
    Api, Client, ResourceExt,
    api::{Patch, PatchParams, PostParams},
    runtime::events::EventType,
};
use kvfleet_crds::names::MANAGER;
use serde_json::json;

use crate::{hash, runtime::locked::Locked};

/// Identical events within this time of each other form one series.
const SERIES_WINDOW: Duration = Duration::from_secs(360);
/// Each series takes about 150 bytes. Above the limit the least recently updated one is evicted, and its next event starts a new series.
const MAX_SERIES: usize = 1_000;
/// The API server limits a note to 1 kB.
const MAX_NOTE_BYTES: usize = 1_000;
/// Leaves space for the suffix in a name of at most 253 bytes.
const MAX_NAME_BYTES: usize = 200;

#[derive(Clone, Debug)]
pub struct EventData {
    pub regarding: ObjectReference,
    pub type_: EventType,
    /// A single machine-readable word.
    pub reason: String,
    /// The operation that the operator was performing.
    pub action: String,
    /// A human-readable description.
    pub note: String,
}

pub struct Recorder {
    client: Client,
    instance: String,
    /// Keyed by [`series_key`]. The lock is not held during a write, so no write delays another. Two identical concurrent events may
    /// therefore both be created.
    series: Locked<HashMap<String, Series>>,
}

#[derive(Clone, Debug)]
struct Series {
    event: String,
    count: i32,
    last: Instant,
}

impl Recorder {
    /// Creates a recorder that reports as the replica `instance`.
    pub fn new(client: Client, instance: String) -> Self {
        Recorder {
            client,
            instance,
            series: Locked::default(),
        }
    }

    /// Creates an event, or increments the count of its series.
    pub async fn publish(&self, mut data: EventData) -> Result<(), kube::Error> {
        truncate(&mut data.note, MAX_NOTE_BYTES);
        let key = series_key(&data);
        let api: Api<Event> = Api::namespaced(self.client.clone(), data.regarding.namespace.as_deref().unwrap_or("default"));
        let existing = self
            .series
            .lock()
            .get(&key)
            .filter(|existing| existing.last.elapsed() < SERIES_WINDOW)
            .cloned();
        if let Some(mut existing) = existing {
            existing.count = existing.count.saturating_add(1);
            let last = EventSeries {
                count: existing.count,
                last_observed_time: MicroTime(Timestamp::now()),
            };
            let change = Patch::Merge(json!({ "series": last }));
            match api.patch(&existing.event, &PatchParams::default(), &change).await {
                Ok(_) => {
                    self.remember(key, existing);
                    return Ok(());
                }
                // Events expire after an hour, and anyone may delete them. Start a new series.
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                Err(error) => return Err(error),
            }
        }
        let event = api.create(&PostParams::default(), &event(data, &self.instance)).await?;
        let series = Series {
            event: event.name_any(),
            count: 1,
            last: Instant::now(),
        };
        self.remember(key, series);
        Ok(())
    }

    fn remember(&self, key: String, entry: Series) {
        let mut series = self.series.lock();
        let last = Instant::now();
        series.insert(key, Series { last, ..entry });
        evict(&mut series);
    }
}

/// Identifies a series by the object and all fields of the event.
fn series_key(data: &EventData) -> String {
    hash::short(format!("{data:?}").as_bytes())
}

fn event(data: EventData, instance: &str) -> Event {
    let regarding = data.regarding;
    let now = Timestamp::now();
    let mut name = regarding.name.clone().unwrap_or_default();
    truncate(&mut name, MAX_NAME_BYTES);
    let name = format!("{}.{:x}", name.trim_end_matches(['.', '-']), now.as_nanosecond());
    Event {
        metadata: ObjectMeta {
            name: Some(name),
            namespace: regarding.namespace.clone(),
            ..ObjectMeta::default()
        },
        action: Some(data.action),
        reason: Some(data.reason),
        note: Some(data.note),
        event_time: Some(MicroTime(now)),
        regarding: Some(regarding),
        reporting_controller: Some(MANAGER.to_owned()),
        reporting_instance: Some(instance.to_owned()),
        type_: Some(match data.type_ {
            EventType::Normal => "Normal".to_owned(),
            EventType::Warning => "Warning".to_owned(),
        }),
        ..Event::default()
    }
}

/// Enforces the size limit by dropping expired series, then the least recently updated ones.
fn evict(series: &mut HashMap<String, Series>) {
    if series.len() <= MAX_SERIES {
        return;
    }
    series.retain(|_, series| series.last.elapsed() < SERIES_WINDOW);
    while series.len() > MAX_SERIES {
        let oldest = series.iter().min_by_key(|(_, series)| series.last).map(|(key, _)| key.clone());
        let Some(oldest) = oldest else { return };
        series.remove(&oldest);
    }
}

/// Truncates at a character boundary.
fn truncate(text: &mut String, max_bytes: usize) {
    text.truncate(text.floor_char_boundary(max_bytes));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event_data(name: &str, note: &str) -> EventData {
        EventData {
            regarding: ObjectReference {
                namespace: Some("apps".to_owned()),
                name: Some(name.to_owned()),
                ..ObjectReference::default()
            },
            type_: EventType::Normal,
            reason: "PrimaryChanged".to_owned(),
            action: "Follow".to_owned(),
            note: note.to_owned(),
        }
    }

    #[test]
    fn different_note_or_object_starts_a_new_series() {
        assert_eq!(series_key(&event_data("a", "b leads")), series_key(&event_data("a", "b leads")));
        assert_ne!(series_key(&event_data("a", "b leads")), series_key(&event_data("a", "c leads")));
        assert_ne!(series_key(&event_data("a", "b leads")), series_key(&event_data("b", "b leads")));
    }

    #[test]
    fn least_recent_series_is_evicted() {
        let start = Instant::now();
        let mut series = HashMap::new();
        for number in 0..=MAX_SERIES {
            let entry = Series {
                event: String::new(),
                count: 1,
                last: start + Duration::from_millis(number as u64),
            };
            series.insert(series_key(&event_data("a", &number.to_string())), entry);
        }
        evict(&mut series);
        assert_eq!(series.len(), MAX_SERIES);
        assert!(!series.contains_key(&series_key(&event_data("a", "0"))));
    }

    #[test]
    fn name_and_note_are_truncated_to_api_limits() {
        let mut note = "ü".repeat(1_000);
        truncate(&mut note, MAX_NOTE_BYTES);
        assert_eq!(note.len(), 1_000);
        let event = event(event_data(&format!("{}.{}", "a".repeat(199), "b".repeat(53)), "x"), "one");
        let name = event.metadata.name.unwrap();
        assert!(name.len() <= 253 && !name.contains(".."), "{name}");
    }
}
