//! Random commands of every kind. Some are refused, like those of real clients.

use fastrand::Rng;
use kvfleet_api::tenant::{Eviction, TenantLimits, TenantState};

use super::shard::new_put;
use crate::{
    fixtures::{config, pages},
    state::{
        accounts::{Proof, samples as accounts},
        transfers::samples as transfers,
        *,
    },
};

pub(super) const TENANTS: [&str; 2] = ["acme", "cache"];
const KEYS: [&str; 8] = ["a", "a/1", "a/2", "a/\"\n", "b/1", "b/\u{2028}", "c", "é"];

fn pick<T: Copy, const N: usize>(rng: &mut Rng, choices: [T; N]) -> T {
    choices[rng.usize(..N)]
}

fn key(rng: &mut Rng) -> String {
    pick(rng, KEYS).to_owned()
}

pub(super) fn put_tenant(rng: &mut Rng, name: &str, uid: &str) -> Command {
    let mut limits = TenantLimits {
        max_feeds: rng.u64(1..100),
        ..TenantLimits::default()
    };
    if name == "cache" {
        limits.quota_keys = rng.u64(2..5);
        limits.eviction = Eviction::LeastRecentlyUsed;
    }
    let name = name.to_owned();
    let config = config(uid, limits);
    Command::PutTenant { name, config }
}

/// Returns a command for one of [`TENANTS`]. `view` may be older than the state that it is applied to.
pub(super) fn command(rng: &mut Rng, view: &View, now_ms: u64) -> Command {
    let name = pick(rng, TENANTS);
    let Some(stored) = view.tenant(name).filter(|stored| stored.state == TenantState::Active) else {
        let uid = pick(rng, ["uid-1", "uid-2"]);
        return put_tenant(rng, name, uid);
    };
    let tenant = stored.id;
    let name = name.to_owned();
    let uid = stored.config.uid.clone();
    let limit = WorkLimit::rows(rng.u32(1..4));
    let account = |change| accounts::command(stored.permanent_id(), Proof::None, change);
    match rng.u32(..220) {
        0 => Command::DeleteTenant { name, uid },
        1 => Command::ReleaseTenant { name, uid },
        2..5 => put_tenant(rng, &name, &uid),
        5..9 => account(accounts::create_user(pick(rng, ["ada", "bob"]), rng.u128(..))),
        9..11 => account(accounts::update_user("ada", None, Some(&rng.u8(..).to_string()), None)),
        11..13 => account(accounts::delete_user("ada")),
        13..21 => Command::delete_range(tenant, pick(rng, ["", "a", "a/", "b/"]).to_owned()),
        21..35 => match view.hidden_keys(tenant, None, limit.rows as usize).unwrap() {
            Some(hidden) => Command::reap_range(tenant, hidden, None),
            None => Command::Reap { limit },
        },
        35..45 => Command::Sweep { limit },
        45..49 => Command::SweepTenant {
            tenant,
            keys: vec![key(rng), key(rng)],
            bytes: 1 << 20,
        },
        49..63 => Command::reap_tombstones(tenant, view.old_tombstones(tenant, limit).unwrap()),
        63..66 => Command::shrink(tenant, vec![key(rng), key(rng)]),
        66..100 => {
            let operations = |rng: &mut Rng| (0..rng.usize(1..4)).map(|_| operation(rng, now_ms)).collect();
            let check = Check {
                key: key(rng),
                condition: pick(rng, [Condition::None, Condition::Present, Condition::Absent]),
            };
            Command::Write(Write {
                tenant,
                request: None,
                checks: vec![check],
                operations: operations(rng),
                all_or_nothing: rng.bool(),
                otherwise: rng.bool().then(|| Otherwise {
                    operations: operations(rng),
                }),
                victims: vec![key(rng), key(rng)],
                exemption: Exemption::None,
                notifications: None,
                needs_early_paging: false,
            })
        }
        200..212 => Command::ReapPages {
            tenant,
            sets: view.unowned_pages(tenant, limit).unwrap(),
        },
        212.. => {
            let renamed = KEYS.iter().find_map(|from| pages::rename(view, tenant, from, &key(rng)));
            renamed.map_or(Command::Reap { limit }, Command::Write)
        }
        _ => Command::Write(Write {
            victims: vec![key(rng), key(rng)],
            ..Write::single(tenant, operation(rng, now_ms))
        }),
    }
}

fn operation(rng: &mut Rng, now_ms: u64) -> Operation {
    let key = key(rng);
    let condition = Condition::None;
    let ttl = pick(rng, [Ttl::Default, Ttl::Never, Ttl::For(1_000), Ttl::For(2_500)]);
    let end = pick(rng, [ListEnd::Head, ListEnd::Tail]);
    let number = rng.u16(..);
    // The long values need rows of their own.
    let text = number.to_string().repeat(pick(rng, [1, 1, 1, 1, 1, 400]));
    let operation = match rng.u32(..17) {
        0..4 => {
            let (kind, value) = match rng.u32(..4) {
                0 => (Kind::Json, format!(" {{\"n\":\n{number}}}").into_bytes()),
                1 => (Kind::Bytes, [&[0xff], text.as_bytes()].concat()),
                2 => (Kind::List, format!("[\"{text}\",\"b\"]").into_bytes()),
                _ => (Kind::String, text.into_bytes()),
            };
            let put = new_put(&key, kind, value);
            Operation::Put(Put { ttl, ..put })
        }
        4..8 => Operation::Delete(Delete { key, condition }),
        8..10 => Operation::Update(Update {
            key,
            value: (rng.u32(..3) == 0).then(|| NewValue {
                value: text.into(),
                kinds: vec![Kind::String, Kind::Bytes],
                content_type: None,
            }),
            metadata: vec![("m".to_owned(), number.to_string())],
            ttl,
            condition,
        }),
        10 => Operation::Add(Add {
            key,
            amount: number.into(),
            min: None,
            max: None,
            ttl,
            condition,
        }),
        11..13 => Operation::Push(Push {
            key,
            values: format!("[\"{text}\",\"{text}\",\"{text}\"]").into(),
            end,
            ttl,
            condition,
        }),
        13..16 => {
            let list = pages::new_list(&key, &[text, "\u{2028}".to_owned()]);
            Operation::PutPaged(Box::new(PutPaged { ttl, ..list }))
        }
        _ => Operation::Pop(Pop {
            key,
            count: rng.u32(1..5),
            end,
            ttl,
            condition,
        }),
    };
    if rng.bool() {
        return operation;
    }
    let timestamp_ms = now_ms + rng.u64(..20) - 5;
    Operation::Timed(Box::new(Timed { timestamp_ms, operation }))
}

/// Returns the commands that load and commit a staged transfer to `tenant`.
pub(super) fn restore(id: &str, tenant: &Tenant, storage_id: TenantId, now_ms: u64) -> [Command; 2] {
    let entries = [
        transfers::record("a/1", "restored", 7),
        transfers::tombstone("c", now_ms - 9, now_ms - 9),
    ];
    let target = transfers::existing(&tenant.config.uid, true);
    [
        transfers::load(storage_id, entries),
        transfers::commit(transfers::name(id, &tenant.name), storage_id, 7, target),
    ]
}
