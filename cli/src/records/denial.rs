//! Tells the user which keys the credential covers, after a member has denied a request.

use kvfleet_api::{
    Code,
    access::{Permissions, Scope},
};

use crate::{connect::TenantConnection, error::Error, output};

const GENERAL_ADVICE: &str = "; `kubectl kv whoami` shows the token's rules";

/// Adds the readable and writable prefixes to a `scope-missing` error, unless they cannot be fetched.
pub async fn explain(mut error: Error, tenant: &TenantConnection) -> Error {
    if error.has_code(Code::ScopeMissing)
        && let Ok(client) = tenant.client().await
        && let Ok(caller) = client.caller().await
        && !caller.permissions.rules.is_empty()
    {
        let [read, write] = [Scope::Read, Scope::Write].map(|scope| covered_keys(&caller.permissions, scope));
        error.message = format!(
            "{}; you may read {read}, and write {write}",
            error.message.replace(GENERAL_ADVICE, "")
        );
    }
    error
}

fn covered_keys(permissions: &Permissions, scope: Scope) -> String {
    let rules = permissions.rules.iter().filter(|rule| rule.scopes.contains(&scope));
    let mut prefixes: Vec<_> = rules.map(|rule| rule.prefix.as_str()).collect();
    prefixes.sort_unstable();
    prefixes.dedup_by(|longer, shorter| longer.starts_with(*shorter));
    match prefixes.as_slice() {
        [] => "no keys".to_owned(),
        [""] => "all keys".to_owned(),
        _ => format!(
            "the prefix {}",
            prefixes.into_iter().map(output::quoted).collect::<Vec<_>>().join(" or ")
        ),
    }
}
