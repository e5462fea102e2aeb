//! Changes that one member no longer has come from another that does.

use std::sync::Arc;

use kvfleet_api::{Code, token::Claims};

use super::fleet::{CLUSTER, Fleet, soon};
use crate::{
    app::{App, Principal, Since},
    changefeed::{self, Bounds, Limits},
    raft::{Begin, Group, Lacking},
    state::{Change, ChangeKind, Changes, Keeper, TenantId},
};

const TENANT: TenantId = TenantId(1);
const ALL: Limits = Limits {
    changes: 1_000,
    bytes: 1 << 20,
};

/// What a member has on its disk: changes from the first revision on, or from this one.
fn keep(group: &Group, home: &std::path::Path, begin: u64, end: u64) -> (changefeed::Writer, changefeed::Feeds) {
    let bounds = Bounds {
        bytes: 1 << 20,
        retention: None,
    };
    let owed = Box::new(group.parts.core.views.clone());
    let (mut writer, feeds) = changefeed::open(home.join("history"), bounds, owed, begin, begin * 1_000);
    for revision in begin + 1..=end {
        let change = Change {
            tenant: TENANT,
            key: Arc::from(format!("k{revision}")),
            revision,
            time_ms: revision * 1_000,
            kind: ChangeKind::Delete,
            header: bytes::Bytes::new(),
            value: None,
            replaces_expired: false,
        };
        writer.prepare(Changes {
            before: revision - 1,
            after: revision,
            time_ms: revision * 1_000,
            list: vec![change],
            deleted: Vec::new(),
        });
        writer.reached(revision);
    }
    (writer, feeds)
}

fn revisions(changes: &[Change]) -> Vec<u64> {
    changes.iter().map(|change| change.revision).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_replaced_member_lacks_comes_from_one_that_has_it() {
    let fleet = Fleet::formed(3).await;
    let wanted = |begin| Lacking {
        tenant: TENANT,
        prefix: "".into(),
        begin,
        limits: ALL,
    };
    let asker = fleet.group(0);
    assert_eq!(
        asker.changes_elsewhere(&wanted(Begin::After(0)), soon()).await,
        None,
        "no member has any"
    );
    // The second begins later, as the first does; the third has all.
    let (_second, feeds) = keep(fleet.group(1), &fleet.home(1), 6, 9);
    fleet.group(1).tell_others_of(feeds);
    assert_eq!(asker.changes_elsewhere(&wanted(Begin::After(3)), soon()).await, None);
    let (_third, feeds) = keep(fleet.group(2), &fleet.home(2), 0, 9);
    fleet.group(2).tell_others_of(feeds);
    let found = asker.changes_elsewhere(&wanted(Begin::After(3)), soon()).await.unwrap();
    assert_eq!((revisions(&found.list), found.after), ((4..=9).collect(), 9));
    let found = asker.changes_elsewhere(&wanted(Begin::Moment(5_000)), soon()).await.unwrap();
    assert_eq!((found.list.len(), found.after), (0, 4));
    assert_eq!(
        asker.changes_elsewhere(&wanted(Begin::After(9)), soon()).await,
        None,
        "no member is ahead of 9"
    );
}

/// A feed is answered by the member that was asked, whichever has the changes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_feed_of_a_replaced_member_misses_nothing() {
    let fleet = Fleet::formed(3).await;
    let views = fleet.group(0).parts.core.views.clone();
    let tenant = views.latest().tenant_status("t").unwrap();
    let principal = Principal::Bearer(Arc::new(Claims {
        iss: CLUSTER.to_string(),
        sub: tenant.name.clone(),
        tid: tenant.id,
        scope: "read write".into(),
        r#gen: tenant.config.credential_generation,
        iat: tenant.credential_issued_at,
        exp: None,
        shard: 0,
    }));
    // Its own history begins at 6, as after a copy of the state.
    let (_own, feeds) = keep(fleet.group(0), &fleet.home(0), 6, 9);
    let app = App::new(fleet.group(0).clone(), views, feeds);
    let follow = async |since| {
        let mut feed = app.follow(&principal, "t", "", since, soon()).await?;
        let mut found = Vec::new();
        while feed.through() < 9 {
            let two = Limits { changes: 2, ..ALL };
            found.extend(revisions(&feed.next(two, soon(), Change::bytes).await?.changes));
        }
        Ok::<_, crate::protocol::problem::Failure>(found)
    };
    for since in [Since::Revision(0), Since::Time(2_000)] {
        let refused = follow(since).await.unwrap_err();
        assert_eq!((refused.0.code, refused.0.oldest_revision), (Code::RevisionCompacted, Some(6)));
    }
    let (_other, feeds) = keep(fleet.group(2), &fleet.home(2), 0, 12);
    fleet.group(2).tell_others_of(feeds);
    assert_eq!(follow(Since::Revision(0)).await.unwrap(), (1..=9).collect::<Vec<_>>());
    assert_eq!(follow(Since::Time(3_000)).await.unwrap(), (3..=9).collect::<Vec<_>>());
}
