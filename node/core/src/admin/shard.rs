//! Rejects requests addressed to another shard. Otherwise the caller would mistake the response for that shard's, or a tenant would be
//! created on the wrong shard.

use axum::extract::{Request, State};
use kvfleet_api::{Code, admin::SHARD_HEADER, error::Outcome};

use crate::protocol::problem::Failure;

pub(super) async fn check(State(shard): State<u32>, request: Request) -> Result<Request, Failure> {
    if request
        .headers()
        .get(SHARD_HEADER)
        .is_none_or(|target| *target == shard.to_string().as_str())
    {
        return Ok(request);
    }
    let detail = format!("this member belongs to shard {shard}, not the one in KV-Shard; try another address");
    Err(Failure::new(Code::NoLeader, detail).outcome(Outcome::NotApplied))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn request_for_another_shard_is_rejected() {
        for (name, value, passes) in [(SHARD_HEADER, "1", true), (SHARD_HEADER, "0", false), ("other", "0", true)] {
            let request = Request::builder().header(name, value).body("".into()).unwrap();
            assert_eq!(check(State(1), request).await.is_ok(), passes, "{name}: {value}");
        }
    }
}
