//! The rules for the password of a grant, and its hash.

use std::collections::BTreeSet;

use kvfleet_api::access::PasswordHmac;
use ring::hmac;

const MIN_CHARS: usize = 24;
const MAX_CHARS: usize = 256;
const MIN_DISTINCT_CHARS: usize = 8;
/// The longest tenant name, and `_`.
const MAX_PREFIX_CHARS: usize = 64;

/// The rules in words, with the remedy. Errors quote all of them, so that they reveal nothing more about a value.
pub const REQUIREMENTS: &str = "a password of 24 to 256 visible ASCII characters after any tenant prefix, at least 8 of them distinct, \
                                that is not a JWT; generate one with `openssl rand -hex 16`";

/// A password that meets the [`REQUIREMENTS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckedPassword {
    /// The hash that members store.
    pub hash: PasswordHmac,
    /// Whether it starts with the tenant's name and `_`.
    pub has_prefix: bool,
}

/// Checks a password for `tenant`, without its surrounding whitespace. Returns `None` unless it meets the [`REQUIREMENTS`].
pub fn check(tenant: &str, text: &str) -> Option<CheckedPassword> {
    let password = text.trim();
    let after_prefix = password.strip_prefix(tenant).and_then(|rest| rest.strip_prefix('_'));
    let secret = after_prefix.unwrap_or(password);
    let is_valid = is_candidate(password)
        && (MIN_CHARS..=MAX_CHARS).contains(&secret.len())
        && secret.bytes().all(|byte| byte.is_ascii_graphic())
        && secret.bytes().collect::<BTreeSet<_>>().len() >= MIN_DISTINCT_CHARS;
    is_valid.then(|| CheckedPassword {
        hash: hash(tenant, password),
        has_prefix: after_prefix.is_some(),
    })
}

/// Whether members treat a bearer token as a password, and not as a JWT.
pub fn is_candidate(token: &str) -> bool {
    // In base64, `{` followed by a quote or by whitespace starts with one of these.
    let is_jwt = || (token.starts_with("ey") || token.starts_with("ew")) && token.matches('.').count() >= 2;
    token.len() <= MAX_PREFIX_CHARS + MAX_CHARS && !is_jwt()
}

/// Returns the text before the first `_`, which names the tenant if the request does not.
pub fn prefix(password: &str) -> Option<&str> {
    password.split_once('_').map(|(tenant, _)| tenant)
}

/// Hashes a password. Tenants with the same password get different hashes.
pub fn hash(tenant: &str, password: &str) -> PasswordHmac {
    let key = hmac::Key::new(hmac::HMAC_SHA256, tenant.as_bytes());
    let mut hash = [0; 32];
    hash.copy_from_slice(hmac::sign(&key, password.as_bytes()).as_ref());
    PasswordHmac(hash)
}
