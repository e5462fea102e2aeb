//! Golden tests for a tenant's limits, weight, options and notifications, and for a grant that requires several claims. The other golden
//! files show that the defaults add no bytes.

use kvfleet_api::access::{Grant, Holder, Permissions, RequiredClaim, TenantAccess};
use kvfleet_api::tenant::{TenantRequest, policy::LIMITS};

use super::*;
use crate::state::transfers::{NewTenant, Target, samples};

#[test]
fn encoding_of_each_limit_is_stable() {
    let numbers = LIMITS.iter().filter_map(|limit| limit.stored);
    assert!(
        numbers.is_sorted_by(|a, b| a < b),
        "give a new row the next number, at the end of the table"
    );

    let encoded = LIMITS.iter().map(|limit| {
        let mut limits = TenantLimits::default();
        (limit.set)(&mut limits, limit.range.end() - 1);
        let bytes = crate::state::codec::fields::encode(&limits);
        assert_eq!(
            crate::state::codec::fields::decode::<TenantLimits>("limits", &bytes).unwrap(),
            limits
        );
        (limit.path, bytes)
    });
    assert_golden("limits.txt", encoded);
}

#[test]
fn every_command_that_carries_a_limit_needs_its_level() {
    for limit in LIMITS {
        assert!(Level(limit.level) <= Level::NEWEST, "raise Level::NEWEST for {}", limit.path);
        let mut config = config("uid", TenantLimits::default());
        (limit.set)(&mut config.limits, *limit.range.end());
        let tenant = NewTenant {
            config: config.clone(),
            access: Default::default(),
            users: Vec::new(),
            weight: Weight::DEFAULT,
        };
        let seal = samples::seal_stage(samples::stage_seal(TenantId(1), None, 1, Some(tenant.clone())));
        let commit = samples::commit(samples::name("t", "acme"), TenantId(1), 9, Target::Missing(Box::new(tenant)));
        for command in [Command::put_tenant("acme".to_owned(), config.clone().into()), seal, commit] {
            assert_eq!(command.level(), Level(limit.level).max(Level::FLOOR), "{}", limit.path);
            if let Command::Transfer(transfer) = &command {
                assert_eq!(transfer.new_tenants(), [&config]);
            }
        }
    }
}

#[test]
fn weight_encoding_is_stable() {
    let request = TenantRequest {
        weight: Weight::MAX,
        ..full_config().into()
    };
    let put = Command::put_tenant("acme".to_owned(), request);
    let missing = Target::Missing(Box::new(NewTenant {
        config: full_config(),
        access: Default::default(),
        users: Vec::new(),
        weight: Weight::MAX,
    }));
    let commit = samples::commit(samples::name("t", "acme"), TenantId(1), 9, missing);
    let mut shard = TestShard::new();
    shard.run_all((2..=Level::FLOOR.0).map(|level| Command::RaiseLevel { level: Level(level) }));
    let response = shard.run(put.clone());
    assert_eq!(Response::decode(&response.encode()).unwrap(), response);
    let [put, commit] = [put, commit].map(|command| {
        let proposal = Proposal { time_ms: TIME, command };
        assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
        proposal.encode()
    });
    let row = shard.view().tenant("acme").unwrap().encode();
    let encoded = [
        ("put tenant", put),
        ("commit missing", commit),
        ("response", response.encode()),
        ("tenant", row),
    ];
    assert_golden("weight.txt", encoded.into_iter());
}

#[test]
fn options_encoding_is_stable() {
    let mut request = TenantRequest {
        weight: Weight::MAX,
        ..full_config().into()
    };
    request.options.raised_value_size = true;
    let command = Command::put_tenant("acme".to_owned(), request);
    let mut shard = TestShard::new();
    shard.run_all((2..=Level::FLOOR.0).map(|level| Command::RaiseLevel { level: Level(level) }));
    let response = shard.run(command.clone());
    let proposal = Proposal { time_ms: TIME, command };
    assert_eq!(Response::decode(&response.encode()).unwrap(), response);
    assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);

    let row = shard.view().tenant("acme").unwrap().encode();
    let encoded = [("put tenant", proposal.encode()), ("response", response.encode()), ("tenant", row)];
    assert_golden("options.txt", encoded.into_iter());
}

#[test]
fn claims_encoding_is_stable() {
    let holder = Holder::oidc(
        "corp".into(),
        RequiredClaim::new("sub", "ada"),
        [RequiredClaim::new("hd", "example.com")],
    );
    let mut access = TenantAccess::default();
    access.grants.push(Grant::new("ada", holder, Permissions::admin()));
    let command = Command::put_tenant(
        "acme".to_owned(),
        TenantRequest {
            access,
            ..full_config().into()
        },
    );
    let proposal = Proposal { time_ms: TIME, command };
    assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
    assert_golden("claims.txt", [("put tenant", proposal.encode())].into_iter());
}

#[test]
fn notification_setting_is_stable() {
    let mut shard = TestShard::with_tenant(TenantLimits {
        access: Access::ReadWrite,
        ..full_config().limits
    });
    let commands = ["none", "g", "$", "l", "s", "h", "z", "x", "e", "t", "d", "n", "K", "E", "m"].map(|letter| {
        let command = Command::Write(notifications::set_flags(letter.trim_start_matches("none")));
        shard.run(command.clone());
        let proposal = Proposal { time_ms: TIME, command };
        assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
        (letter, proposal.encode())
    });
    let row = shard.view().tenant("acme").unwrap().encode();
    assert_golden("notifications.txt", commands.into_iter().chain([("tenant", row)]));
}
