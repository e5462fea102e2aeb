//! `whoami`: prints how the server sees the credential.

use super::permissions::describe;
use crate::{
    connect::TenantConnection,
    error::Result,
    output::{Output, whole_seconds},
};

pub async fn run(tenant: &TenantConnection, output: Output) -> Result<()> {
    let caller = tenant.client().await?.caller().await?;
    if output.is_json() {
        return output.json(&caller);
    }
    // Members of earlier releases know only the tenant's own token, and report only its scopes.
    let (subject, permissions) = match caller.subject.as_str() {
        "" => ("tenant", caller.whoami.scope.join(", ") + " on all keys"),
        subject => (subject, describe(&caller.permissions)),
    };
    let rows = [
        ("Tenant:", caller.whoami.tenant),
        ("Subject:", subject.to_owned()),
        ("Permissions:", permissions),
        (
            "Expires:",
            caller.whoami.expires_at.as_deref().map_or("never".to_owned(), whole_seconds),
        ),
        ("Credential:", tenant.credential_source()),
        ("Cluster ID:", caller.whoami.cluster),
    ];
    output.table(&[], &rows.map(|(name, value)| vec![name.to_owned(), value]))
}
