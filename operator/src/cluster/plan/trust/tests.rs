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

/// Existing, consistent Secrets, and one member that has loaded them.
fn settled(authority_days: u64) -> TrustInput {
    let (signer, authority) = authority(authority_days);
    let [peer, operator] = ["kvfleet://id/member", "kvfleet://id/operator"].map(|identity| Leaf {
        identity: identity.to_owned(),
        bundle: signer.pair().certificate.clone(),
        pair: issue(&signer, identity),
    });
    TrustInput {
        pods: vec![("p0".to_owned(), LoadedTls::Files(peer.files()))],
        now: authority.issued + 60,
        clients_have_loaded: true,
        requested: None,
        authority,
        peer,
        operator,
    }
}

fn reissued(input: &TrustInput) -> [bool; 2] {
    match next(input) {
        Action::Write { reissue, .. } => reissue,
        other => panic!("{other:?}"),
    }
}

#[test]
fn rotation_replaces_at_once_only_the_certificates_that_peers_reject() {
    let mut input = settled(3_650);
    input.authority = authority(3_650).1;
    assert_eq!(reissued(&input), [false; 2]);
    // The certificates are not valid yet.
    input.now -= 2 * DAY;
    assert_eq!(reissued(&input), [true; 2]);
}

/// The operator crashes after every write, and the members load the Secret one by one, as late as possible.
#[test]
fn all_parties_trust_each_other_throughout_a_rotation() {
    let mut input = settled(3_650);
    let mut members = [(); 3].map(|()| input.peer.clone());
    let (signer, new) = authority(3_650);
    input.authority = new.clone();
    for _ in 0..20 {
        input.pods = members.iter().map(|leaf| (String::new(), LoadedTls::Files(leaf.files()))).collect();
        if let Action::Write { bundle, reissue } = next(&input) {
            let mut leaves = [&mut input.peer, &mut input.operator].into_iter().zip(reissue);
            let (leaf, reissue) = leaves.find(|(leaf, reissue)| *reissue || leaf.bundle != bundle).unwrap();
            leaf.bundle = bundle;
            if reissue {
                leaf.pair = issue(&signer, &leaf.identity);
            }
        } else if let Some(stale) = members.iter_mut().find(|leaf| leaf.files() != input.peer.files()) {
            *stale = input.peer.clone();
        }
        let parties = || members.iter().chain([&input.peer, &input.operator]);
        for (verifier, presenter) in parties().flat_map(|verifier| parties().map(move |presenter| (verifier, presenter))) {
            assert!(Certificate::all_in(&verifier.bundle).any(|trusted| presenter.is_signed_by(&trusted)));
        }
    }
    assert_eq!(next(&input), Action::Settled);
    assert!(members.iter().chain([&input.operator]).all(|leaf| leaf.bundle == new.pem));
}

/// The kubelet delivers the agent's Secret as late as possible, and the members load theirs at once.
#[test]
fn backup_agent_and_members_trust_each_other_throughout_a_rotation() {
    let mut input = settled(3_650);
    let mut secret = input.operator.clone();
    let mut loaded = input.operator.clone();
    let (signer, new) = authority(3_650);
    input.authority = new.clone();
    let update = |leaf: &mut Leaf, bundle: &String, reissue| {
        leaf.bundle.clone_from(bundle);
        if reissue {
            leaf.pair = issue(&signer, &leaf.identity);
        }
    };
    for _ in 0..20 {
        if let Some((bundle, reissue)) = next_for_client(&input, &secret) {
            update(&mut secret, &bundle, reissue);
        }
        input.pods = vec![(String::new(), LoadedTls::Files(input.peer.files()))];
        input.clients_have_loaded = loaded.files() == secret.files();
        if let Action::Write { bundle, reissue } = next(&input) {
            update(&mut input.peer, &bundle, reissue[0]);
            update(&mut input.operator, &bundle, reissue[1]);
        } else {
            loaded = secret.clone();
        }
        for (verifier, presenter) in [(&loaded, &input.peer), (&input.peer, &loaded)] {
            assert!(Certificate::all_in(&verifier.bundle).any(|trusted| presenter.is_signed_by(&trusted)));
        }
    }
    assert_eq!(next(&input), Action::Settled);
    assert!(loaded.bundle == new.pem && loaded.is_signed_by(&new));
}

#[test]
fn client_certificate_is_renewed_after_a_third_of_its_validity_or_if_invalid() {
    let mut input = settled(3_650);
    let mut client = input.operator.clone();
    let renewal = Some((input.authority.pem.clone(), true));
    assert_eq!(next_for_client(&input, &client), None);
    client.pair = input.peer.pair.clone();
    assert_eq!(next_for_client(&input, &client), renewal, "wrong identity");
    input.now += 31 * DAY;
    assert_eq!(next_for_client(&input, &input.operator), renewal);
}

#[test]
fn certificates_are_renewed_after_a_third_of_their_validity_or_if_invalid() {
    let mut input = settled(3_650);
    input.now += 29 * DAY;
    assert_eq!(next(&input), Action::Settled);
    input.peer.pair.key = input.operator.pair.key.clone();
    assert_eq!(reissued(&input), [true, false]);
    input.peer.pair = input.operator.pair.clone();
    assert_eq!(reissued(&input), [true, false], "wrong identity");
    input.now += 2 * DAY;
    assert_eq!(reissued(&input), [true, true]);
    input.pods.clear();
    input.now += 400 * DAY;
    assert_eq!(reissued(&input), [true, true], "expired during hibernation");
}

#[test]
fn ca_is_replaced_by_age_or_request_if_all_members_report() {
    let mut input = settled(30);
    let now = input.now;
    for (requested, action) in [(now - 60, Action::Settled), (now, Action::Replace), (now + 1, Action::Settled)] {
        input.requested = Some(requested);
        assert_eq!(next(&input), action);
    }
    input.requested = None;
    input.now = now + 21 * DAY;
    assert_eq!(next(&input), Action::Replace);
    for loaded in [LoadedTls::NoResponse, LoadedTls::Unreported] {
        input.pods = vec![("p0".to_owned(), loaded)];
        assert!(matches!(next(&input), Action::Wait(_)));
    }
}

#[test]
fn stalled_rotation_does_not_let_certificates_expire() {
    let mut input = settled(3_650);
    input.authority = authority(3_650).1;
    input.peer.bundle += &input.authority.pem;
    input.operator.bundle += &input.authority.pem;
    input.now += 82 * DAY;
    assert!(matches!(next(&input), Action::Wait(_)));
    input.now += 2 * DAY;
    assert_eq!(reissued(&input), [true, true]);
}

#[test]
fn extra_ca_in_one_secret_is_removed() {
    let mut input = settled(3_650);
    input.operator.bundle += &authority(1).1.pem;
    let bundle = input.authority.pem.clone();
    assert_eq!(
        next(&input),
        Action::Write {
            bundle,
            reissue: [false; 2]
        }
    );
}

/// Performs all pending writes, with `signer` as the CA.
fn write_all(input: &mut TrustInput, signer: &Authority) {
    input.authority = Certificate::all_in(&signer.pair().certificate).next().unwrap();
    for _ in 0..4 {
        let Action::Write { bundle, reissue } = next(input) else { return };
        for (leaf, reissue) in [&mut input.peer, &mut input.operator].into_iter().zip(reissue) {
            leaf.bundle.clone_from(&bundle);
            if reissue {
                leaf.pair = issue(signer, &leaf.identity);
            }
        }
    }
    panic!("the writes do not converge");
}

#[test]
fn rollback_to_the_old_ca_waits_for_no_member() {
    let (old, old_certificate) = authority(3_650);
    let (new, new_certificate) = authority(3_650);
    let mut input = settled(3_650);
    input.pods.clear();
    write_all(&mut input, &old);
    let all_signed_by = |input: &TrustInput, ca| input.peer.is_signed_by(ca) && input.operator.is_signed_by(ca);

    // No member has confirmed the new CA, so it signs nothing, however often the Secret is switched.
    input.pods = vec![("p0".to_owned(), LoadedTls::NoResponse)];
    for signer in [&new, &old, &new] {
        write_all(&mut input, signer);
        assert!(all_signed_by(&input, &old_certificate));
    }
    input.pods = vec![("p0".to_owned(), LoadedTls::Files(input.peer.files()))];
    write_all(&mut input, &new);
    assert!(all_signed_by(&input, &new_certificate));

    input.pods = vec![("p0".to_owned(), LoadedTls::NoResponse)];
    write_all(&mut input, &old);
    assert!(all_signed_by(&input, &old_certificate));
    assert!(input.peer.bundle.contains(&new_certificate.pem), "members may still use it");
}
