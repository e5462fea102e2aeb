//! The configuration that the members must store for a Tenant: its limits, weight, options, valid tokens and grants.

use kvfleet_api::{
    access::TenantAccess,
    tenant::{Access, Eviction, TenantConfig, TenantReport, TenantRequest, TenantState},
};
use kvfleet_crds::{KvCluster, TenantSpec};

use super::{
    input::PlanInput,
    rotation::{self, ValidTokens},
};
use crate::tenant::validate::{
    ValidatedTenant, grants,
    resolve::{Settings, effective_access, exceeds_policy, resolve},
    with_settings,
};

pub struct DesiredConfig {
    pub validated: ValidatedTenant,
    pub tokens: ValidTokens,
    pub access: TenantAccess,
}

impl DesiredConfig {
    /// Returns the configuration of an accepted Tenant.
    pub fn of_spec(input: &PlanInput<'_>, mut validated: ValidatedTenant) -> Self {
        let own = input.own();
        // A different uid would make the members reject an inherited token.
        if let Some(own) = own {
            validated.uid.clone_from(&own.config.uid);
        }
        DesiredConfig {
            validated,
            tokens: rotation::desired(input.tenant, input.stored(), input.now),
            access: grants::resolve_with(input.tenant, &stored_access(own), input.passwords).access,
        }
    }

    /// Returns the configuration of a rejected Tenant, which is always within the cluster's policy. Access, credentials and grants follow
    /// the spec, so that a leaked token can always be revoked. Without consent, the tenant is suspended and the spec is ignored.
    pub fn fallback(input: &PlanInput<'_>, cluster: &KvCluster, own: &TenantReport) -> Self {
        let mut settings = Settings::restricted(own, cluster);
        settings.limits.access = Access::Suspended;
        let mut desired = DesiredConfig {
            validated: ValidatedTenant {
                uid: own.config.uid.clone(),
                ..with_settings(input.tenant, cluster, settings)
            },
            tokens: ValidTokens::of(own),
            access: own.access.clone(),
        };
        if input.consent.is_ok() {
            desired.validated.settings = rejected_settings(&input.tenant.spec, cluster, own);
            desired.tokens = rotation::desired(input.tenant, Some(own), input.now);
            desired.access = grants::resolve_with(input.tenant, &own.access, input.passwords).access;
        }
        desired
    }

    /// Whether the members already store this configuration. Ignores the generations of both objects, because many edits do not affect the
    /// members.
    pub fn is_stored_in(&self, report: &TenantReport) -> bool {
        let TenantConfig {
            uid,
            owner,
            generation: _,
            cluster_generation: _,
            credential_generation: _,
            previous_credential_issued_at: _,
            limits: _,
        } = &report.config;
        report.state == TenantState::Active
            && *uid == self.validated.uid
            && *owner == self.validated.owner
            && Settings::of(report) == self.validated.settings
            && report.access == self.access
            && ValidTokens::of(report) == self.tokens
    }

    /// Builds the request, with generations no lower than the stored ones. A recreated KvCluster restarts its generation while its volumes
    /// keep the old one, and so does a Tenant after an etcd restore. Members therefore cannot reject an outdated spec, so this is safe only
    /// with a confirmed input.
    pub fn to_request(&self, own: Option<&TenantReport>) -> TenantRequest {
        let validated = &self.validated;
        let config = TenantConfig {
            uid: validated.uid.clone(),
            owner: validated.owner.clone(),
            generation: validated.generation.max(own.map_or(0, |own| own.config.generation)),
            cluster_generation: validated.cluster_generation.max(own.map_or(0, |own| own.config.cluster_generation)),
            credential_generation: self.tokens.generation,
            previous_credential_issued_at: self.tokens.previous,
            limits: validated.settings.limits.clone(),
        };
        TenantRequest {
            config,
            access: self.access.clone(),
            weight: validated.settings.weight,
            options: validated.settings.options,
        }
    }
}

/// Gives each field the lesser of its request and its ceiling. A spec with an invalid value keeps the stored settings, within the ceilings.
fn rejected_settings(spec: &TenantSpec, cluster: &KvCluster, own: &TenantReport) -> Settings {
    let resolved = resolve(spec, &own.name, cluster);
    let mut settings = resolved.map_or_else(|_| Settings::restricted(own, cluster), |resolution| resolution.settings);
    settings.limits.access = effective_access(spec.access.into(), &own.name, cluster);

    // The quota may be lower than the manifest expects, so becoming a cache could evict records that the team wants to keep.
    if !own.config.limits.evicts() {
        settings.limits.eviction = Eviction::Reject;
    }
    settings
}

fn stored_access(own: Option<&TenantReport>) -> TenantAccess {
    own.map(|own| own.access.clone()).unwrap_or_default()
}

/// Whether the spec or the cluster's policy revokes access, a token, a grant or a limit that the members still allow.
pub fn revokes(input: &PlanInput<'_>, cluster: &KvCluster, own: &TenantReport) -> bool {
    let spec = &input.tenant.spec;
    let narrows = own.config.limits.access < spec.access.into() || exceeds_policy(own, cluster);

    let tokens = ValidTokens::of(own);
    let oldest = tokens.generation.saturating_sub(u64::from(tokens.previous.is_some()));
    let revokes_token = spec.credentials.min_generation.is_some_and(|min| oldest < min);

    own.state == TenantState::Active && (narrows || revokes_token || grants::revokes(input.tenant, &own.access, input.passwords))
}
