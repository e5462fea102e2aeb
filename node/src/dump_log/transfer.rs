//! Output-only JSON form of a transfer command for `dump-log`. It has no field for a password hash or a value.

use kvfleet_api::{
    access::TenantAccess,
    backup::TransferSummary,
    moves::MoveStep,
    tenant::{TenantConfig, Weight},
};
use kvfleet_node_state::state::transfers::{LoadedRow, Target, TransferCommand};
use serde::Serialize;

#[derive(Serialize)]
#[serde(tag = "op", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum ReadableTransfer {
    Stage {
        id: String,
        tenant: String,
        bytes: u64,
    },
    Load {
        storage_id: u32,
        records: Vec<String>,
        tombstones: Vec<String>,
    },
    Commit {
        id: String,
        tenant: String,
        storage_id: u32,
        newest_revision: u64,
        target: ReadableTarget,
        summary: TransferSummary,
    },
    Drop {
        id: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        tenant: Option<String>,
    },
    DropIdle,
    Move {
        id: String,
        tenant: String,
        step: MoveStep,
    },
    Replace {
        tenant: String,
        storage_id: u32,
        round: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        number: Option<u64>,
        keys: Vec<String>,
    },
    LoadRows {
        storage_id: u32,
        round: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        number: Option<u64>,
        requests: usize,
        accounts: usize,
        sealed: Option<u64>,
    },
    Seal {
        id: String,
        /// Each tenant with its storage id and round.
        stages: Vec<(String, u32, u64)>,
    },
    CommitSealed {
        id: String,
        tenant: String,
        storage_id: u32,
        round: u64,
        warning: String,
    },
    ApplyQueued {
        stages: Vec<u32>,
    },
    Note {
        id: String,
        name: String,
        text: String,
    },
    DropSealed {
        tenant: String,
        storage_id: u32,
    },
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum ReadableTarget {
    Existing {
        uid: String,
        replace: bool,
    },
    Missing {
        config: Box<TenantConfig>,
        access: TenantAccess,
        #[serde(skip_serializing_if = "Weight::is_default")]
        weight: Weight,
        users: Vec<String>,
    },
}

impl From<TransferCommand> for ReadableTransfer {
    fn from(command: TransferCommand) -> Self {
        match command {
            TransferCommand::Stage { name, bytes } => ReadableTransfer::Stage {
                id: name.id,
                tenant: name.tenant,
                bytes,
            },
            TransferCommand::Load { storage_id, entries } => {
                let mut records = Vec::new();
                let mut tombstones = Vec::new();
                for entry in entries {
                    match entry.row {
                        LoadedRow::Record { .. } | LoadedRow::List { .. } => records.push(entry.key),
                        LoadedRow::Tombstone { .. } | LoadedRow::Absent => tombstones.push(entry.key),
                    }
                }
                ReadableTransfer::Load {
                    storage_id: storage_id.0,
                    records,
                    tombstones,
                }
            }
            TransferCommand::Commit(commit) => ReadableTransfer::Commit {
                id: commit.name.id,
                tenant: commit.name.tenant,
                storage_id: commit.storage_id.0,
                newest_revision: commit.newest_revision,
                target: commit.target.into(),
                summary: commit.summary,
            },
            TransferCommand::Drop { id, tenant } => ReadableTransfer::Drop { id, tenant },
            TransferCommand::DropIdle => ReadableTransfer::DropIdle,

            TransferCommand::Move { name, step } => ReadableTransfer::Move {
                id: name.id,
                tenant: name.tenant,
                step,
            },
            TransferCommand::Replace {
                storage_id,
                round,
                entries,
                tenant,
                number,
            } => ReadableTransfer::Replace {
                tenant,
                storage_id: storage_id.0,
                round,
                number,
                keys: entries.into_iter().map(|entry| entry.key).collect(),
            },
            TransferCommand::LoadRows {
                storage_id,
                round,
                rows,
                number,
            } => ReadableTransfer::LoadRows {
                storage_id: storage_id.0,
                round,
                number,
                requests: rows.requests.len(),
                accounts: rows.accounts.len(),
                sealed: rows.seal.map(|seal| seal.freeze),
            },

            TransferCommand::Seal { id, seals } => {
                let stages = seals
                    .into_iter()
                    .map(|stage| (stage.tenant, stage.storage_id.0, stage.seal.round))
                    .collect();
                ReadableTransfer::Seal { id, stages }
            }
            TransferCommand::CommitSealed {
                name,
                storage_id,
                round,
                warning,
            } => ReadableTransfer::CommitSealed {
                id: name.id,
                tenant: name.tenant,
                storage_id: storage_id.0,
                round,
                warning,
            },
            TransferCommand::ApplyQueued { stages, .. } => ReadableTransfer::ApplyQueued {
                stages: stages.iter().map(|stage| stage.0).collect(),
            },
            TransferCommand::Note(note) => ReadableTransfer::Note {
                id: note.id,
                name: note.name,
                text: note.text,
            },
            TransferCommand::DropSealed { tenant, storage_id } => ReadableTransfer::DropSealed {
                tenant,
                storage_id: storage_id.0,
            },
        }
    }
}

impl From<Target> for ReadableTarget {
    fn from(target: Target) -> Self {
        match target {
            Target::Existing { uid, replace } => ReadableTarget::Existing { uid, replace },
            Target::Missing(tenant) => ReadableTarget::Missing {
                access: super::access::redacted(&tenant.access),
                weight: tenant.weight,
                config: Box::new(tenant.config),
                users: tenant.users.into_iter().map(|user| user.name).collect(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::dump_log::command::ReadableCommand;
    use kvfleet_node_state::state::{
        TenantId,
        accounts::{AccountChange, samples::create_user},
        transfers::{NewTenant, samples::*},
    };

    #[test]
    fn commands_are_shown_without_values_and_hashes() {
        let shown = |command| serde_json::to_value(ReadableCommand::new(command, true)).unwrap()["step"].clone();
        assert_eq!(
            shown(load(TenantId(2), [record("a", "v", 1), tombstone("b", 1, 1)])),
            json!({"op": "load", "storageId": 2, "records": ["a"], "tombstones": ["b"]})
        );
        let AccountChange::CreateUser(user) = create_user("ada", 1) else {
            panic!()
        };
        let config = TenantConfig {
            uid: "u".to_owned(),
            owner: "n/t".to_owned(),
            generation: 1,
            cluster_generation: 1,
            credential_generation: 1,
            previous_credential_issued_at: None,
            limits: Default::default(),
        };
        let access = Default::default();
        let users = vec![user];
        let weight = Weight::MAX;
        let mut request = kvfleet_api::tenant::TenantRequest::from(config.clone());
        request.weight = weight;
        request.options.raised_value_size = true;
        let put = kvfleet_node_state::state::Command::put_tenant("acme".to_owned(), request);
        let put = serde_json::to_value(ReadableCommand::new(put, true)).unwrap();
        assert_eq!(put["weight"], 100);
        assert_eq!(put["options"], json!({"raisedValueSize": true}));
        let target = Target::Missing(Box::new(NewTenant {
            config,
            access,
            users,
            weight,
        }));
        let step = shown(commit(name("t", "acme"), TenantId(2), 9, target));
        assert_eq!(step["target"]["missing"]["users"], json!(["ada"]));
        assert_eq!(step["target"]["missing"]["weight"], 100);
    }
}
