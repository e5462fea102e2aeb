//! Recovery from an expansion that is too large, under the API server's rules for claims.

use anyhow::Result;
use serde_json::json;

use crate::{
    expected::converged,
    fleet::{Fleet, Route},
    objects::{CLAIM, Json},
    run::Run,
};

#[tokio::test]
async fn a_corrected_size_reaches_claims_that_ask_for_too_much() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::new(&fleet, 0).await?;
    run.create_cluster().await?;
    run.until(&converged).await?;
    for (size, request) in [("100Ti", "100Ti"), ("2Gi", "2Gi"), ("100Ti", "100Ti"), ("2Gi", "2049Mi")] {
        run.edit_cluster(json!({ "storage": { "size": size } })).await?;
        run.until_so(&format!("the claims ask for {request}"), &|site| {
            site.all(CLAIM)
                .all(|claim| claim.text("/spec/resources/requests/storage") == request)
        })
        .await?;
        if size == "2Gi" {
            run.until_so("the volumes have that size", &|site| {
                site.cluster().is_ready() && site.cluster().text("/status/volumeSize") == request
            })
            .await?;
        }
    }
    Ok(())
}
