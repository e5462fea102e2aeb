//! The steps of moves on a simulated shard, after `node/state/src/state/transfers/moves.rs`. Tests take the steps of the Job themselves.

use std::collections::{BTreeMap, BTreeSet};

use kvfleet_api::moves::{MoveRequest, MoveStep};
use serde_json::{Value, json};

use crate::objects::JsonExt;

type Tenants = BTreeMap<String, Value>;

#[derive(Debug, Default)]
pub struct SimMoves {
    /// The shard time. Only tests advance it.
    pub clock_ms: u64,
    /// The `id`, `arrival` and `row` of each sealed stage, by tenant.
    pub stages: BTreeMap<String, Value>,
    /// The tenant and the id of each commit.
    pub commits: BTreeSet<(String, String)>,
    /// The number of times that the moves were listed.
    pub polls: u64,
}

impl SimMoves {
    pub fn list(&mut self, shard: u64, tenants: &Tenants) -> Value {
        self.polls += 1;
        let departing = tenants.iter().filter(|(_, row)| row["departure"].is_object());
        let departures =
            departing.map(|(name, row)| json!({ "id": row["departure"]["id"], "tenant": name, "departure": row["departure"] }));
        let arrivals = self
            .stages
            .iter()
            .map(|(name, stage)| json!({ "id": stage["id"], "tenant": name, "arrival": stage["arrival"] }));
        let moves: Value = departures.chain(arrivals).collect();
        json!({ "shard": shard, "readAtMs": self.clock_ms, "tenants": tenants.len(), "moves": moves })
    }

    /// Returns `None` for a conflict.
    pub fn step(&mut self, tenants: &mut Tenants, body: &Value) -> Option<Value> {
        let MoveRequest { id, tenant, step } = serde_json::from_value(body.clone()).unwrap();
        let departure = tenants.get(&tenant).map(|row| row["departure"].clone()).unwrap_or_default();
        let is_departing = departure["id"] == id;
        let has_left = departure["left"].is_object();
        let is_staged = self.stages.get(&tenant).is_some_and(|stage| stage.text("/id") == id);
        match step {
            MoveStep::Begin { to } if departure.is_null() => tenants.get_mut(&tenant)?["departure"] = json!({ "id": id, "to": to }),
            MoveStep::Cancel if is_departing && !has_left => tenants.get_mut(&tenant)?["departure"] = Value::Null,
            MoveStep::Finish if is_departing && has_left => _ = tenants.remove(&tenant),
            MoveStep::Drop if is_staged => _ = self.stages.remove(&tenant),
            MoveStep::Commit(_) if is_staged => {
                tenants.insert(tenant.clone(), self.stages.remove(&tenant)?["row"].take());
                self.commits.insert((tenant.clone(), id.clone()));
            }
            MoveStep::Read => {}
            _ => return None,
        }
        Some(json!({ "committed": self.commits.contains(&(tenant, id)) }))
    }
}
