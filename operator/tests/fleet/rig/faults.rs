//! What the proxy does wrong, and how often.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Conflict,
    Throttled,
    Internal,
    Quota,
    Webhook,
    /// The write is done, and answered with 500.
    LostAnswer,
    /// A request, or a watch's event and all behind it.
    Delay,
    /// A cache is filled with what the list before it answered, so it goes back in time.
    StaleList,
    /// The watch says nothing for a while and ends with 410: only a new list tells what happened.
    DroppedEvents,
    /// The watch ends in place of an event.
    CutWatch,
}

/// Each with how many of a thousand it meets.
pub type Odds = &'static [(Fault, u32)];

pub const OF_READS: Odds = &[(Fault::Throttled, 15), (Fault::Internal, 15), (Fault::Delay, 10)];
pub const OF_LISTS: Odds = &[(Fault::Throttled, 15), (Fault::Internal, 15), (Fault::StaleList, 400)];
pub const OF_EVENTS: Odds = &[(Fault::Delay, 30), (Fault::DroppedEvents, 10), (Fault::CutWatch, 10)];
pub const OF_WRITES: Odds = &[
    (Fault::Conflict, 30),
    (Fault::Throttled, 20),
    (Fault::Internal, 20),
    (Fault::Quota, 10),
    (Fault::Webhook, 10),
    (Fault::LostAnswer, 30),
    (Fault::Delay, 20),
];

impl Fault {
    /// The Status that the operator gets, in the API server's words.
    pub fn status(self) -> Option<Value> {
        let (code, reason, message) = match self {
            Fault::Conflict => (409, "Conflict", "Operation cannot be fulfilled: the object has been modified"),
            Fault::Throttled => (429, "TooManyRequests", "Too many requests, please try again later."),
            Fault::Internal | Fault::LostAnswer => (500, "InternalError", "etcdserver: request timed out"),
            Fault::Quota => (
                403,
                "Forbidden",
                "it is forbidden: exceeded quota: objects, requested: 1, used: 9, limited: 9",
            ),
            Fault::Webhook => (
                403,
                "Forbidden",
                "admission webhook \"policy.example.org\" denied the request: not now",
            ),
            Fault::DroppedEvents => (410, "Expired", "too old resource version"),
            Fault::Delay | Fault::StaleList | Fault::CutWatch => return None,
        };
        Some(json!({ "apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message }))
    }
}

#[derive(Default)]
pub struct Faults {
    /// None: there are no faults.
    pub random: Option<fastrand::Rng>,
    /// These meet all that they can, each for 100 ms.
    pub certain: Vec<Fault>,
    pub drawn: BTreeMap<Fault, u64>,
}

impl Faults {
    /// With how long it lasts, if it is one that lasts.
    pub fn draw(&mut self, odds: Odds) -> Option<(Fault, Duration)> {
        if let Some((fault, _)) = odds.iter().find(|(fault, _)| self.certain.contains(fault)) {
            *self.drawn.entry(*fault).or_default() += 1;
            return Some((*fault, Duration::from_millis(100)));
        }
        let random = self.random.as_mut()?;
        let (fault, _) = *odds.iter().find(|(_, share)| random.u32(..1_000) < *share)?;
        *self.drawn.entry(fault).or_default() += 1;
        Some((fault, Duration::from_millis(random.u64(..1_500))))
    }
}
