//! Queries for a tenant's usage and for the identity of its token.

use kvfleet_api::{account::Whoami, path, usage::Usage};
use reqwest::{Method, header::ACCEPT};

use super::{client::Client, error::Error, retry::Effect};

impl Client {
    /// Returns the tenant's usage and limits.
    pub async fn usage(&self) -> Result<Usage, Error> {
        // With reqwest's default `*/*` and no `User-Agent`, a member of 0.7.0 omits some limits.
        let request = self.request(Method::GET, "usage").header(ACCEPT, "application/json");
        self.read(request).await
    }

    /// Returns the cluster id, and the tenant, subject and permissions of the token.
    ///
    /// # Errors
    /// [`Error::Refused`] with `token-invalid` or `token-expired`.
    pub async fn whoami(&self) -> Result<Whoami, Error> {
        let request = self.root_request(Method::GET, path::WHOAMI);
        let read = async { Ok(self.send_naming_tenant(Effect::Read, request).await?.json().await?) };
        read.await.map_err(Error::of_read)
    }
}
