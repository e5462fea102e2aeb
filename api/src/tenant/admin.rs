//! The request and the response of `/admin/tenants`. Both omit the credentials, the weight and the options while they have their defaults.

use std::collections::BTreeMap;

use kvfleet_policy::Used;
use serde::{Deserialize, Serialize};

use super::{
    config::{TenantConfig, TenantOptions, TenantState},
    weight::Weight,
};
use crate::{
    access::{GrantClaims, Holder, TenantAccess},
    moves::{Departure, Origin},
    token::Claims,
    tolerant,
};

/// Body of `PUT /admin/tenants/{name}`. It replaces all of these settings, so an absent field resets its setting to the default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TenantRequest {
    /// The identity, generations and limits.
    #[serde(flatten)]
    pub config: TenantConfig,
    /// The declared credentials.
    #[serde(skip_serializing_if = "TenantAccess::is_default")]
    pub access: TenantAccess,
    /// The share of contended capacity.
    #[serde(skip_serializing_if = "Weight::is_default")]
    pub weight: Weight,
    /// The settings that are not limits.
    #[serde(skip_serializing_if = "TenantOptions::is_default")]
    pub options: TenantOptions,
}

impl From<TenantConfig> for TenantRequest {
    /// Uses the default credentials, weight and options.
    fn from(config: TenantConfig) -> Self {
        TenantRequest {
            config,
            access: TenantAccess::default(),
            weight: Weight::DEFAULT,
            options: TenantOptions::default(),
        }
    }
}

impl From<&TenantReport> for TenantRequest {
    /// Returns the request that keeps the tenant as it is.
    fn from(report: &TenantReport) -> Self {
        TenantRequest {
            config: report.config.clone(),
            access: report.access.clone(),
            weight: report.weight,
            options: report.options,
        }
    }
}

/// Response of `GET` and `PUT /admin/tenants/{name}`, and an element of the response of `GET /admin/tenants`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantReport {
    /// The name in URLs.
    pub name: String,
    /// The tenant's id, which is never reused.
    pub id: u32,
    /// Whether the tenant is active or released.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub state: TenantState,
    /// The revision at which this configuration was stored. A member enforces it once its `appliedRevision` is at least this.
    pub revision: u64,
    /// The configuration in effect.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub config: TenantConfig,
    /// The log time at which the current credential generation was stored, in Unix seconds. Used as the token's `iat`.
    pub credential_issued_at: u64,
    /// The tenant's current usage.
    pub usage: Used,
    /// The declared credentials in effect.
    #[serde(
        default,
        skip_serializing_if = "TenantAccess::is_default",
        deserialize_with = "tolerant::deserialize"
    )]
    pub access: TenantAccess,
    /// The revision that added each grant, by the grant's name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub grant_revisions: BTreeMap<String, u64>,
    /// The earliest `iat` of the tenant's own token, in Unix seconds. Set once that token has been revoked with `ownToken: false`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_token_since: Option<u64>,
    /// The weight in effect.
    #[serde(default, skip_serializing_if = "Weight::is_default")]
    pub weight: Weight,
    /// The options in effect.
    #[serde(
        default,
        skip_serializing_if = "TenantOptions::is_default",
        deserialize_with = "tolerant::deserialize"
    )]
    pub options: TenantOptions,
    /// Set once the tenant has moved. Its tokens name this shard, and [`TenantReport::id`] is this id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// The move away from this shard. A tenant that has left is listed until the move is finished, but is not served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub departure: Option<Departure>,
}

impl TenantReport {
    /// Returns the claims of the tenant's own token, or `None` if it has none. `cluster` is the cluster id.
    pub fn own_claims(&self, cluster: &str, shard: u32) -> Option<Claims> {
        let claims = self.claims(cluster, shard, "read write");
        let iat = claims.iat.max(self.own_token_since.unwrap_or(0));
        self.access.own_token.then_some(Claims { iat, ..claims })
    }

    /// Returns the claims of a grant's token, or `None` unless the tenant has such a grant for [`Holder::Token`].
    pub fn grant_claims(&self, cluster: &str, shard: u32, name: &str) -> Option<GrantClaims> {
        let mut grants = self.access.grants.iter();
        let grant = grants.find(|grant| grant.name == name && grant.holder == Holder::Token)?;
        Some(GrantClaims {
            claims: self.claims(cluster, shard, ""),
            grant: grant.name.clone(),
            rev: *self.grant_revisions.get(name)?,
        })
    }

    fn claims(&self, cluster: &str, shard: u32, scope: &str) -> Claims {
        Claims {
            iss: cluster.to_owned(),
            sub: self.name.clone(),
            tid: self.id,
            scope: scope.to_owned(),
            r#gen: self.config.credential_generation,
            iat: self.credential_issued_at,
            exp: None,
            shard: self.origin.map_or(shard, |origin| origin.shard),
        }
    }
}
