//! The configuration that the members must store for a Tenant: its limits, weight, options, valid tokens and grants.

use kvfleet_api::{
    access::TenantAccess,
    tenant::{Access, TenantConfig, TenantReport, TenantRequest, TenantState},
};
use kvfleet_crds::KvCluster;

use super::{
    input::PlanInput,
    rotation::{self, ValidTokens},
};
use crate::tenant::validate::{ValidatedTenant, grants, resolve, with_limits};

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

    /// Returns the configuration of a rejected Tenant, which keeps its last accepted limits, weight and options. Access, credentials and
    /// grants have no ceiling and follow the spec, so that a leaked token can always be revoked. Without consent, the tenant is suspended
    /// and the spec is ignored.
    pub fn fallback(input: &PlanInput<'_>, cluster: &KvCluster, own: &TenantReport) -> Self {
        let mut limits = own.config.limits.clone();
        limits.access = Access::Suspended;
        let mut desired = DesiredConfig {
            validated: ValidatedTenant {
                uid: own.config.uid.clone(),
                options: own.options,
                ..with_limits(input.tenant, cluster, limits, own.weight)
            },
            tokens: ValidTokens::of(own),
            access: own.access.clone(),
        };
        if input.consent.is_ok() {
            desired.validated.limits.access = resolve::effective_access(&input.tenant.spec, cluster);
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
            limits,
        } = &report.config;
        report.state == TenantState::Active
            && *uid == self.validated.uid
            && *owner == self.validated.owner
            && *limits == self.validated.limits
            && report.access == self.access
            && report.weight == self.validated.weight
            && report.options == self.validated.options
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
            limits: validated.limits.clone(),
        };
        TenantRequest {
            config,
            access: self.access.clone(),
            weight: validated.weight,
            options: validated.options,
        }
    }
}

fn stored_access(own: Option<&TenantReport>) -> TenantAccess {
    own.map(|own| own.access.clone()).unwrap_or_default()
}

/// Whether the spec revokes access, a token or a grant that the members still accept.
pub fn revokes(input: &PlanInput<'_>, cluster: &KvCluster, own: &TenantReport) -> bool {
    let spec = &input.tenant.spec;
    let narrows = matches!(
        (own.config.limits.access, resolve::effective_access(spec, cluster)),
        (Access::ReadWrite, Access::ReadOnly | Access::Suspended) | (Access::ReadOnly, Access::Suspended)
    );

    let tokens = ValidTokens::of(own);
    let oldest = tokens.generation.saturating_sub(u64::from(tokens.previous.is_some()));
    let revokes_token = spec.credentials.min_generation.is_some_and(|min| oldest < min);

    own.state == TenantState::Active && (narrows || revokes_token || grants::revokes(input.tenant, &own.access, input.passwords))
}
