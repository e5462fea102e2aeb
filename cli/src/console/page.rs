//! Renders the page of a route from cached data, without waiting for any.

mod access;
mod backup;
mod backups;
mod cluster;
mod costs;
mod fleet;
mod health;
mod keys;
mod largest;
mod layout;
mod load;
mod log;
mod member;
mod moves;
mod observed;
mod record;
mod restore;
mod retained;
mod slowlog;
mod standby;
mod tenant;
mod tenants;

use std::{collections::BTreeMap, sync::Arc};

use super::{
    access::Mode,
    data::Data,
    route::{Route, TenantPage, TenantRef},
    view::{self, Icon},
};

/// Returns the HTML of each region of the shell by its id, and the text of the title.
pub fn render(data: &Arc<Data>, mode: Mode, route: Option<&Route>) -> BTreeMap<&'static str, String> {
    let own_tenant = Route::Tenant(TenantRef::default(), TenantPage::Overview);
    let kubernetes = data.kubernetes();
    let route = match (route, kubernetes) {
        (Some(Route::Fleet { .. }), None) => Some(&own_tenant),
        (Some(Route::Tenant(tenant, _)), _) if tenant.id.is_some() == kubernetes.is_some() => route,
        (Some(Route::Tenant(..)), _) => None,
        _ => kubernetes.and(route),
    };
    let main = match (route, kubernetes) {
        (Some(Route::Fleet { filter }), Some(kubernetes)) => fleet::render(data, kubernetes, filter),
        (Some(Route::Tenants { filter }), Some(kubernetes)) => tenants::render(data, kubernetes, filter),
        (Some(Route::Cluster(id)), Some(kubernetes)) => cluster::render(data, kubernetes, id),
        (Some(Route::Member(id, pod)), Some(kubernetes)) => member::render(data, kubernetes, id, pod),
        (Some(Route::Log(id, pod, query)), Some(kubernetes)) => log::render(data, kubernetes, id, pod, query),
        (Some(Route::Backups { filter }), Some(kubernetes)) => backups::render(data, kubernetes, filter),
        (Some(Route::Backup(id, query)), Some(kubernetes)) => backup::render(data, kubernetes, id, query),
        (Some(Route::Tenant(tenant, TenantPage::Overview)), _) => tenant::render(data, tenant),
        (Some(Route::Tenant(tenant, TenantPage::Access)), _) => access::render(data, tenant),
        (Some(Route::Tenant(tenant, TenantPage::Keys(query))), _) => keys::render(data, mode, tenant, query),
        _ => view::empty(Icon::Search, "No such page", "Choose a page in the sidebar."),
    };
    let mut regions = layout::render(data, mode, route);
    regions.insert("main", main.into_string());
    regions
}
