//! The subcommands of CLIENT.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvfleet_redis::{number::parse_integer, reply::Reply};

use super::Session;
use crate::{
    app::{Action, Keys, SELF_ALIAS, Verb},
    protocol::problem::Failure,
    redis::{
        clients::ClientInfo,
        login::client_name,
        outcome::{excerpt, unknown_subcommand, wrong_arity},
    },
};

const MAX_LIST_BYTES: usize = 4 << 20;

impl Session<'_> {
    pub(super) async fn client(&mut self, arguments: &[Bytes]) -> Result<Reply, Failure> {
        let Some((name, rest)) = arguments.split_first() else {
            return Ok(wrong_arity("client"));
        };
        self.update_registration();
        Ok(match (excerpt(name).to_ascii_lowercase().as_str(), rest) {
            ("id", []) => Reply::count(self.registration.info().id as usize),
            ("info", []) => Reply::Verbatim(self.registration.info().to_string().into()),
            ("list", filter) => list(self.visible_clients().await?, filter),
            ("getname", []) if self.name.is_empty() => Reply::Nil,
            ("getname", []) => Reply::Bulk(self.name.clone()),
            ("setname", [name]) => client_name(name).map(|name| self.name = name).err().unwrap_or(Reply::OK),
            // No command shows these attributes, so they are not kept.
            ("setinfo", [field, _]) if field.eq_ignore_ascii_case(b"lib-name") || field.eq_ignore_ascii_case(b"lib-ver") => Reply::OK,
            ("setinfo", [field, _]) => Reply::error(format!("ERR Unrecognized option '{}'", excerpt(field))),
            (known @ ("id" | "info" | "getname" | "setname" | "setinfo"), _) => wrong_arity(&format!("client|{known}")),
            _ => unknown_subcommand(name, "ID, INFO, LIST, GETNAME, SETNAME and SETINFO"),
        })
    }

    pub(super) fn update_registration(&mut self) {
        let info = ClientInfo {
            name: self.name.clone(),
            database: self.database,
            protocol: self.wire.output.protocol,
            is_subscribed: self.subscribed() > 0,
            ..*self.registration.info()
        };
        self.registration.update(info);
    }

    /// Libraries put keys into the names of connections, so only a credential that may read all keys sees the others.
    async fn visible_clients(&mut self) -> Result<Vec<ClientInfo>, Failure> {
        let action = Action::new(SELF_ALIAS, Verb::Get, Keys::Prefix(""), 0);
        match self.app.admit_part(&self.principal, action, self.app.deadline(None)?).await {
            Ok(_) => Ok(self.executor.shared.clients.list()),
            Err(Failure(problem)) if problem.status == 403 => Ok(vec![self.registration.info().clone()]),
            Err(failure) => Err(failure),
        }
    }
}

fn list(mut clients: Vec<ClientInfo>, filter: &[Bytes]) -> Reply {
    match filter {
        [] => {}
        [word, kind] if word.eq_ignore_ascii_case(b"type") => match excerpt(kind).to_ascii_lowercase().as_str() {
            "normal" => clients.retain(|client| !client.is_subscribed),
            "pubsub" => clients.retain(|client| client.is_subscribed),
            "master" | "replica" | "slave" => clients.clear(),
            _ => return Reply::error(format!("ERR Unknown client type '{}'", excerpt(kind))),
        },
        [word, ids @ ..] if word.eq_ignore_ascii_case(b"id") && !ids.is_empty() => {
            let Ok(ids) = ids.iter().map(|id| parse_integer(id)).collect::<Result<BTreeSet<_>, _>>() else {
                return Reply::error("ERR Invalid client ID");
            };
            clients.retain(|client| ids.contains(&client.id.cast_signed()));
        }
        _ => return Reply::error("ERR syntax error"),
    }
    let mut text = String::new();
    for client in clients {
        text += &client.to_string();
        if text.len() > MAX_LIST_BYTES {
            return Reply::error(format!(
                "ERR the reply exceeds {MAX_LIST_BYTES} bytes; select connections with TYPE or ID"
            ));
        }
    }
    Reply::Verbatim(text.into())
}
