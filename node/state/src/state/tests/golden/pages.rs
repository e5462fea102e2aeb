//! Golden tests for the commands, refusals and rows of paged collections.

use super::*;
use crate::{
    fixtures::pages::{adopt, new_list},
    state::{
        tests::{
            elements::{pop, push},
            pages::put_paged,
        },
        transfers::samples,
    },
};

#[test]
fn page_commands_are_stable() {
    let paged = Paged {
        id: 2,
        count: 3,
        bytes: 4,
        next_page: 5,
    };
    let put = Operation::PutPaged(Box::new(PutPaged {
        content_type: Some("a/b".to_owned()),
        metadata: vec![("m".to_owned(), "v".to_owned())],
        ttl: Ttl::At(TIME),
        condition: Condition::Revision(6),
        pages: vec![
            PageWrite {
                number: 0,
                value: Some("[0,[]]".into()),
            },
            PageWrite { number: 7, value: None },
        ],
        growth: 8,
        ..adopt("q", paged)
    }));
    let exempt = |exemption| {
        Command::Write(Write {
            exemption,
            ..Write::new(ACME, Vec::new())
        })
    };
    let sets = vec![UnownedPages {
        id: 2,
        pages: vec![0, 300],
        is_last: true,
    }];
    let owner = samples::record_with("q", "", |header| header.value = ValueLocation::Paged(paged));
    let commands = [
        ("put paged", Command::single(ACME, put.clone())),
        ("timed", Command::single(ACME, put.with_timestamp(Some(TIME)))),
        ("shrinks", exempt(Exemption::Shrinks)),
        ("drains", exempt(Exemption::Drains)),
        ("reap pages", Command::ReapPages { tenant: ACME, sets }),
        ("load page", samples::load(ACME, [samples::record(&page_key(2, 0), "[0,[]]", 3)])),
        ("load owner", samples::load(ACME, [owner])),
    ];
    let commands = commands.map(|(name, command)| {
        let proposal = Proposal { time_ms: TIME, command };
        assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
        (name, proposal.encode())
    });
    let refusals = [Refusal::DamagedCollection, Refusal::TooManyPages { limit: 9 }].map(|refusal| ("refused", refused(refusal).encode()));
    assert_golden("page-commands.txt", commands.into_iter().chain(refusals));
}

/// Members of all releases must split, merge and number the pages of a list alike. The digests cover a tree of three levels.
#[test]
fn pushes_and_pops_write_stable_pages() {
    let mut shard = TestShard::with_tenant(TenantLimits {
        access: Access::ReadWrite,
        ..full_config().limits
    });
    shard.run_all([put_paged(new_list("q", &[])), put_paged(new_list("q", &[]))]);
    let values: Vec<_> = (0..240)
        .map(|number| format!("{number}\n").repeat([0, 1, 20, 50, 9, 300][number % 6]))
        .collect();
    let ends = [ListEnd::Head, ListEnd::Tail];
    let pops = [1, 2, 7, 100, 120, 9]
        .into_iter()
        .flat_map(|count| ends.map(|end| pop("q", end, count)));
    let mut samples = Vec::new();
    for command in ends.map(|end| push("q", end, &values)).into_iter().chain(pops) {
        assert!(shard.run(command).single_result().is_some());
        samples.push(("digest", shard.view().digest().encode()));
    }
    let rows = [Keyspace::Records, Keyspace::Elements]
        .into_iter()
        .flat_map(|keyspace| shard.view().rows(keyspace));
    samples.extend(rows.map(Result::unwrap).flat_map(|(key, value)| [("key", key), ("value", value)]));
    assert_golden("page-rows.txt", samples.into_iter());
}
