//! Simulated provisioner and resizer: binds a PVC and gives it the requested size. An expansion to a size in `Ti` never completes.

use std::time::Duration;

use serde_json::{Value, json};

use super::state::{SharedState, SimState};
use crate::objects::{JsonExt, PVC, RestClient};

const REQUESTED_SIZE: &str = "/spec/resources/requests/storage";

pub async fn provision(rest: RestClient, shared: SharedState, claim: Value) {
    let path = format!("{}/status", PVC.path(claim.text("/metadata/namespace"), claim.name()));
    let requested = |state: &SimState| state.current(PVC, &claim).map(|claim| claim.at(REQUESTED_SIZE).clone());
    let (mut changes, mut handled) = (shared.subscribe(), Value::Null);
    loop {
        let size = requested(&changes.wait_for(|state| requested(state).as_ref() != Some(&handled)).await.unwrap());
        let Some(size) = size else { return };
        if size.text("").ends_with("Ti") {
            handled = size;
            continue;
        }
        let bound = json!({ "metadata": { "uid": claim.uid() }, "status": { "phase": "Bound", "capacity": { "storage": size } } });
        match rest.merge(&path, &bound).await {
            Ok(_) => handled = size,
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}
