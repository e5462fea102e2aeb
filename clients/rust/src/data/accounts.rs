//! Tokens, users, sessions and the audit trail of a tenant.

use kvfleet_api::{
    account::{AuditEntry, CreatedToken, Listing, Login, NewToken, NewUser, Secret, TokenInfo, UserInfo, UserUpdate},
    path,
    record::Ack,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Method, RequestBuilder};
use serde::de::DeserializeOwned;

use super::{client::Client, error::Error, options::with_ack, retry::Effect, token::TokenSource};

/// Percent-encodes everything except RFC 3986's unreserved characters.
const SEGMENT_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Selects a page of tokens, users or audit entries. The default is the first page, with up to 100 entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PageOptions {
    /// The [`Listing::cursor`] of the previous page.
    pub cursor: Option<String>,
    /// The maximum number of entries, from 1 to 1,000.
    pub limit: Option<u32>,
}

impl PageOptions {
    /// Continues after the page that returned `cursor`.
    #[must_use]
    pub fn with_cursor(mut self, cursor: impl Into<String>) -> Self {
        self.cursor = Some(cursor.into());
        self
    }

    /// Sets the maximum number of entries.
    #[must_use]
    pub fn with_limit(mut self, limit: u32) -> Self {
        self.limit = Some(limit);
        self
    }
}

impl Client {
    /// Creates a token. The response is the only copy of its secret. Requires an admin.
    ///
    /// # Errors
    /// [`Error::Refused`] with `invalid-body` or `too-many-credentials`.
    pub async fn create_token(&self, token: &NewToken) -> Result<CreatedToken, Error> {
        let request = self.request(Method::POST, "tokens").json(token);
        Ok(self.send(Effect::Write, request).await?.json().await?)
    }

    /// Returns a page of the tenant's tokens, without their secrets. Requires an admin.
    pub async fn list_tokens(&self, page: &PageOptions) -> Result<Listing<TokenInfo>, Error> {
        self.listing("tokens", page).await
    }

    /// Revokes a token, and succeeds if it does not exist. Requires an admin.
    pub async fn revoke_token(&self, id: &str, ack: Ack) -> Result<(), Error> {
        // An id is never reused, so a duplicate has no effect.
        let request = with_ack(self.named_request(Method::DELETE, "tokens", id), ack);
        self.send(Effect::Read, request).await.map(drop)
    }

    /// Revokes every token that [`Client::list_tokens`] returns. Otherwise like [`Client::revoke_token`].
    pub async fn revoke_all_tokens(&self, ack: Ack) -> Result<(), Error> {
        let request = self.request(Method::DELETE, "tokens").query(&[("all", "true")]);
        self.send(Effect::Write, with_ack(request, ack)).await.map(drop)
    }

    /// Creates a user in the tenant of the client's token. Requires an admin.
    ///
    /// # Errors
    /// [`Error::Refused`] with `user-exists`, `invalid-body` or `too-many-credentials`.
    pub async fn register_user(&self, user: &NewUser) -> Result<UserInfo, Error> {
        let request = self.root_request(Method::POST, path::REGISTER).json(user);
        Ok(self.send_naming_tenant(Effect::Write, request).await?.json().await?)
    }

    /// Returns a page of the tenant's users. Requires an admin.
    pub async fn list_users(&self, page: &PageOptions) -> Result<Listing<UserInfo>, Error> {
        self.listing("users", page).await
    }

    /// Changes a user's password or permissions, and ends the user's sessions. Requires an admin, except that users may change their own
    /// password by giving the current one.
    ///
    /// # Errors
    /// [`Error::Refused`] with `user-not-found` or `invalid-body`.
    pub async fn update_user(&self, username: &str, update: &UserUpdate, ack: Ack) -> Result<UserInfo, Error> {
        let request = self.named_request(Method::PATCH, "users", username).json(update);
        Ok(self.send(Effect::Write, with_ack(request, ack)).await?.json().await?)
    }

    /// Deletes a user and ends the user's sessions. Succeeds if the user does not exist. Requires an admin.
    pub async fn delete_user(&self, username: &str, ack: Ack) -> Result<(), Error> {
        let request = with_ack(self.named_request(Method::DELETE, "users", username), ack);
        self.send(Effect::Write, request).await.map(drop)
    }

    /// Returns a page of the audit trail, newest first. Requires an admin.
    pub async fn audit(&self, page: &PageOptions) -> Result<Listing<AuditEntry>, Error> {
        self.listing("audit", page).await
    }

    /// Logs in to the endpoint's tenant, which must be named rather than `@me`. Returns a client for the new session, with the connections
    /// and settings of this one.
    ///
    /// The returned client and its clones refresh the session before its access token expires, and after a 401. They do not keep the
    /// password: once the session has ended, requests fail with 401.
    ///
    /// # Errors
    /// [`Error::Refused`] with `login-failed`, or `rate-limited` after repeated failures.
    pub async fn login(&self, username: &str, password: impl Into<Secret>) -> Result<Client, Error> {
        let login = Login::new(self.tenant(), username, password);
        let request = self.root_request(Method::POST, path::LOGIN).json(&login);
        let anonymous = self.clone().with_source(TokenSource::fixed(""));
        // A duplicate only starts a second session.
        let tokens = anonymous.send(Effect::Repeatable, request).await?.json().await?;
        Ok(anonymous.with_session(tokens))
    }

    /// Refreshes the session, or reads the token file, now. Returns whether the token has changed. Requests do this when it is needed.
    ///
    /// # Errors
    /// [`Error::Refused`] with status 401 if the session has ended.
    pub async fn renew_token(&self) -> Result<bool, Error> {
        Ok(self.token.renew(&self.token.current()).await?.is_some())
    }

    /// Ends the session of this client and its clones. Succeeds if a session from [`Client::login`] has already ended.
    pub async fn logout(&self) -> Result<(), Error> {
        match self.send(Effect::Read, self.root_request(Method::POST, path::LOGOUT)).await {
            Err(error) if error.is_token_rejected() && matches!(*self.token, TokenSource::Session(_)) => Ok(()),
            result => result.map(drop),
        }
    }

    fn named_request(&self, method: Method, resource: &str, name: &str) -> RequestBuilder {
        self.request(method, &format!("{resource}/{}", utf8_percent_encode(name, SEGMENT_ENCODE_SET)))
    }

    async fn listing<T: DeserializeOwned>(&self, resource: &str, page: &PageOptions) -> Result<Listing<T>, Error> {
        let request = self.request(Method::GET, resource);
        let request = request.query(&[("cursor", &page.cursor)]).query(&[("limit", page.limit)]);
        self.read(request).await
    }
}
