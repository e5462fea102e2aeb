//! Golden test for a grant that requires several claims.

use kvfleet_api::access::{Grant, Holder, Permissions, RequiredClaim, TenantAccess};

use super::*;

#[test]
fn claims_encoding_is_stable() {
    let holder = Holder::oidc(
        "corp".into(),
        RequiredClaim::new("sub", "ada"),
        [RequiredClaim::new("hd", "example.com")],
    );
    let mut access = TenantAccess::default();
    access.grants.push(Grant::new("ada", holder, Permissions::admin()));
    let command = Command::put_tenant("acme".to_owned(), full_config(), &access, Weight::default());
    assert_eq!(command.level(), Level::CLAIMS);
    let proposal = Proposal { time_ms: TIME, command };
    assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
    assert_golden("claims.txt", [("put tenant", proposal.encode())].into_iter());
}
