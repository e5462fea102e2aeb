//! `kubectl kv console`: a web interface on loopback, with the caller's own rights.
//!
//! Imports follow a request: `server → stream, edit → page → view → data → source`. A page is a synchronous function of its `route`
//! and of cached data. `stream` renders it again when the data changes, and the script in `cli/assets` applies the difference.

mod access;
mod browser;
mod data;
mod edit;
mod page;
mod route;
mod server;
mod source;
mod stream;
mod view;

use std::{net::Ipv4Addr, sync::Arc};

use serde_json::json;
use tokio::net::TcpListener;

use self::{
    access::{Access, Mode},
    data::{Data, Origin},
    route::{Route, TenantId, TenantPage, TenantRef},
};
use crate::{
    context::Context,
    error::{Error, Result},
};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The port on 127.0.0.1. Default: a free one
    #[arg(long, value_name = "N")]
    port: Option<u16>,
    /// Allow creating, editing and deleting keys
    #[arg(long)]
    write: bool,
    /// Print the link without opening a browser
    #[arg(long)]
    no_open: bool,
}

pub async fn run(args: Args, context: &Context) -> Result<()> {
    let (data, start) = connect(context).await?;
    let port = args.port.unwrap_or(0);
    let unbound = |error| Error::usage(format!("cannot listen on 127.0.0.1:{port}: {error}; choose another --port"));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(unbound)?;
    let address = listener.local_addr().map_err(unbound)?;
    let mode = if args.write { Mode::Write } else { Mode::ReadOnly };
    let access = Arc::new(Access::new(address.port(), mode)?);
    let link = |code: String| format!("http://{address}{}#code={code}", start.url());
    let output = context.output;
    let print = || {
        let url = link(access.issue_printed_code()?);
        if output.is_json() {
            output.json_line(&json!({"url": url, "write": args.write}))
        } else {
            output.text(url)
        }
    };
    if !output.is_json() {
        let rights = if args.write {
            "can change keys"
        } else {
            "is read-only (see --write)"
        };
        output.note(format_args!("The console {rights}. Press Ctrl+C to stop it. This link works once:"));
    }
    print()?;
    let browser_link = if args.no_open {
        None
    } else {
        Some(link(access.issue_browser_code()?))
    };
    // Not a task of its own, so that its file is removed before the process exits.
    let open_browser = async {
        if let Some(link) = &browser_link {
            browser::open(link, output).await;
        }
        std::future::pending::<()>().await;
    };
    let print_further_links = async {
        loop {
            access.printed_code_used().await;
            if !output.is_json() {
                output.note("A browser has signed in. To sign in another one:");
            }
            // The console is still useful if nothing reads its output.
            let _ = print();
        }
    };
    let router = server::router(Arc::clone(&access), Arc::clone(&data));
    let listener = axum::serve::ListenerExt::tap_io(listener, |connection| drop(connection.set_nodelay(true)));
    tokio::select! {
        served = axum::serve(listener, router) => served.map_err(|error| Error::other(format!("the console stopped: {error}"))),
        () = open_browser => Ok(()),
        () = print_further_links => Ok(()),
        () = data.evict_unused() => Ok(()),
        _ = tokio::signal::ctrl_c() => Ok(()),
    }
}

/// Returns the data behind the pages, and the first page.
async fn connect(context: &Context) -> Result<(Arc<Data>, Route)> {
    let options = &context.options;
    if options.is_for_one_tenant() {
        let connection = context.tenant().await?;
        let caller = connection.client().await?.whoami().await?;
        let start = Route::Tenant(TenantRef::default(), TenantPage::Overview);
        let origin = match options.endpoint() {
            Some(_) => Origin::Endpoint(connection.authority().to_owned()),
            None => Origin::of(context.kubernetes().await?),
        };
        return Ok((Data::of_tenant(origin, connection, caller.tenant), start));
    }
    let kubernetes = context.kubernetes().await?;
    let mut start = Route::Fleet { filter: String::new() };
    if options.tenant.is_some() || options.grant.is_some() {
        let tenant: kvfleet_crds::Tenant = kubernetes.named_or_only(options.tenant.as_deref(), "-t NAME").await?;
        let tenant = TenantRef {
            id: Some(TenantId::of(&tenant)),
            grant: options.grant.clone(),
        };
        start = Route::Tenant(tenant, TenantPage::Overview);
    }
    Ok((Data::of_fleet(kubernetes.clone(), options.clone()), start))
}
