//! Asserts the reason and message of a refused membership change.

use std::fmt::Debug;

use crate::raft::{MembershipError, MembershipRefusal};

#[track_caller]
pub(crate) fn assert_refused<T: Debug>(result: Result<T, MembershipError>, expected: MembershipRefusal, fragments: &[&str]) {
    let Err(MembershipError::Refused { refusal, detail }) = result else {
        panic!("{result:?}")
    };
    assert_eq!(refusal, expected, "{detail}");
    for fragment in fragments {
        assert!(detail.contains(fragment), "`{fragment}` is not in: {detail}");
    }
}
