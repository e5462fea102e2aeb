//! Connections to tenants, and their usage, slow requests and accounts.

use std::{sync::Arc, time::Duration};

use kvfleet_api::{
    account::{AuditEntry, Listing, TokenInfo, UserInfo, Whoami},
    usage::Usage,
};
use kvfleet_client::data::{self, Client, PageOptions};

use super::cache::{Data, Target};
use crate::{
    connect::{ShardMembers, TenantConnection},
    console::{route::TenantRef, source::Loaded},
    error::{Error, ErrorKind, Result},
    slowlog::SlowLog,
};

const MAX_CONNECTIONS: usize = 8;
const USAGE_INTERVAL: Duration = Duration::from_secs(1);
const ACCOUNTS_INTERVAL: Duration = Duration::from_secs(3);
const SLOW_LOG_INTERVAL: Duration = Duration::from_secs(3);
const ACCOUNTS_LIMIT: u32 = 100;
/// A refresh is repeated anyway, so it reports an outage early.
pub(super) const REFRESH_RETRIES: Duration = Duration::from_secs(1);

impl Data {
    pub fn tenant_name<'a>(&'a self, tenant: &'a TenantRef) -> &'a str {
        match &self.target {
            Target::Tenant { name, .. } => name,
            Target::Fleet(_) => tenant.id.as_ref().map_or("", |id| &id.name),
        }
    }

    pub async fn connection(&self, tenant: &TenantRef) -> Result<TenantConnection> {
        let (fleet, id) = match (&self.target, &tenant.id) {
            (Target::Tenant { connection, .. }, None) => return Ok(connection.clone()),
            (Target::Fleet(fleet), Some(id)) => (fleet, id),
            _ => return Err(Error::not_found("this console does not serve that tenant")),
        };
        let cell = {
            let mut connections = fleet.connections.lock();
            let position = connections.iter().position(|(other, _)| other == tenant);
            let (_, cell) = position.and_then(|position| connections.remove(position)).unwrap_or_default();
            if connections.len() >= MAX_CONNECTIONS {
                connections.pop_front();
            }
            connections.push_back((tenant.clone(), Arc::clone(&cell)));
            cell
        };
        let connect = || async {
            let object = fleet.kubernetes.get(&id.namespace, &id.name).await?;
            let mut options = fleet.options.clone();
            options.grant.clone_from(&tenant.grant);
            let connection = TenantConnection::of_tenant(&fleet.kubernetes, &object, &options).await?;
            // A connection without a credential is not cached.
            connection.client().await.map(|_| connection)
        };
        Box::pin(cell.get_or_try_init(connect)).await.cloned()
    }

    /// Runs a request. After a failure the next one connects again, because the Tenant's endpoint, CA or token may have changed.
    pub(super) async fn request<T, F>(&self, tenant: &TenantRef, request: impl FnOnce(TenantConnection) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let connection = self.connection(tenant).await?;
        let result = Box::pin(request(connection.clone())).await;
        let needs_reconnect = |error: &Error| match &error.problem {
            Some(problem) => problem.status == 401,
            None => error.kind != ErrorKind::Usage,
        };
        if let Target::Fleet(fleet) = &self.target
            && result.as_ref().is_err_and(needs_reconnect)
        {
            let mut connections = fleet.connections.lock();
            connections.retain(|(other, _)| other != tenant);
        }
        result
    }

    fn poll<T, F>(self: &Arc<Self>, tenant: &TenantRef, interval: Duration, read: fn(Client) -> F) -> Loaded<T>
    where
        T: Send + Sync + 'static,
        F: Future<Output = std::result::Result<T, data::Error>> + Send + 'static,
    {
        let data = Arc::clone(self);
        let tenant = tenant.clone();
        self.sources.read(format!("{tenant:?}"), |publisher| async move {
            let read =
                |connection: TenantConnection| async move { Ok(read(connection.client().await?.with_retries(REFRESH_RETRIES)).await?) };
            loop {
                publisher.refresh::<T>(data.request(&tenant, read)).await;
                tokio::time::sleep(interval).await;
            }
        })
    }

    pub fn usage(self: &Arc<Self>, tenant: &TenantRef) -> Loaded<Usage> {
        self.poll(tenant, USAGE_INTERVAL, |client| async move { client.usage().await })
    }

    pub fn slow_log(self: &Arc<Self>, tenant: &TenantRef) -> Loaded<SlowLog> {
        let data = Arc::clone(self);
        let tenant = tenant.clone();
        self.sources.read(format!("{tenant:?}"), |publisher| async move {
            let mut members = ShardMembers::default();
            loop {
                let members = &mut members;
                let read = move |connection: TenantConnection| async move { SlowLog::read(&connection, members).await };
                // Not `refresh`, which would mark the entries as stale whenever one member is down.
                match data.request(&tenant, read).await {
                    Ok(log) => publisher.publish(log),
                    Err(error) => publisher.fail(error).await,
                }
                tokio::time::sleep(SLOW_LOG_INTERVAL).await;
            }
        })
    }

    pub fn caller(self: &Arc<Self>, tenant: &TenantRef) -> Loaded<Whoami> {
        self.poll(tenant, ACCOUNTS_INTERVAL, |client| async move { client.whoami().await })
    }

    pub fn tokens(self: &Arc<Self>, tenant: &TenantRef) -> Loaded<Listing<TokenInfo>> {
        self.poll(tenant, ACCOUNTS_INTERVAL, |client| async move {
            client.list_tokens(&first_page()).await
        })
    }

    pub fn users(self: &Arc<Self>, tenant: &TenantRef) -> Loaded<Listing<UserInfo>> {
        self.poll(
            tenant,
            ACCOUNTS_INTERVAL,
            |client| async move { client.list_users(&first_page()).await },
        )
    }

    pub fn audit(self: &Arc<Self>, tenant: &TenantRef) -> Loaded<Listing<AuditEntry>> {
        self.poll(tenant, ACCOUNTS_INTERVAL, |client| async move { client.audit(&first_page()).await })
    }
}

fn first_page() -> PageOptions {
    PageOptions::default().with_limit(ACCOUNTS_LIMIT)
}
