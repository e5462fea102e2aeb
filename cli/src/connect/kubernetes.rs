//! The client of the API server. Its calls have a timeout, and its errors name a missing permission.

use std::{fmt::Debug, sync::Arc, time::Duration};

use k8s_openapi::{
    NamespaceResourceScope,
    jiff::{Timestamp, fmt::rfc2822::DateTimeParser},
};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::ListParams,
    client::{Body, UpgradeConnectionError},
};
use serde::de::DeserializeOwned;

use super::{kubeconfig::Selection, options::ConnectOptions, transport::Transport};
use crate::{
    error::{Error, ErrorKind, Result, chain, root_cause},
    output,
};

const PAGE_SIZE: u32 = 500;

/// A namespaced kind with a Rust type.
pub trait Kind: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned {}

impl<K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned> Kind for K {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope<'a> {
    Namespace(&'a str),
    AllNamespaces,
}

/// A request to the API server, in the terms of RBAC.
#[derive(Clone, Debug)]
pub struct ApiCall {
    verb: &'static str,
    resource: String,
    /// `in namespace "x"` or `in all namespaces`.
    scope: String,
    name: Option<String>,
    /// Whether the request may change something.
    is_write: bool,
}

impl ApiCall {
    pub fn new<K: Resource<DynamicType = ()>>(verb: &'static str, scope: Scope<'_>) -> Self {
        let resource = format!("{}.{}", K::plural(&()), K::group(&()));
        ApiCall {
            verb,
            resource: resource.trim_end_matches('.').to_owned(),
            scope: match scope {
                Scope::Namespace(namespace) => format!("in namespace {namespace:?}"),
                Scope::AllNamespaces => "in all namespaces".to_owned(),
            },
            name: None,
            is_write: matches!(verb, "create" | "patch" | "update" | "delete"),
        }
    }

    #[must_use]
    pub fn named(mut self, name: &str) -> Self {
        self.name = Some(name.to_owned());
        self
    }

    #[must_use]
    pub fn dry_run(mut self) -> Self {
        self.is_write = false;
        self
    }

    #[must_use]
    pub fn subresource(mut self, subresource: &str) -> Self {
        self.resource = format!("{}/{subresource}", self.resource);
        self
    }

    /// Converts the error of this call.
    pub fn error(&self, error: &kube::Error) -> Error {
        if let kube::Error::Service(cause) = error
            && let Some(unsent) = cause.downcast_ref::<Error>()
        {
            return unsent.clone().context(format_args!("cannot {}", self.action()));
        }
        let (status, message) = match error {
            kube::Error::Api(status) => (status.code, status.message.clone()),
            kube::Error::UpgradeConnection(UpgradeConnectionError::ProtocolSwitch(status)) => (status.as_u16(), status.to_string()),
            kube::Error::Auth(error) => (401, chain(error)),
            kube::Error::Service(cause) if cause.is::<kube::client::AuthError>() => (401, "the auth-provider gave no token".to_owned()),
            kube::Error::Service(_) | kube::Error::HyperError(_) => return self.no_response(&root_cause(error)),
            error => return Error::other(format!("cannot {}: {}", self.action(), chain(error))),
        };
        let ApiCall { verb, resource, scope, .. } = self;
        let message = match status {
            401 => format!("the API server rejected your credentials ({message}); log in again, or choose another --context"),
            // Kubernetes 1.37 names verbs such as `impersonate-on:user-info:list`.
            403 if message.contains(" cannot impersonate") => {
                format!("{message}; you need that permission for --as and its related flags")
            }
            403 if message.contains("User \"system:anonymous\"") => {
                format!(
                    "cannot {} without credentials; check the context's user in the kubeconfig",
                    self.action()
                )
            }
            // Admission also responds with 403.
            403 if message.contains(" cannot ") || !matches!(error, kube::Error::Api(_)) => {
                format!("you need the permission to {verb} {resource} {scope}")
            }
            404 if !message.contains('"') && resource.contains("kvfleet") => {
                format!("the API server does not know {resource}; install kvfleet, or choose another --context")
            }
            404 if message.contains(" not found") && !message.starts_with("namespaces") => format!("{message} {scope}"),
            _ => format!("cannot {}: {message}", self.action()),
        };
        let is_uncertain = status >= 500 && self.is_write;
        Error::new(
            if is_uncertain {
                ErrorKind::OutcomeUnknown
            } else {
                ErrorKind::of_status(status)
            },
            message,
        )
    }

    fn action(&self) -> String {
        let name = self.name.as_ref().map(|name| format!(" {name:?}")).unwrap_or_default();
        format!("{} {}{name} {}", self.verb, self.resource, self.scope)
    }

    fn no_response(&self, cause: &str) -> Error {
        let message = format!("cannot {}: no response from the API server ({cause})", self.action());
        if self.is_write {
            Error::new(ErrorKind::OutcomeUnknown, format!("{message}; it may have taken effect"))
        } else {
            Error::unavailable(format!("{message}; check --context, or use --endpoint"))
        }
    }
}

/// The API server of the chosen context. Cheap to clone.
#[derive(Clone)]
pub struct Kubernetes {
    pub client: Client,
    /// The namespace of `-n`, or else of the context.
    pub namespace: String,
    /// The URL of the API server.
    pub server: String,
    /// The name of the context. `None` without one, as in a pod.
    pub context: Option<String>,
    pub(super) timeout: Duration,
    transport: Arc<Transport>,
}

impl Kubernetes {
    pub async fn new(options: &ConnectOptions) -> Result<Self> {
        let unusable = |error: Error| error.context("cannot use the kubeconfig");
        let selection = Selection::load(options.kubeconfig.as_deref(), options.context.as_deref(), &options.kubectl).map_err(unusable)?;
        let namespace = options.namespace.clone().filter(|namespace| !namespace.is_empty());
        let namespace = namespace.unwrap_or_else(|| selection.namespace.clone());
        check_name("--namespace", &namespace)?;
        let context = selection.context.clone();
        let transport = Box::pin(Transport::new(selection)).await.map_err(unusable)?;
        Ok(Kubernetes {
            client: transport.client().map_err(unusable)?,
            namespace,
            server: transport.server(),
            context,
            timeout: options.request_timeout,
            transport,
        })
    }

    pub fn api<K: Kind>(&self, scope: Scope<'_>) -> Api<K> {
        match scope {
            Scope::Namespace(namespace) => Api::namespaced(self.client.clone(), namespace),
            Scope::AllNamespaces => Api::all(self.client.clone()),
        }
    }

    /// Awaits a request for at most `--request-timeout`.
    pub async fn call<T>(&self, call: &ApiCall, request: impl Future<Output = kube::Result<T>>) -> Result<T> {
        let request = Box::pin(request);
        self.transport.renew().await?;
        match tokio::time::timeout(self.timeout, request).await {
            Ok(response) => response.map_err(|error| call.error(&error)),
            Err(_) => Err(call.no_response(&format!("after {:?}", self.timeout))),
        }
    }

    pub async fn get<K: Kind>(&self, namespace: &str, name: &str) -> Result<K> {
        check_name("the namespace", namespace)?;
        check_name(&K::kind(&()), name)?;
        let scope = Scope::Namespace(namespace);
        self.call(&ApiCall::new::<K>("get", scope).named(name), self.api(scope).get(name))
            .await
    }

    /// Returns the API server's time, rounded down to a second. The local clock may be minutes away from it.
    pub async fn server_time(&self) -> Result<Timestamp> {
        let call = ApiCall {
            verb: "get",
            resource: "the time".to_owned(),
            scope: "of the API server".to_owned(),
            name: None,
            is_write: false,
        };
        // Every response has the header, so this needs no permission.
        let request = axum::http::Request::get("/version").body(Body::empty()).map_err(Error::other)?;
        let response = self.call(&call, self.client.send(request)).await?;
        let date = response.headers().get("date");
        let date = date.and_then(|date| DateTimeParser::new().parse_timestamp(date.as_bytes()).ok());
        date.map_or_else(|| Timestamp::from_second(Timestamp::now().as_second()).map_err(Error::other), Ok)
    }

    /// Lists all pages.
    pub async fn list<K: Kind>(&self, scope: Scope<'_>, params: ListParams) -> Result<Vec<K>> {
        if let Scope::Namespace(namespace) = scope {
            check_name("the namespace", namespace)?;
        }
        let api = self.api::<K>(scope);
        let call = ApiCall::new::<K>("list", scope);
        let mut params = params.limit(PAGE_SIZE);
        let mut objects = Vec::new();
        loop {
            let page = self.call(&call, api.list(&params)).await?;
            objects.extend(page.items);
            params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if params.continue_token.is_none() {
                return Ok(objects);
            }
        }
    }

    /// Returns the named object of the namespace, or the only one. `argument` tells the user how to name one.
    pub async fn named_or_only<K: Kind>(&self, name: Option<&str>, argument: &str) -> Result<K> {
        let namespace = &self.namespace;
        let kind = K::kind(&());
        if let Some(name) = name {
            // `kubectl get -o name` prints `kind.group/name`.
            let (prefix, rest) = name.trim().split_once('/').unwrap_or(("", name.trim()));
            let is_kind = prefix.is_empty() || prefix.to_lowercase().starts_with(&kind.to_lowercase());
            return self.get_or_suggest(namespace, if is_kind { rest } else { name }).await;
        }
        let listed = self.list::<K>(Scope::Namespace(namespace), ListParams::default()).await;
        let mut objects = listed.map_err(|error| match error.kind {
            ErrorKind::Denied => error.context(format!("cannot find the {kind} without {argument}")),
            _ => error,
        })?;
        if objects.len() > 1 {
            let names: Vec<_> = objects.iter().map(ResourceExt::name_any).collect();
            let count = names.len();
            let names = output::names(&names);
            let message = format!("namespace {namespace:?} has {count} {kind}s ({names}); choose one with {argument}");
            return Err(Error::usage(message));
        }
        let context = self
            .context
            .as_ref()
            .map(|name| format!(" in context {name:?}"))
            .unwrap_or_default();
        let missing = || Error::not_found(format!("namespace {namespace:?} has no {kind}{context}; choose another with -n"));
        objects.pop().ok_or_else(missing)
    }
}

/// Rejects text that would change the path of a request.
fn check_name(what: &str, name: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte);
    if name.starts_with(|first: char| first.is_ascii_alphanumeric()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    let message = format!("{what} {name:?} is not a Kubernetes name: use lowercase letters, digits, `-` and `.`");
    Err(Error::usage(message))
}
