//! Connections to each member of a tenant's shard, for data that every member keeps by itself.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use serde::de::DeserializeOwned;

use super::{
    retry::parse_response,
    tenant::{MemberConnection, TenantConnection},
};
use crate::error::{Error, Result};

/// Includes a new port-forward. A pod on a dead node does not delay the others for longer.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps one port-forward per pod until it is dropped.
#[derive(Default)]
pub struct ShardMembers {
    /// The pods whose last response succeeded.
    open: BTreeMap<String, MemberConnection>,
}

impl ShardMembers {
    /// Reads a resource of the tenant from each pod of its shard. Returns `None` for a connection that knows no pods.
    pub async fn read<T: DeserializeOwned>(
        &mut self,
        tenant: &TenantConnection,
        resource: &str,
    ) -> Result<Option<BTreeMap<String, Result<T>>>> {
        let Some(pods) = tenant.shard_pods().await? else {
            return Ok(None);
        };

        let mut open = std::mem::take(&mut self.open);
        let reads = pods.iter().map(|pod| read_member(tenant, pod, open.remove(pod), resource));
        let results = join_all(reads).await;

        let mut responses = BTreeMap::new();
        for (pod, result) in pods.into_iter().zip(results) {
            let response = result.map(|(connection, response)| {
                self.open.insert(pod.clone(), connection);
                response
            });
            responses.insert(pod, response);
        }
        Ok(Some(responses))
    }
}

async fn read_member<T: DeserializeOwned>(
    tenant: &TenantConnection,
    pod: &str,
    open: Option<MemberConnection>,
    resource: &str,
) -> Result<(MemberConnection, T)> {
    let read = async {
        let member = match open {
            Some(member) => member,
            None => tenant.open_member(pod).await?,
        };
        let body = tenant.read_from(&member, resource).await?;
        Ok((member, parse_response(&body)?))
    };

    let result = tokio::time::timeout(MEMBER_TIMEOUT, Box::pin(read)).await;
    result.unwrap_or_else(|_| Err(Error::unavailable(format!("no response within {MEMBER_TIMEOUT:?}"))))
}
