//! Output-only JSON form of an account command for `dump-log`. It has no field for a password hash, a token hash or a salt.

use kvfleet_api::access::Permissions;
use kvfleet_node_state::state::accounts::{AccountChange, AccountCommand, format_id};
use serde::Serialize;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReadableAccount {
    tenant: u32,
    actor: String,
    trace_id: String,
    change: ReadableChange,
}

#[derive(Serialize)]
#[serde(tag = "op", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum ReadableChange {
    CreateToken {
        id: String,
        name: String,
        permissions: Permissions,
        expires_at_ms: u64,
    },
    DeleteToken {
        id: String,
    },
    DeleteAllTokens,
    CreateUser {
        id: String,
        name: String,
        permissions: Permissions,
    },
    UpdateUser {
        name: String,
        sets_password: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        permissions: Option<Permissions>,
    },
    DeleteUser {
        name: String,
    },
    Login {
        user: String,
        session: String,
        expires_at_ms: u64,
    },
    Refresh {
        user: String,
        session: String,
    },
    Logout {
        user: String,
        session: String,
    },
}

impl From<AccountCommand> for ReadableAccount {
    fn from(command: AccountCommand) -> Self {
        ReadableAccount {
            tenant: command.tenant.0,
            actor: command.actor.subject,
            trace_id: command.actor.trace_id,
            change: command.change.into(),
        }
    }
}

impl From<AccountChange> for ReadableChange {
    fn from(change: AccountChange) -> Self {
        match change {
            AccountChange::CreateToken(token) => ReadableChange::CreateToken {
                id: format_id(token.id),
                name: token.name,
                permissions: (&token.permissions).into(),
                expires_at_ms: token.expires_at_ms,
            },
            AccountChange::DeleteToken { id } => ReadableChange::DeleteToken { id: format_id(id) },
            AccountChange::DeleteAllTokens => ReadableChange::DeleteAllTokens,

            AccountChange::CreateUser(user) => ReadableChange::CreateUser {
                id: format_id(user.id),
                name: user.name,
                permissions: (&user.permissions).into(),
            },
            AccountChange::UpdateUser {
                name,
                password,
                permissions,
                ..
            } => ReadableChange::UpdateUser {
                name,
                sets_password: password.is_some(),
                permissions: permissions.as_ref().map(Into::into),
            },
            AccountChange::DeleteUser { name } => ReadableChange::DeleteUser { name },

            AccountChange::Login {
                user,
                session,
                expires_at_ms,
                ..
            } => ReadableChange::Login {
                user,
                session: format_id(session),
                expires_at_ms,
            },
            AccountChange::Refresh { user, session, .. } => ReadableChange::Refresh {
                user,
                session: format_id(session),
            },
            AccountChange::Logout { user, session } => ReadableChange::Logout {
                user,
                session: format_id(session),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::dump_log::command::ReadableCommand;
    use kvfleet_node_state::state::{
        TenantId,
        accounts::{Proof, samples},
    };

    #[test]
    fn commands_are_shown_without_hashes_and_salts() {
        let id = |number: u8| format!("00000000-0000-0000-0000-00000000000{number}");
        let reader = |prefix| json!({"rules": [{"scopes": ["read"], "prefix": prefix}]});
        let expected = [
            json!({"op": "createToken", "id": id(1), "name": "ci", "permissions": reader("t/"), "expiresAtMs": 1}),
            json!({"op": "deleteToken", "id": id(1)}),
            json!({"op": "deleteAllTokens"}),
            json!({"op": "createUser", "id": id(2), "name": "ada", "permissions": reader("u/")}),
            json!({"op": "updateUser", "name": "ada", "setsPassword": true, "permissions": reader("")}),
            json!({"op": "deleteUser", "name": "ada"}),
            json!({"op": "login", "user": "ada", "session": id(3), "expiresAtMs": 1}),
            json!({"op": "refresh", "user": "ada", "session": id(3)}),
            json!({"op": "logout", "user": "ada", "session": id(3)}),
        ];
        for ((_, change), expected) in samples::every_change(0).into_iter().zip(expected) {
            let shown = ReadableCommand::new(samples::command(TenantId(1), Proof::None, change), true);
            assert_eq!(
                serde_json::to_value(shown).unwrap(),
                json!({"op": "account", "tenant": 1, "actor": "grant:ops", "traceId": "trace", "change": expected})
            );
        }
    }
}
