//! Selects the API server, the user and the namespace from the kubeconfig, the flags and the environment, by the rules of client-go.

mod files;
mod flags;
pub mod schema;

use std::{
    env,
    path::{Path, PathBuf},
};

pub use self::flags::KubectlFlags;
use self::schema::{Cluster, Kubeconfig, User};
use crate::{
    error::{Error, Result},
    output,
};

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// kubectl logs each request from this level of `-v`.
const REQUEST_VERBOSITY: u8 = 6;

/// The selected entries, with the flags applied.
pub struct Selection {
    /// The file of `--kubeconfig`.
    file: Option<PathBuf>,
    pub context: Option<String>,
    pub cluster: Cluster,
    user_name: String,
    pub user: User,
    pub namespace: String,
    pub logs_requests: bool,
    /// The flags with which kubectl selects the same user and server.
    pub kubectl_arguments: Vec<String>,
}

impl Selection {
    pub fn load(file: Option<&Path>, context: Option<&str>, flags: &KubectlFlags) -> Result<Self> {
        let file = file.filter(|file| !file.as_os_str().is_empty());
        let config = files::load(file)?;
        let context_name = context.and_then(non_empty).or_else(|| non_empty(&config.current_context));
        let contexts = || config.contexts.iter().map(|named| (named.name.as_str(), &named.context));
        let context = context_name
            .map(|name| find("context", name, contexts()))
            .transpose()?
            .unwrap_or_default();

        // An unknown cluster or user is an error here only if a flag names it.
        let cluster_name = given(&flags.api_cluster).unwrap_or(&context.cluster);
        let clusters = config.clusters.iter().map(|named| (named.name.as_str(), &named.cluster));
        let found = find("cluster", cluster_name, clusters);
        let mut cluster = match (found.clone(), given(&flags.api_cluster)) {
            (Err(error), Some(_)) => return Err(Error::usage(format!("{error}; to name a KvCluster, omit the word --cluster"))),
            (cluster, _) => cluster.unwrap_or_default(),
        };
        let user_name = given(&flags.api_user).unwrap_or(&context.user);
        let mut user = match (find_user(&config, user_name), given(&flags.api_user)) {
            (Err(error), Some(_)) => return Err(error),
            (user, _) => user.unwrap_or_default(),
        };

        // Without a server, a process in a pod uses the pod's ServiceAccount.
        let pod_server = pod_server();
        if cluster.server.is_empty() && given(&flags.api_server).is_none() {
            if let Some(server) = &pod_server {
                cluster = Cluster::default();
                user = User::default();
                cluster.server = server.clone();
                cluster.ca_file = format!("{SERVICE_ACCOUNT}/ca.crt");
                user.token_file = format!("{SERVICE_ACCOUNT}/token");
            } else {
                cluster.server = variable("KUBERNETES_MASTER").ok_or_else(|| match (context_name, found) {
                    (_, Ok(_)) => Error::usage(format!("cluster {cluster_name:?} has no `server`; add it, or pass --server")),
                    (Some(name), Err(error)) => error.context(format_args!("context {name:?}")),
                    (None, _) => no_context(&config),
                })?;
            }
        }

        override_cluster(&mut cluster, flags);
        override_user(&mut user, flags)?;

        let namespace = non_empty(&context.namespace).map(str::to_owned);
        let selectors = [
            ("kubeconfig", file.and_then(Path::to_str)),
            ("context", context_name),
            ("cluster", given(&flags.api_cluster)),
            ("user", given(&flags.api_user)),
            ("server", given(&flags.api_server)),
            ("certificate-authority", given(&flags.certificate_authority)),
        ];
        Ok(Selection {
            kubectl_arguments: selectors
                .into_iter()
                .filter_map(|(flag, value)| Some(format!("--{flag}={}", value?)))
                .collect(),
            file: file.map(Path::to_owned),
            context: context_name.map(str::to_owned),
            cluster,
            user_name: user_name.to_owned(),
            user,
            namespace: namespace
                .or_else(|| pod_server.and_then(|_| pod_namespace()))
                .unwrap_or_else(|| "default".to_owned()),
            logs_requests: flags.api_verbosity >= Some(REQUEST_VERBOSITY),
        })
    }

    /// Reads the user's entry again, without the flags.
    pub fn stored_user(&self) -> Result<User> {
        find_user(&files::load(self.file.as_deref())?, &self.user_name)
    }
}

pub fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

/// An empty variable counts as unset.
pub fn variable(name: &str) -> Option<String> {
    env::var(name).ok().and_then(|text| non_empty(text.trim()).map(str::to_owned))
}

fn given(flag: &Option<String>) -> Option<&str> {
    flag.as_deref().and_then(non_empty)
}

fn find<'a, T: Clone + 'a>(kind: &str, name: &str, entries: impl Iterator<Item = (&'a str, &'a T)> + Clone) -> Result<T> {
    let found = entries.clone().find(|(other, _)| *other == name);
    found.map(|(_, entry)| entry.clone()).ok_or_else(|| {
        let remedy = match entries.clone().next() {
            Some(_) => output::alternatives(name, entries.map(|(name, _)| name.to_owned())),
            None => "check --kubeconfig or KUBECONFIG".to_owned(),
        };
        Error::usage(format!("it has no {kind} {name:?}; {remedy}"))
    })
}

fn find_user(config: &Kubeconfig, name: &str) -> Result<User> {
    find("user", name, config.users.iter().map(|named| (named.name.as_str(), &named.user)))
}

fn no_context(config: &Kubeconfig) -> Error {
    let names = config.contexts.iter().map(|named| named.name.clone());
    Error::usage(match config.contexts.first() {
        Some(_) => format!("it has no current-context, so pass --context; {}", output::alternatives("", names)),
        None => "no file with a context was found; pass --kubeconfig, or --endpoint to work without Kubernetes".to_owned(),
    })
}

/// Returns the URL of the API server, if this is a pod with a ServiceAccount token.
fn pod_server() -> Option<String> {
    let host = variable("KUBERNETES_SERVICE_HOST")?;
    let port = variable("KUBERNETES_SERVICE_PORT")?;
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    let server = format!("https://{host}:{port}");
    let has_token = Path::new(SERVICE_ACCOUNT).join("token").is_file();
    has_token.then(|| server.trim_end_matches(":443").to_owned())
}

fn pod_namespace() -> Option<String> {
    let stored = || std::fs::read_to_string(Path::new(SERVICE_ACCOUNT).join("namespace")).ok();
    variable("POD_NAMESPACE").or_else(|| non_empty(stored()?.trim()).map(str::to_owned))
}

/// Replaces a field with its flag. Returns whether the flag was given.
fn replace(field: &mut String, flag: &Option<String>) -> bool {
    given(flag).map(|value| value.clone_into(field)).is_some()
}

fn override_cluster(cluster: &mut Cluster, flags: &KubectlFlags) {
    if replace(&mut cluster.server, &flags.api_server) {
        cluster.tls_server_name.clear();
    }
    replace(&mut cluster.tls_server_name, &flags.tls_server_name);
    replace(&mut cluster.proxy_url, &flags.proxy_url);
    let is_insecure = flags.insecure_skip_tls_verify == Some(true);
    let ca_file = given(&flags.certificate_authority);
    if is_insecure || ca_file.is_some() {
        cluster.is_insecure = is_insecure;
        cluster.ca_file = ca_file.unwrap_or_default().to_owned();
        cluster.ca_data.clear();
    }
}

fn override_user(user: &mut User, flags: &KubectlFlags) -> Result<()> {
    for (field, flag, alternative) in [
        (&mut user.certificate_file, &flags.client_certificate, &mut user.certificate_data),
        (&mut user.key_file, &flags.client_key, &mut user.key_data),
        (&mut user.token, &flags.api_token, &mut user.token_file),
    ] {
        if replace(field, flag) {
            alternative.clear();
        }
    }
    replace(&mut user.username, &flags.api_username);
    if replace(&mut user.password, &flags.api_password) && user.username.is_empty() {
        return Err(Error::usage(
            "--password is for the API server, and needs --username; for a tenant's user, pass --password-stdin",
        ));
    }
    let has_token = !user.token.is_empty() || !user.token_file.is_empty();
    if has_token && !user.username.is_empty() {
        return Err(Error::usage("the user has both a token and a username; remove one of them"));
    }
    replace(&mut user.as_user, &flags.as_user);
    replace(&mut user.as_uid, &flags.as_uid);
    if !flags.as_group.is_empty() {
        user.as_groups.clone_from(&flags.as_group);
    }
    user.as_extra
        .retain(|key, _| flags.as_user_extra.iter().all(|(given, _)| given != key));
    for (key, value) in &flags.as_user_extra {
        user.as_extra.entry(key.clone()).or_default().push(value.clone());
    }
    if user.as_user.is_empty() && !(user.as_uid.is_empty() && user.as_groups.is_empty() && user.as_extra.is_empty()) {
        return Err(Error::usage(
            "impersonating a group, a UID or an extra field needs a user; pass --as",
        ));
    }
    Ok(())
}
