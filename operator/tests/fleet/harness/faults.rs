//! The faults that the proxy injects, and their probabilities.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Conflict,
    Throttled,
    Internal,
    Quota,
    Webhook,
    /// The write succeeds, but the response is a 500.
    LostResponse,
    /// Delays a request, or a watch event and all events after it.
    Delay,
    /// A list returns the previous response again, so a cache goes back in time.
    StaleList,
    /// The watch stalls and then ends with 410, so only a new list shows what changed.
    DroppedEvents,
    /// The watch closes instead of delivering an event.
    ClosedWatch,
}

/// Faults with their probabilities, per thousand.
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
    /// Returns the `Status` object that the operator receives, worded as by a real API server.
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
    /// `None` disables random faults.
    pub rng: Option<fastrand::Rng>,
    /// Faults that are injected wherever they apply, each with a duration of 100 ms.
    pub forced: Vec<Fault>,
    pub injected: BTreeMap<Fault, u64>,
}

impl FaultInjector {
    /// Picks a fault to inject, if any. The duration matters only for faults that delay or stall.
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
