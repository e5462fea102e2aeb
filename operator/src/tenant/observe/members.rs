//! Admin client for the members of one shard. Any member can serve any request, so a request fails over to the next member on a retryable
//! error.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use futures::future;
use kvfleet_api::{Code, admin::MemberReport, backup::NoteRequest, tenant::TenantReport};
use kvfleet_client::admin::{self, AdminClient};
use kvfleet_crds::{KvCluster, names::ClusterNames};

use crate::{
    error::Error,
    runtime::{
        admin_clients::{MemberPort, member_port},
        context::Context,
        key::key,
    },
};

/// Timeout for a member's report. A live member responds within it, and a dead one must not delay the other reports.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// No further member is tried after this time. Each may take several seconds to report that there is no leader.
const RETRY_BUDGET: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct ShardMembers {
    shard: u32,
    client: AdminClient,
    ports: Vec<MemberPort>,
}

impl ShardMembers {
    /// Returns the members whose pods have an address. Fails with [`Error::Pending`] if there are none, or there is no client certificate.
    pub async fn of(context: &Context, cluster: &KvCluster, shard: u32) -> Result<Self, Error> {
        let client = context.admins.get(cluster).await?.in_shard(shard);
        let key = key(cluster);
        let mut ports: Vec<MemberPort> = context.caches.pods(&key).iter().filter_map(|pod| member_port(pod)).collect();
        let prefix = format!("{}-", ClusterNames::new(&key.1).stateful_set(shard));
        ports.retain(|(pod, ..)| pod.starts_with(&prefix));
        if ports.is_empty() {
            return Err(Error::Pending(format!(
                "no pod of shard {shard} of the KvCluster {} has an address yet",
                key.1
            )));
        }
        let primary = cluster
            .status
            .iter()
            .flat_map(|status| &status.shards)
            .filter(|own| own.index == shard)
            .find_map(|own| own.primary.as_deref());
        sort(&mut ports, primary);
        Ok(ShardMembers { shard, client, ports })
    }

    pub fn shard(&self) -> u32 {
        self.shard
    }

    pub fn client(&self) -> &AdminClient {
        &self.client
    }

    pub async fn tenant(&self, name: &str) -> Result<Option<TenantReport>, Error> {
        self.try_each("read the tenant", |address| self.client.tenant(address, name)).await
    }

    pub async fn tenants(&self) -> Result<Vec<TenantReport>, Error> {
        self.try_each("list the tenants", |address| self.client.tenants(address)).await
    }

    /// Stores a note of a restore unless it exists, and returns the stored text.
    pub async fn restore_note(&self, request: &NoteRequest) -> Result<Option<String>, Error> {
        self.try_each("store a note", |address| self.client.restore_note(address, request))
            .await
    }

    /// Tries each member in order until one succeeds or fails with a non-retryable error. Returns the last error otherwise, but a
    /// member that is down does not hide the `overloaded` of another.
    pub async fn try_each<T, F, A>(&self, action: &str, request: F) -> Result<T, Error>
    where
        F: Fn(SocketAddr) -> A,
        A: Future<Output = Result<T, admin::Error>>,
    {
        let start = Instant::now();
        let mut last_error = Error::Pending("no pod has an address yet".to_owned());
        for (pod, address, _) in &self.ports {
            match request(*address).await {
                Ok(response) => return Ok(response),
                Err(error) => {
                    let is_final = !error.is_retryable();
                    if is_final || !is_overloaded(&last_error) {
                        last_error = Error::member(format!("{action} at {pod}"))(error);
                    }
                    if is_final || start.elapsed() >= RETRY_BUDGET {
                        return Err(last_error);
                    }
                }
            }
        }
        Err(last_error)
    }

    /// Returns the reports of the members that respond in time.
    pub async fn reports(&self) -> Vec<MemberReport> {
        let responses = self.ports.iter().map(async |(_, address, _)| {
            let response = tokio::time::timeout(REPORT_TIMEOUT, self.client.members(*address)).await;
            response.ok()?.ok()
        });
        future::join_all(responses).await.into_iter().flatten().collect()
    }
}

pub fn is_overloaded(error: &Error) -> bool {
    matches!(error, Error::Member { source, .. } if source.code() == Some(Code::Overloaded))
}

/// Puts the primary first, which avoids forwarding, and then the ready members.
fn sort(ports: &mut [MemberPort], primary: Option<&str>) {
    ports.sort_by_key(|(pod, _, ready)| (Some(pod.as_str()) != primary, !ready));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn primary_is_tried_first_and_unready_members_last() {
        let port = |pod: &str, ready| (pod.to_owned(), SocketAddr::from(([10, 0, 0, 1], 9443)), ready);
        let mut ports = vec![port("a", false), port("b", true), port("c", true)];
        sort(&mut ports, Some("c"));
        assert_eq!(ports.iter().map(|(pod, ..)| pod.as_str()).collect::<Vec<_>>(), ["c", "b", "a"]);
    }
}
