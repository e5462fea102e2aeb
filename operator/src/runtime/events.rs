//! Events of `events.k8s.io/v1`, for those who ask `kubectl describe`.
//!
//! In: what happened to an object. Out: an event, or a higher count on the one that said the same within six minutes. Absent:
//! kube-runtime's recorder, whose series ignore the note: the second event of a reason would repeat the first one's words, and one whose
//! object is gone from the API server would be lost.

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

use super::locked::Locked;
use crate::hash;

/// How long the same words count as one series.
const SERIES_WINDOW: Duration = Duration::from_secs(360);
/// How many series are remembered, some 150 bytes each. Of more, the one that was quiet longest is forgotten: it begins again.
const MAX_SERIES: usize = 1_000;
/// The API server takes no longer note, bytes.
const MAX_NOTE_BYTES: usize = 1_000;
/// Room for the suffix in a name of at most 253 bytes.
const MAX_NAME_BYTES: usize = 200;

#[derive(Clone, Debug)]
pub struct EventData {
    /// To which object.
    pub regarding: ObjectReference,
    /// Whether a person should look.
    pub type_: EventType,
    /// In one word, for programs.
    pub reason: String,
    /// What the operator was doing.
    pub action: String,
    /// In a sentence, for people.
    pub note: String,
}

pub struct Recorder {
    client: Client,
    instance: String,
    /// By [`series_key`]. Never held while an event is written: the same words said twice at once are two events, and no write delays another one.
    series: Locked<HashMap<String, Series>>,
}

#[derive(Clone, Debug)]
struct Series {
    event: String,
    count: i32,
    last: Instant,
}

impl Recorder {
    /// For the replica `instance`.
    pub fn new(client: Client, instance: String) -> Self {
        Recorder {
            client,
            instance,
            series: Locked::default(),
        }
    }

    /// Writes an event.
    ///
    /// # Errors
    /// When the API server does not take it.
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
                // Events live an hour at most, and anyone may delete them: it is told again from the beginning.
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

/// What makes two events the same: the object, and all that is said of it.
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

/// Drops what is over, and the quietest where there are too many.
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

/// To at most `most` bytes, at the end of a character.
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
