//! The `Authorization` header of a request.

use reqwest::{
    RequestBuilder,
    header::{AUTHORIZATION, HeaderValue},
};

/// Adds the token to a request. `bearer_auth` alone would fail for non-ASCII text, to which the server responds with 401.
pub(super) fn authorize(request: RequestBuilder, token: &str) -> RequestBuilder {
    match HeaderValue::from_bytes(format!("Bearer {token}").as_bytes()) {
        Ok(mut value) => {
            value.set_sensitive(true);
            request.header(AUTHORIZATION, value)
        }
        // The token has a control character. This makes the request fail with that error.
        Err(_) => request.bearer_auth(token),
    }
}
