//! Completes the names of clusters, standbys, tenants, shards, pods and keys by asking the servers.

use std::{
    ffi::{OsStr, OsString},
    time::Duration,
};

use clap::{Args, FromArgMatches};
use clap_complete::{ArgValueCompleter, CompletionCandidate};
use kube::{ResourceExt, api::ListParams};
use kvfleet_client::data::ScanOptions;
use kvfleet_crds::{KvCluster, KvRestore, Tenant};

use crate::{
    connect::{ConnectOptions, Kind, Scope},
    context::Context,
    error::Result,
    fleet::related::TenantSummary,
    output::{Format, Output},
};

const TIMEOUT: Duration = Duration::from_secs(1);
const MAX_KEYS: u32 = 200;

#[derive(Clone, Copy)]
enum Source {
    Clusters,
    Standbys,
    Tenants,
    /// The names in URLs.
    TenantNames,
    Shards,
    Pods,
    Keys,
}

/// Adds a completer to each argument that names something on a server. `words` is the incomplete command line.
pub(super) fn attach(command: clap::Command, words: &[OsString]) -> clap::Command {
    let command = command.mut_args(|argument| {
        let source = match argument.get_id().as_str() {
            "cluster" => Source::Clusters,
            "standby" => Source::Standbys,
            "tenant" => Source::Tenants,
            "tenant_name" => Source::TenantNames,
            "shard" => Source::Shards,
            "to" => Source::Pods,
            "key" | "prefix" => Source::Keys,
            _ => return argument,
        };
        let words = words.to_vec();
        argument.add(ArgValueCompleter::new(move |typed: &OsStr| {
            let values = complete(source, &words, &typed.to_string_lossy()).unwrap_or_default();
            values.into_iter().map(CompletionCandidate::new).collect()
        }))
    });
    command.mut_subcommands(|subcommand| attach(subcommand, words))
}

/// Returns `None` on any error, because a message would garble the command line.
fn complete(source: Source, words: &[OsString], typed: &str) -> Option<Vec<String>> {
    let context = Context::new(connect_options(words)?, Output::new(Format::Text));
    let text = typed.to_owned();
    let (sender, receiver) = std::sync::mpsc::channel();
    // In a thread, because a credential plugin of the kubeconfig blocks.
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        sender.send(runtime.block_on(Box::pin(fetch(source, &context, &text))).ok()?).ok()
    });
    let mut values = receiver.recv_timeout(TIMEOUT).ok()?;
    values.retain(|value| value.starts_with(typed) && is_plain_word(value));
    values.sort();
    Some(values)
}

/// Bash inserts a candidate without quoting it, so a key such as `$(…)` would become a command.
fn is_plain_word(value: &str) -> bool {
    !value.starts_with(['-', '='])
        && value
            .chars()
            .all(|character| character.is_alphanumeric() || "-_./:@+,=".contains(character))
}

/// Parses only the connection flags, because the rest of the line is incomplete.
fn connect_options(words: &[OsString]) -> Option<ConnectOptions> {
    let command = ConnectOptions::augment_args(clap::Command::new("kubectl-kv").no_binary_name(true).args_override_self(true));
    let names = |flag: &clap::Arg| {
        [
            flag.get_long().map(|long| format!("--{long}")),
            flag.get_short().map(|short| format!("-{short}")),
        ]
    };
    let flags: Vec<_> = command.get_arguments().flat_map(names).flatten().collect();
    // Bash makes a word of `=`.
    let mut words = words.iter().filter_map(|word| word.to_str()).filter(|word| *word != "=");
    let mut kept = Vec::new();
    while let Some(word) = words.next() {
        let has_value = |flag: &String| word.strip_prefix(flag).is_some_and(|rest| rest.starts_with('=') || flag.len() == 2);
        if ["--insecure-skip-tls-verify", "--disable-compression"].contains(&word) {
            // These take a value only after `=`.
            let value = words.clone().next().filter(|next| kvfleet_units::boolean::parse(next).is_ok());
            kept.push(format!("{word}={}", value.unwrap_or("true")));
        } else if flags.iter().any(|flag| flag == word) {
            kept.extend(words.next().map(|value| format!("{word}={value}")));
        } else if flags.iter().any(has_value) {
            kept.push(word.to_owned());
        }
    }
    // The shell has not expanded the words.
    let home = std::env::home_dir().unwrap_or_default();
    let kept = kept.iter().map(|word| word.replacen("=~/", &format!("={}/", home.display()), 1));
    ConnectOptions::from_arg_matches(&command.try_get_matches_from(kept).ok()?).ok()
}

async fn fetch(source: Source, context: &Context, typed: &str) -> Result<Vec<String>> {
    Ok(match source {
        Source::Clusters => list::<KvCluster>(context).await?.iter().map(ResourceExt::name_any).collect(),
        Source::Standbys => {
            let restores = list::<KvRestore>(context).await?;
            restores
                .iter()
                .filter(|restore| restore.spec.standby.is_some())
                .map(ResourceExt::name_any)
                .collect()
        }
        Source::Tenants => list::<Tenant>(context).await?.iter().map(ResourceExt::name_any).collect(),
        Source::TenantNames => {
            let tenants = list::<Tenant>(context).await?;
            tenants.iter().map(|tenant| TenantSummary::of(tenant).name).collect()
        }
        Source::Shards => {
            let most = list::<KvCluster>(context).await?.iter().map(|cluster| cluster.spec.shards).max();
            (0..most.unwrap_or(0)).map(|shard| shard.to_string()).collect()
        }
        Source::Pods => {
            let statuses = list::<KvCluster>(context).await?.into_iter().filter_map(|cluster| cluster.status);
            let members = statuses.flat_map(|status| status.shards).flat_map(|shard| shard.members);
            members.map(|member| member.pod).collect()
        }
        Source::Keys => {
            let options = ScanOptions {
                prefix: Some(typed.to_owned()).filter(|prefix| !prefix.is_empty()),
                delimiter: Some("/".to_owned()),
                limit: Some(MAX_KEYS),
                keys_only: true,
                ..ScanOptions::default()
            };
            let connection = Box::pin(context.tenant()).await?;
            let page = connection.client().await?.scan(&options).await?;
            page.items.into_iter().map(|record| record.key).chain(page.prefixes).collect()
        }
    })
}

async fn list<K: Kind>(context: &Context) -> Result<Vec<K>> {
    let kubernetes = context.kubernetes().await?;
    kubernetes
        .list(Scope::Namespace(&kubernetes.namespace), ListParams::default())
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_shell_syntax_are_not_offered() {
        assert!(is_plain_word("users/é-1:a@b.c"));
        for key in ["$(id)", "`id`", "a;b", "a b", "a\nb", "a>b", "*", "~", "!!", "--all"] {
            assert!(!is_plain_word(key), "{key}");
        }
    }

    #[test]
    fn connection_flags_are_found_in_an_incomplete_line() {
        let line = "kvctl -nshop get --context = prod --ttl 5 --grant=web -t acme --token-file";
        let options = connect_options(&line.split(' ').map(OsString::from).collect::<Vec<_>>()).unwrap();
        let found = [options.namespace, options.context, options.grant, options.tenant].map(Option::unwrap);
        assert_eq!(found, ["shop", "prod", "web", "acme"]);
    }
}
