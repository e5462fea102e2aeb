//! Who can use a tenant: its grants, tokens and users, and the audit trail. No secret is shown.

use std::sync::Arc;

use kvfleet_api::{access::Permissions, account::Listing};
use kvfleet_crds::{
    Tenant,
    tenant::{Grant, GrantState},
    variant_name,
};
use maud::{Html, html};
use serde::Serialize;

use crate::{
    console::{
        data::Data,
        route::{TenantPage, TenantRef},
        source::Loaded,
        view::{self, Icon, Tone, units},
    },
    output::escape,
};

pub fn render(data: &Arc<Data>, tenant: &TenantRef) -> Html {
    let caller = data.caller(tenant);
    let object = data.tenant_object(tenant);
    let subtitle = html! { @match &caller.value {
        Some(caller) => { "You act as " strong { (caller.subject) } " " (permissions(&caller.permissions)) },
        None => "Grants, tokens, users and the audit trail.",
    } };
    let own = TenantRef {
        grant: None,
        ..tenant.clone()
    };
    let actions = html! { @if tenant.grant.is_some() { a.button href=(own.url(TenantPage::Access)) { "Use the default credential" } } };
    let accounts = view::loaded(&caller, |caller| {
        if caller.permissions.admin {
            return html! { (tokens(data, tenant)) (users(data, tenant)) (audit(data, tenant)) };
        }
        let remedy = if object.is_some() {
            "Use a grant that has them."
        } else {
            "Start the console with an admin's token."
        };
        let body = format!("This credential lacks admin rights. {remedy}");
        view::panel(
            "accounts",
            "Tokens, users and audit trail",
            "",
            &view::empty(Icon::Lock, "Permission needed", &body),
        )
    });
    html! {
        (view::heading("Access", &html! {}, &subtitle, &actions))
        @if let Some(object) = &object {
            (view::panel("grants", "Grants", "From the Tenant's spec", &view::loaded(object, |object| grants(tenant, object))))
        }
        (accounts)
    }
}

fn rule(scopes: &[impl Serialize], prefix: &str) -> Html {
    let scopes: Vec<_> = scopes.iter().map(|scope| variant_name(scope).to_lowercase()).collect();
    html! { span.tag.rule {
        (scopes.join(", ")) " "
        @if prefix.is_empty() { strong { "all keys" } } @else { span.mono.exact { (view::marked(prefix)) } }
    } }
}

fn admin() -> Html {
    html! { span.tag.primary { "admin: all keys and accounts" } }
}

fn permissions(permissions: &Permissions) -> Html {
    html! { span.tags {
        @if permissions.admin { (admin()) }
        @for one in &permissions.rules { (rule(&one.scopes, &one.prefix)) }
    } }
}

fn holder(grant: &Grant) -> String {
    let secret = grant.secret_name.as_ref().map(|name| format!("Secret {name}"));
    let account = grant.service_account.as_ref().map(|name| format!("ServiceAccount {name}"));
    let oidc = grant.oidc.as_ref().map(|oidc| {
        let others = oidc.required_claims.iter().map(|one| format!(" and {} = {}", one.claim, one.value));
        format!("{}: {} = {}{}", oidc.issuer, oidc.claim, oidc.value, others.collect::<String>())
    });
    let password = grant
        .password_from
        .as_ref()
        .map(|source| format!("Password in Secret {}", source.name));
    secret.or(account).or(oidc).or(password).unwrap_or_default()
}

fn grants(tenant: &TenantRef, object: &Tenant) -> Html {
    if object.spec.grants.is_empty() {
        return view::empty(Icon::Lock, "No grants", "Add `spec.grants` to give a program its own permissions.");
    }
    let rows = html! { @for grant in &object.spec.grants {
        @let status = object.status.iter().flat_map(|status| &status.grants).find(|status| status.name == grant.name);
        @let with_grant = TenantRef { grant: Some(grant.name.clone()), ..tenant.clone() };
        tr data-key=(grant.name) {
            td { strong { (grant.name) } }
            td data-label="State" title=[status.and_then(|status| status.message.as_ref())] { @match status.map(|status| &status.state) {
                Some(GrantState::Active) => (view::status(Tone::Good, "Active")),
                Some(state) => (view::status(Tone::Warning, &variant_name(state))),
                None => (view::status(Tone::Unknown, "No status")),
            } }
            td data-label="Holder" { (holder(grant)) }
            td data-label="Permissions" { span.tags {
                @if grant.admin { (admin()) }
                @for one in &grant.rules { (rule(&one.scopes, &one.prefix)) }
            } }
            td.muted data-label="Expires" { @match &grant.expires_at { Some(time) => (units::time_of(time)), None => "Never" } }
            td.number {
                @if with_grant == *tenant { span.muted { "In use" } }
                @else if grant.secret_name.is_some() { a href=(with_grant.url(TenantPage::Access)) { "Use this grant" } }
            }
        }
    } };
    view::table(&["Grant", "State", "Holder", "Permissions", "Expires", ">Console"], &rows)
}

/// `command` lists all items.
fn listing<T>(listing: &Loaded<Listing<T>>, header: &[&str], command: &str, row: impl Fn(&T) -> Html) -> Html {
    view::loaded(listing, |listing| {
        html! {
            @if listing.items.is_empty() { p.footnote { "None." } }
            @else { (view::table(header, &html! { @for item in &listing.items { tr { (row(item)) } } })) }
            @if listing.cursor.is_some() {
                p.footnote { span { "Showing the first " (listing.items.len()) ". See " code { "kubectl kv " (command) } "." } }
            }
        }
    })
}

fn tokens(data: &Arc<Data>, tenant: &TenantRef) -> Html {
    let header = ["Name", "Permissions", "Created by", "Created", "Expires"];
    let body = listing(&data.tokens(tenant), &header, "token ls", |token| {
        html! {
            td { strong { (token.name) } }
            td data-label="Permissions" { (permissions(&token.permissions)) }
            td data-label="Created by" { (token.created_by) }
            td.muted data-label="Created" { (units::time_of(&token.created_at)) }
            td.muted data-label="Expires" { (units::time_of(&token.expires_at)) }
        }
    });
    view::panel("tokens", "Tokens", "", &body)
}

fn users(data: &Arc<Data>, tenant: &TenantRef) -> Html {
    let body = listing(&data.users(tenant), &["Name", "Permissions", "Created"], "user ls", |user| {
        html! {
            td { strong { (user.username) } }
            td data-label="Permissions" { (permissions(&user.permissions)) }
            td.muted data-label="Created" { (units::time_of(&user.created_at)) }
        }
    });
    view::panel("users", "Users", "", &body)
}

fn audit(data: &Arc<Data>, tenant: &TenantRef) -> Html {
    let body = listing(
        &data.audit(tenant),
        &["Action", "Target", "Actor", "Time", ">Revision"],
        "audit",
        |entry| {
            html! {
                td.mono { (entry.action) }
                td data-label="Target" { span { (view::marked(&entry.target)) } }
                td data-label="Actor" { (escape(&entry.actor)) }
                td.muted data-label="Time" { (units::time_of(&entry.time)) }
                td.number data-label="Revision" { (entry.revision) }
            }
        },
    );
    view::panel("audit", "Audit trail", "Newest first", &body)
}
