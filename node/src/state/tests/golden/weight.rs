//! Golden tests for the messages that hold a weight. The other golden files show that the default weight adds no bytes.

use super::*;
use crate::state::transfers::{NewTenant, Target, samples};

#[test]
fn weight_encoding_is_stable() {
    let put = Command::put_tenant("acme".to_owned(), full_config(), &Default::default(), Weight::MAX);
    let missing = Target::Missing(Box::new(NewTenant {
        config: full_config(),
        access: Default::default(),
        users: Vec::new(),
        weight: Weight::MAX,
    }));
    let commit = samples::commit(samples::name("t", "acme"), TenantId(1), 9, missing);
    let mut shard = TestShard::new();
    shard.run_all((2..=Level::WEIGHT.0).map(|level| Command::RaiseLevel { level: Level(level) }));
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
