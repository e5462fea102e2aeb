//! What a tenant uses, and what its token is good for.

use kvfleet_api::{path, token::Whoami, usage::Usage};
use reqwest::{Method, header::ACCEPT};

use super::{
    client::{Client, Effect},
    error::Error,
};

impl Client {
    /// What the tenant uses, and its limits.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem.
    pub async fn usage(&self) -> Result<Usage, Error> {
        // With reqwest's `*/*`, the server would respond as to the client of 0.1.0, and omit limits.
        let request = self.request(Method::GET, "usage").header(ACCEPT, "application/json");
        Ok(self.send(Effect::Read, request).await?.json().await?)
    }

    /// Which cluster answers, and what the token is good for there.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem: `token-invalid`, `token-expired`.
    pub async fn whoami(&self) -> Result<Whoami, Error> {
        let request = self.root_request(Method::GET, path::WHOAMI);
        Ok(self.send(Effect::Read, request).await?.json().await?)
    }
}
