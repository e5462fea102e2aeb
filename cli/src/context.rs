//! The global options of a command, and the connections that they describe.

use tokio::sync::OnceCell;

use crate::{
    connect::{ConnectOptions, Kubernetes, Need, TenantConnection},
    error::Result,
    output::Output,
};

/// The environment of a running command.
pub struct Context {
    pub options: ConnectOptions,
    pub output: Output,
    kubernetes: OnceCell<Kubernetes>,
}

impl Context {
    pub fn new(options: ConnectOptions, output: Output) -> Self {
        Context {
            options,
            output,
            kubernetes: OnceCell::new(),
        }
    }

    /// Returns the client of the API server. The first call reads the kubeconfig.
    pub async fn kubernetes(&self) -> Result<&Kubernetes> {
        self.kubernetes.get_or_try_init(|| Kubernetes::new(&self.options)).await
    }

    /// Connects to the tenant that the options name, or to the only one in the namespace.
    pub async fn tenant(&self) -> Result<TenantConnection> {
        self.tenant_for(Need::Quorum).await
    }

    pub async fn tenant_for(&self, need: Need) -> Result<TenantConnection> {
        if self.options.is_direct() {
            return TenantConnection::without_kubernetes(&self.options, None);
        }
        let kubernetes = match self.kubernetes().await {
            // On a machine without Kubernetes, `-t` only names the tenant at the endpoint.
            Err(error) if self.options.may_be_direct() => return TenantConnection::without_kubernetes(&self.options, Some(error)),
            kubernetes => kubernetes?,
        };
        let tenant = kubernetes.named_or_only(self.options.tenant.as_deref(), "-t NAME").await?;
        let mut options = self.options.clone();
        options.need = need;
        Box::pin(TenantConnection::of_tenant(kubernetes, &tenant, &options)).await
    }
}
