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
    LostResponse,
    /// A request, or a watch's event and all behind it.
    Delay,
    /// A cache is filled with what the list before it answered, so it goes back in time.
    StaleList,
    /// The watch says nothing for a while and ends with 410: only a new list tells what happened.
    DroppedEvents,
    /// The watch ends in place of an event.
    ClosedWatch,
}

/// Each with how many of a thousand it meets.
pub type FaultRates = &'static [(Fault, u32)];

pub const READ_FAULTS: FaultRates = &[(Fault::Throttled, 15), (Fault::Internal, 15), (Fault::Delay, 10)];
pub const LIST_FAULTS: FaultRates = &[(Fault::Throttled, 15), (Fault::Internal, 15), (Fault::StaleList, 400)];
pub const WATCH_FAULTS: FaultRates = &[(Fault::Delay, 30), (Fault::DroppedEvents, 10), (Fault::ClosedWatch, 10)];
pub const WRITE_FAULTS: FaultRates = &[
    (Fault::Conflict, 30),
    (Fault::Throttled, 20),
    (Fault::Internal, 20),
    (Fault::Quota, 10),
    (Fault::Webhook, 10),
    (Fault::LostResponse, 30),
    (Fault::Delay, 20),
];

impl Fault {
    /// The Status that the operator gets, in the API server's words.
    pub fn status(self) -> Option<Value> {
        let (code, reason, message) = match self {
            Fault::Conflict => (409, "Conflict", "Operation cannot be fulfilled: the object has been modified"),
            Fault::Throttled => (429, "TooManyRequests", "Too many requests, please try again later."),
            Fault::Internal | Fault::LostResponse => (500, "InternalError", "etcdserver: request timed out"),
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
            Fault::Delay | Fault::StaleList | Fault::ClosedWatch => return None,
        };
        Some(json!({ "apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message }))
    }
}

#[derive(Default)]
pub struct FaultInjector {
    /// None: there are no faults.
    pub rng: Option<fastrand::Rng>,
    /// These meet all that they can, each for 100 ms.
    pub forced: Vec<Fault>,
    pub injected: BTreeMap<Fault, u64>,
}

impl FaultInjector {
    /// With how long it lasts, if it is one that lasts.
    pub fn pick(&mut self, rates: FaultRates) -> Option<(Fault, Duration)> {
        if let Some((fault, _)) = rates.iter().find(|(fault, _)| self.forced.contains(fault)) {
            *self.injected.entry(*fault).or_default() += 1;
            return Some((*fault, Duration::from_millis(100)));
        }
        let rng = self.rng.as_mut()?;
        let (fault, _) = *rates.iter().find(|(_, per_mille)| rng.u32(..1_000) < *per_mille)?;
        *self.injected.entry(fault).or_default() += 1;
        Some((fault, Duration::from_millis(rng.u64(..1_500))))
    }
}
