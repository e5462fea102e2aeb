//! Tests recovery from a volume expansion that is too large, under the API server's validation rules for PVCs.

use anyhow::Result;
use serde_json::json;

use crate::{
    harness::Fleet,
    objects::{JsonExt, PVC},
    run::TestRun,
};

#[tokio::test]
#[ignore = "slow"]
async fn corrected_size_is_applied_to_oversized_claims() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    for (size, request) in [("100Ti", "100Ti"), ("2Gi", "2Gi"), ("100Ti", "100Ti"), ("2Gi", "2049Mi")] {
        run.edit_cluster(json!({ "storage": { "size": size } })).await?;
        run.wait_for(&format!("the claims request {request}"), &|state| {
            state
                .all(PVC)
                .all(|claim| claim.text("/spec/resources/requests/storage") == request)
        })
        .await?;
        if size == "2Gi" {
            run.wait_for("the volumes have the requested size", &|state| {
                state.cluster().is_ready() && state.cluster().text("/status/volumeSize") == request
            })
            .await?;
        }
    }
    Ok(())
}
