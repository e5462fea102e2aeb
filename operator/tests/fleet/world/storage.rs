//! Provisioner and resizer: a claim is bound, and has the size that it asks for. An expansion to tebibytes never ends.

use std::time::Duration;

use serde_json::{Value, json};

use super::site::{Shared, Site};
use crate::objects::{CLAIM, Json, Rest};

const ASKED: &str = "/spec/resources/requests/storage";

pub async fn provide(rest: Rest, shared: Shared, claim: Value) {
    let path = format!("{}/status", CLAIM.path(claim.text("/metadata/namespace"), claim.name()));
    let asked = |site: &Site| site.current(CLAIM, &claim).map(|claim| claim.at(ASKED).clone());
    let (mut changes, mut given) = (shared.subscribe(), Value::Null);
    loop {
        let size = asked(&changes.wait_for(|site| asked(site).as_ref() != Some(&given)).await.unwrap());
        let Some(size) = size else { return };
        if size.text("").ends_with("Ti") {
            given = size;
            continue;
        }
        let bound = json!({ "metadata": { "uid": claim.uid() }, "status": { "phase": "Bound", "capacity": { "storage": size } } });
        match rest.merge(&path, &bound).await {
            Ok(_) => given = size,
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}
