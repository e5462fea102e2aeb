//! Builds repositories of empty objects, and checks the chains that their names give.

use kvfleet_api::backup::Position;

use super::*;
use crate::error::{Reason, Result};
use crate::repository::{
    Repository,
    names::*,
    tests::{CLUSTER, in_memory, tenant, timeline},
};

/// Writes the names of one timeline. Revision n is at n times `step_ms` after the timeline's start.
pub(crate) struct Names {
    pub(crate) repository: Repository,
    pub(crate) timeline: Timeline,
    step_ms: u64,
}

impl Names {
    pub(crate) fn new(repository: &Repository, started_ms: u64, step_ms: u64) -> Self {
        let repository = repository.clone();
        let timeline = timeline(started_ms);
        Names {
            repository,
            timeline,
            step_ms,
        }
    }

    pub(crate) fn moment(&self, revision: u64) -> Moment {
        let time_ms = self.timeline.started_ms + revision * self.step_ms;
        let position = Position { revision, time_ms };
        Moment { position, time_ms }
    }

    fn id(&self, from: u64, to: u64) -> IncrementId {
        IncrementId {
            from: self.moment(from).position,
            to: self.moment(to).position,
            read_at_ms: self.moment(to).time_ms,
            nonce: 0,
        }
    }

    pub(crate) async fn put(&self, object: Object) -> String {
        let name = self.timeline.name(&object);
        self.repository.mark(&name).await.unwrap();
        name
    }

    pub(crate) async fn increment(&self, owner: Option<&TenantKey>, from: u64, to: u64, view: u64) -> String {
        let ending = if view == to {
            Ending::Point
        } else {
            Ending::Cut(self.moment(view).position)
        };
        let number = 0;
        let last = Some(ending);
        let encrypted = false;
        let file = IncrementFile::Part { number, last, encrypted };
        self.put(Object::Increment(owner.cloned(), self.id(from, to), file)).await
    }

    pub(crate) async fn point(&self, from: u64, to: u64) -> String {
        self.increment(None, from, to, to).await
    }

    pub(crate) async fn point_without(&self, from: u64, to: u64, omitted: &TenantKey) {
        self.put(Object::Increment(None, self.id(from, to), IncrementFile::Without(omitted.id)))
            .await;
        self.point(from, to).await;
    }

    pub(crate) async fn full_file(&self, key: &TenantKey, from: u64, file: FullFile) -> String {
        let from = self.moment(from).position;
        let nonce = 0;
        self.put(Object::Full(key.clone(), FullId { from, nonce }, file)).await
    }

    /// Returns the name of the copy's part.
    pub(crate) async fn full(&self, key: &TenantKey, from: u64, to: u64) -> String {
        self.full_file(key, from, FullFile::Manifest(self.moment(to))).await;
        self.full_file(
            key,
            from,
            FullFile::Part {
                number: 0,
                encrypted: false,
            },
        )
        .await
    }

    pub(crate) async fn end(&self, key: &TenantKey, cause: EndCause, revision: u64) {
        let mut moment = self.moment(revision);
        moment.time_ms += 1;
        self.put(Object::End(key.clone(), cause, moment)).await;
    }
}

pub(crate) async fn load(repository: &Repository) -> Catalog {
    Catalog::load(repository, &timelines(repository, CLUSTER).await.unwrap())
        .await
        .unwrap()
}

/// Returns the revision of the full copy, followed by the last revision of each increment.
pub(crate) async fn select(repository: &Repository, name: &str, time_ms: Option<u64>) -> Result<Vec<u64>> {
    let catalog = load(repository).await;
    let chain = catalog.select(name, time_ms)?;
    let increments = chain.increments.iter().map(|increment| increment.id.to.revision);
    Ok([chain.full.from.revision].into_iter().chain(increments).collect())
}

#[tokio::test]
async fn chain_starts_at_the_newest_full_that_ended_before_the_point() {
    let names = Names::new(&in_memory(), 0, 1_000);
    let acme = tenant("acme", 1);
    for from in [0, 10, 20, 30, 40] {
        names.point(from, from + 10).await;
    }
    names.full(&acme, 5, 12).await;
    names.full(&acme, 25, 41).await;
    let at = |time_ms| select(&names.repository, "acme", time_ms);
    assert_eq!(at(None).await.unwrap(), [25, 30, 40, 50]);
    assert_eq!(at(Some(49_999)).await.unwrap(), [5, 10, 20, 30, 40]);
    assert_eq!(at(Some(170_000)).await.unwrap(), [25, 30, 40, 50]);
    for (time_ms, nearest) in [(19_999, "1970-01-01T00:00:20Z"), (170_001, "1970-01-01T00:00:50Z")] {
        let error = at(Some(time_ms)).await.unwrap_err();
        assert!(
            error.reason == Reason::PointNotCovered && error.message.ends_with(nearest),
            "{error}"
        );
    }
    let error = select(&names.repository, "other", None).await.unwrap_err();
    assert!(error.reason == Reason::NoBackup && error.message.ends_with("acme"), "{error}");
}

#[tokio::test]
async fn chain_has_nothing_that_was_read_after_its_point() {
    let names = Names::new(&in_memory(), 0, 1_000);
    let acme = tenant("acme", 1);
    names.full(&acme, 0, 0).await;
    names.increment(None, 0, 18, 30).await;
    names.point(18, 30).await;
    // A second agent.
    for (from, to) in [(0, 5), (5, 15), (15, 20)] {
        names.point(from, to).await;
    }
    assert_eq!(select(&names.repository, "acme", Some(20_000)).await.unwrap(), [0, 5, 15, 20]);
    assert_eq!(select(&names.repository, "acme", None).await.unwrap(), [0, 18, 30]);
}

#[tokio::test]
async fn missing_increment_is_damage_and_an_omission_is_not() {
    let names = Names::new(&in_memory(), 0, 1_000);
    let large = tenant("large", 1);
    let small = tenant("small", 2);
    names.full(&large, 0, 0).await;
    names.full(&small, 0, 0).await;
    let first = names.point(0, 10).await;
    names.point_without(10, 20, &large).await;
    names.point(20, 30).await;
    names.point(30, 40).await;
    assert_eq!(select(&names.repository, "small", None).await.unwrap(), [0, 10, 20, 30, 40]);
    assert_eq!(select(&names.repository, "large", None).await.unwrap(), [0, 10]);
    names.increment(Some(&large), 10, 25, 25).await;
    assert_eq!(select(&names.repository, "large", None).await.unwrap(), [0, 10, 25, 30, 40]);

    names.repository.delete(&first).await.unwrap();
    for name in ["small", "large"] {
        let error = select(&names.repository, name, None).await.unwrap_err();
        assert!(
            error.reason == Reason::Damaged && error.message.contains("follows revision 0"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn missing_own_increment_is_damage_unless_a_new_full_copy_explains_the_gap() {
    let names = Names::new(&in_memory(), 0, 1_000);
    let large = tenant("large", 1);
    names.full(&large, 0, 0).await;
    names.point(0, 10).await;
    names.point_without(10, 20, &large).await;
    names.point_without(20, 30, &large).await;
    names.increment(Some(&large), 20, 30, 30).await;
    let error = select(&names.repository, "large", None).await.unwrap_err();
    assert!(
        error.reason == Reason::Damaged && error.message.contains("tenants/large.1/changes"),
        "{error}"
    );
    assert_eq!(select(&names.repository, "large", Some(29_000)).await.unwrap(), [0, 10]);

    let number = 0;
    let encrypted = false;
    names.full_file(&large, 20, FullFile::Part { number, encrypted }).await;
    assert_eq!(select(&names.repository, "large", None).await.unwrap(), [0, 10]);
}

#[tokio::test]
async fn tenant_is_followed_across_restores_timelines_and_its_deletion() {
    let repository = in_memory();
    let old = Names::new(&repository, 0, 1_000);
    let new = Names::new(&repository, 100_000, 1_000);
    let first = tenant("acme", 1);
    let restored = tenant("acme", 3);
    let deleted = tenant("deleted", 2);
    old.full(&first, 0, 0).await;
    old.full(&deleted, 0, 0).await;
    old.point(0, 10).await;
    old.end(&first, EndCause::Replaced, 10).await;
    old.end(&deleted, EndCause::Deleted, 10).await;
    old.point(10, 20).await;
    old.full(&restored, 21, 21).await;
    old.point(20, 30).await;
    assert_eq!(select(&repository, "acme", Some(29_000)).await.unwrap(), [0, 10]);
    assert_eq!(select(&repository, "deleted", None).await.unwrap(), [0, 10]);

    // The old timeline serves until the new one has a point.
    new.full(&first, 2, 2).await;
    assert_eq!(select(&repository, "acme", None).await.unwrap(), [21, 30]);
    new.point(0, 5).await;
    assert_eq!(select(&repository, "acme", None).await.unwrap(), [2, 5]);

    let catalog = load(&repository).await;
    assert_eq!(catalog.names_at(Some(10_000)), ["acme", "deleted"].into());
    assert_eq!(catalog.names_at(None), ["acme"].into());
    assert_eq!(catalog.newest_revision(0), 30);
}

#[tokio::test]
async fn source_cluster_must_be_unambiguous() {
    let repository = in_memory();
    let other = "00000000-52a5-4d6e-9b1c-0d9a4c2e8f11";
    repository.mark("lost+found/file").await.unwrap();
    assert_eq!(source_cluster(&repository, None).await.unwrap_err().reason, Reason::NoBackup);
    repository.mark(&format!("{CLUSTER}/0/object")).await.unwrap();
    assert_eq!(source_cluster(&repository, None).await.unwrap(), CLUSTER);
    assert_eq!(source_cluster(&repository, Some(other)).await.unwrap_err().reason, Reason::NoBackup);
    repository.mark(&format!("{other}/0/object")).await.unwrap();
    assert_eq!(source_cluster(&repository, None).await.unwrap_err().reason, Reason::AmbiguousSource);
    assert_eq!(source_cluster(&repository, Some(&format!(" {other}\n"))).await.unwrap(), other);
}

#[tokio::test]
async fn partial_listing_selects_the_same_chains_as_a_complete_one() {
    let mut partial = 0;
    for seed in 0..12 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let names = Names::new(&in_memory(), 0, 10);
        let tenants = [tenant("a", 1), tenant("b", 2)];
        let mut from = 0;
        for step in 0..60 {
            let to = from + rng.choice([1, 30, 300, 5_000]).unwrap();
            let key = &tenants[rng.usize(..2)];
            match rng.u8(..30) {
                0 => names.point_without(from, to, key).await,
                1 => drop(names.increment(None, from, to, to + 1).await),
                2 if seed % 3 == 0 => {}
                _ => drop(names.point(from, to).await),
            }
            if rng.u8(..5) == 0 {
                names.full(key, rng.u64(from..to), to + rng.u64(..3)).await;
            }
            if step == 50 && seed % 4 == 0 {
                names.end(key, EndCause::Deleted, to).await;
            }
            from = to;
        }
        let complete = load(&names.repository).await;
        for time_ms in (0..8).map(|number| (number > 0).then_some(rng.u64(..from * 10))) {
            let scope = Scope::new(&["a".to_owned(), "b".to_owned()], time_ms);
            let listed = Catalog::load_for(&names.repository, std::slice::from_ref(&names.timeline), &scope)
                .await
                .unwrap();
            partial += usize::from(listed.timelines[0].increments.len() < complete.timelines[0].increments.len());
            for name in &scope.tenants {
                let [found, expected] =
                    [&listed, &complete].map(|catalog| catalog.select(name, time_ms).map(|chain| (chain.full, chain.increments)));
                assert_eq!(found, expected, "seed {seed}, {name} at {time_ms:?}");
            }
        }
    }
    assert!(partial > 20, "{partial}");
}

#[tokio::test]
async fn idle_copy_conflicts_with_its_original_from_the_first_change_that_it_lacks() {
    let names = Names::new(&in_memory(), 0, 60_000);
    for from in 0..5 {
        names.point(from, from + 1).await;
    }
    assert_eq!(load(&names.repository).await.timelines[0].conflicts(), []);
    let number = 0;
    let last = Some(Ending::Point);
    let encrypted = false;
    let read_at_ms = 190_000;
    names
        .put(Object::Increment(
            None,
            IncrementId {
                read_at_ms,
                ..names.id(1, 1)
            },
            IncrementFile::Part { number, last, encrypted },
        ))
        .await;
    assert_eq!(load(&names.repository).await.timelines[0].conflicts()[0], 120_000..=190_000);
}

#[tokio::test]
async fn copy_with_more_moves_counts_while_its_backup_continues() {
    let repository = in_memory();
    let [old, mut new] = [(); 2].map(|()| Names::new(&repository, 1_000_000, 60_000));
    new.timeline.shard += 1;
    let [outdated, moved, restored] = [1, 5, 6].map(|id| tenant("acme", id));
    let mut origin = outdated.implied_origin(old.timeline.shard);
    origin.moves = 1;
    old.full(&outdated, 0, 0).await;
    for revision in 0..20 {
        old.point(revision, revision + 1).await;
    }
    for revision in 0..12 {
        new.point(revision, revision + 1).await;
    }
    for (key, revision) in [(&moved, 2), (&restored, 10)] {
        new.put(Object::Origin(key.clone(), origin)).await;
        new.full(key, revision, revision).await;
    }
    new.end(&moved, EndCause::Replaced, 4).await;
    let mut catalog = Catalog::load(&repository, &[old.timeline.clone(), new.timeline.clone()])
        .await
        .unwrap();
    // Returns the storage id, and whether the user must choose.
    let select = |catalog: &Catalog, revision| {
        let chain = catalog.select("acme", Some(old.moment(revision).time_ms)).ok()?;
        let copies = catalog.copies("acme");
        let own = copies.get(chain.timeline(), chain.tenant).unwrap();
        Some((chain.tenant.id, copies.rival(own, chain.point_ms()).is_some()))
    };
    assert_eq!(
        [1, 3, 8, 14, 15].map(|revision| select(&catalog, revision)),
        [Some((1, false)), Some((5, false)), None, Some((6, false)), Some((1, true))]
    );
    catalog.chosen = vec![old.timeline.clone()];
    assert_eq!([3, 15].map(|revision| select(&catalog, revision)), [Some((1, false)); 2]);
    catalog.chosen = vec![new.timeline.clone()];
    assert_eq!(catalog.select("acme", None).unwrap().tenant.id, 6);
    // The moves of another tenant of that name do not count.
    catalog.chosen.clear();
    catalog.timelines[1].tenants.get_mut(&restored).unwrap().origin.as_mut().unwrap().id = 9;
    assert_eq!(select(&catalog, 14), Some((1, true)));
}
