//! Tests of a tenant's options in the replicated state.

use kvfleet_api::tenant::TenantRequest;

use super::*;

fn put_value_size(max_value_size: u64, raised_value_size: bool) -> Command {
    let limits = TenantLimits {
        max_value_size,
        ..TenantLimits::default()
    };
    let mut request = TenantRequest::from(config("uid-1", limits));
    request.options.raised_value_size = raised_value_size;
    Command::put_tenant("acme".to_owned(), request)
}

fn base_value_size(shard: &TestShard) -> u64 {
    let view = shard.view();
    let tenant = view.tenant("acme").unwrap();
    tenant.options.base_value_size(&tenant.config.limits)
}

#[test]
fn only_a_raised_value_size_counts_as_1_mib() {
    let mut shard = TestShard::new();
    shard.run_all((2..=Level::FLOOR.0).map(|level| Command::RaiseLevel { level: Level(level) }));
    for (mebibytes, is_raised, base_mebibytes, revision) in [(8, false, 8, 1), (8, true, 1, 2), (8, true, 1, 2), (4, true, 1, 3)] {
        let report = shard.run(put_value_size(mebibytes << 20, is_raised)).tenant_report().unwrap();
        assert_eq!((report.options.raised_value_size, report.revision), (is_raised, revision));
        assert_eq!(shard.view().tenant_report("acme"), Some(report));
        assert_eq!(base_value_size(&shard), base_mebibytes << 20);
    }
    assert_eq!(base_value_size(&shard.reopen()), 1 << 20);
}
