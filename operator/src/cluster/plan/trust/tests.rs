use std::time::Duration;

use kvfleet_identity::Authority;

use super::*;

const DAY: i64 = 86_400;

fn authority(days: u64) -> (Authority, Certificate) {
    let authority = Authority::create("id", Some(Duration::from_hours(24 * days))).unwrap();
    let certificate = Certificate::all_in(&authority.pair().certificate).next().unwrap();
    (authority, certificate)
}

fn issue(authority: &Authority, identity: &str) -> Pair {
    authority.issue(identity, &[], Some(Duration::from_hours(24 * 90))).unwrap()
}

/// The Secrets as an earlier operator wrote them, and one member that has loaded them.
fn settled(authority_days: u64) -> Evidence {
    let (signer, authority) = authority(authority_days);
    let [peer, operator] = ["kvfleet://id/member", "kvfleet://id/operator"].map(|identity| Leaf {
        identity: identity.to_owned(),
        bundle: signer.pair().certificate.clone(),
        pair: issue(&signer, identity),
    });
    Evidence {
        pods: vec![("p0".to_owned(), Loaded::Files(peer.files()))],
        now: authority.issued + 60,
        requested: None,
        authority,
        peer,
        operator,
    }
}

fn reissued(evidence: &Evidence) -> [bool; 2] {
    match next(evidence) {
        Act::Write { reissue, .. } => reissue,
        other => panic!("{other:?}"),
    }
}

/// The operator crashes after every write, and the members load the Secret one by one, as late as they can.
#[test]
fn every_party_accepts_every_other_at_each_moment_of_a_rotation() {
    let mut evidence = settled(3_650);
    let mut members = [(); 3].map(|()| evidence.peer.clone());
    let (signer, new) = authority(3_650);
    evidence.authority = new.clone();
    for _ in 0..20 {
        evidence.pods = members.iter().map(|leaf| (String::new(), Loaded::Files(leaf.files()))).collect();
        if let Act::Write { bundle, reissue } = next(&evidence) {
            let mut leaves = [&mut evidence.peer, &mut evidence.operator].into_iter().zip(reissue);
            let (leaf, reissue) = leaves.find(|(leaf, reissue)| *reissue || leaf.bundle != bundle).unwrap();
            leaf.bundle = bundle;
            if reissue {
                leaf.pair = issue(&signer, &leaf.identity);
            }
        } else if let Some(late) = members.iter_mut().find(|leaf| leaf.files() != evidence.peer.files()) {
            *late = evidence.peer.clone();
        }
        let parties = || members.iter().chain([&evidence.peer, &evidence.operator]);
        for (one, other) in parties().flat_map(|one| parties().map(move |other| (one, other))) {
            assert!(Certificate::all_in(&one.bundle).any(|trusted| other.is_signed_by(&trusted)));
        }
    }
    assert_eq!(next(&evidence), Act::Settled);
    assert!(members.iter().chain([&evidence.operator]).all(|leaf| leaf.bundle == new.pem));
}

#[test]
fn certificates_are_renewed_after_a_third_of_their_life_and_when_spoilt() {
    let mut evidence = settled(3_650);
    evidence.now += 29 * DAY;
    assert_eq!(next(&evidence), Act::Settled);
    evidence.peer.pair.key = evidence.operator.pair.key.clone();
    assert_eq!(reissued(&evidence), [true, false]);
    evidence.peer.pair = evidence.operator.pair.clone();
    assert_eq!(reissued(&evidence), [true, false], "another name");
    evidence.now += 2 * DAY;
    assert_eq!(reissued(&evidence), [true, true]);
    evidence.pods.clear();
    evidence.now += 400 * DAY;
    assert_eq!(reissued(&evidence), [true, true], "expired in a hibernation");
}

#[test]
fn an_authority_is_replaced_by_age_or_request_while_all_members_report() {
    let mut evidence = settled(30);
    let now = evidence.now;
    for (requested, act) in [(now - 60, Act::Settled), (now, Act::Replace), (now + 1, Act::Settled)] {
        evidence.requested = Some(requested);
        assert_eq!(next(&evidence), act);
    }
    (evidence.requested, evidence.now) = (None, now + 21 * DAY);
    assert_eq!(next(&evidence), Act::Replace);
    for loaded in [Loaded::Silent, Loaded::Unreported] {
        evidence.pods = vec![("p0".to_owned(), loaded)];
        assert!(matches!(next(&evidence), Act::Wait(_)));
    }
}

#[test]
fn a_stalled_rotation_does_not_let_certificates_expire() {
    let mut evidence = settled(3_650);
    evidence.authority = authority(3_650).1;
    evidence.peer.bundle += &evidence.authority.pem;
    evidence.operator.bundle += &evidence.authority.pem;
    evidence.now += 82 * DAY;
    assert!(matches!(next(&evidence), Act::Wait(_)));
    evidence.now += 2 * DAY;
    assert_eq!(reissued(&evidence), [true, true]);
}

#[test]
fn an_authority_added_to_one_secret_is_removed() {
    let mut evidence = settled(3_650);
    evidence.operator.bundle += &authority(1).1.pem;
    let bundle = evidence.authority.pem.clone();
    assert_eq!(
        next(&evidence),
        Act::Write {
            bundle,
            reissue: [false; 2]
        }
    );
}

/// Carries out every write that is due, with `signer` as the CA.
fn write_all(evidence: &mut Evidence, signer: &Authority) {
    evidence.authority = Certificate::all_in(&signer.pair().certificate).next().unwrap();
    for _ in 0..4 {
        let Act::Write { bundle, reissue } = next(evidence) else { return };
        for (leaf, reissue) in [&mut evidence.peer, &mut evidence.operator].into_iter().zip(reissue) {
            leaf.bundle.clone_from(&bundle);
            if reissue {
                leaf.pair = issue(signer, &leaf.identity);
            }
        }
    }
    panic!("the writes do not end");
}

#[test]
fn going_back_to_the_old_ca_waits_for_no_member() {
    let ((old, old_certificate), (new, new_certificate)) = (authority(3_650), authority(3_650));
    let mut evidence = settled(3_650);
    evidence.pods.clear();
    write_all(&mut evidence, &old);
    let is_all_of = |evidence: &Evidence, ca| evidence.peer.is_signed_by(ca) && evidence.operator.is_signed_by(ca);

    // No member has confirmed the new CA, so it signs nothing, however often the Secret is switched.
    evidence.pods = vec![("p0".to_owned(), Loaded::Silent)];
    for signer in [&new, &old, &new] {
        write_all(&mut evidence, signer);
        assert!(is_all_of(&evidence, &old_certificate));
    }
    evidence.pods = vec![("p0".to_owned(), Loaded::Files(evidence.peer.files()))];
    write_all(&mut evidence, &new);
    assert!(is_all_of(&evidence, &new_certificate));

    evidence.pods = vec![("p0".to_owned(), Loaded::Silent)];
    write_all(&mut evidence, &old);
    assert!(is_all_of(&evidence, &old_certificate));
    assert!(evidence.peer.bundle.contains(&new_certificate.pem), "members may still use it");
}
