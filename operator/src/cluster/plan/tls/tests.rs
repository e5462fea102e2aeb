use std::time::Duration;

use TlsMode::{Off, Optional, Required};
use kvfleet_api::access::AccessReport;
use kvfleet_identity::Authority;

use super::*;

const SERVICE: &str = "prod.apps.svc";
const EXTERNAL: &str = "kv.example.org";
const OVERLAP: i64 = 3_600;
/// The longest time that the kubelet takes to update a client's Secret.
const CLIENT_DELAY: i64 = 90;

fn authority() -> Authority {
    Authority::create("test", Some(Duration::from_hours(24 * 365))).unwrap()
}

fn issue(authority: &Authority, seconds: u64) -> ServerCertificate {
    let hosts = [SERVICE, EXTERNAL].map(str::to_owned);
    let pair = authority
        .issue("kvfleet://test/data", &hosts, Some(Duration::from_secs(seconds)))
        .unwrap();
    ServerCertificate::from_pem(&pair.certificate, &pair.key, &authority.pair().certificate).unwrap()
}

fn private() -> ServerCertificate {
    issue(&authority(), 86_400 * 90)
}

/// Returns a certificate without the Service's name, and with its CA only in the chain.
fn without_ca() -> ServerCertificate {
    let authority = authority();
    let pair = authority.issue("kvfleet://test/data", &[EXTERNAL.to_owned()], None).unwrap();
    ServerCertificate::from_pem(&(pair.certificate + &authority.pair().certificate), &pair.key, "").unwrap()
}

fn completed(certificate: ServerCertificate) -> ServerCertificate {
    certificate.with_roots(&[], Timestamp::now().as_second()).unwrap()
}

fn public() -> ServerCertificate {
    completed(without_ca())
}

/// A cluster with three members, and the values that clients may still hold.
struct World {
    input: TlsInput,
    members: [Served; 3],
    tenant_secret: TlsStatus,
    /// Earlier values of the Tenant's Secret, each with the time of its replacement.
    replaced: Vec<(TlsStatus, i64)>,
}

impl World {
    fn new(mode: TlsMode, certificate: ServerCertificate) -> Self {
        let mut world = World {
            input: TlsInput {
                desired: mode,
                overlap: OVERLAP,
                hosts: [SERVICE, EXTERNAL].map(str::to_owned).into(),
                served: Served::default(),
                target: Some(certificate),
                status: None,
                pods: Vec::new(),
                tenants: TenantSecrets::Current,
                phase: Phase::Running,
                now: Timestamp::now().as_second(),
            },
            members: Default::default(),
            tenant_secret: TlsStatus::default(),
            replaced: Vec::new(),
        };
        world.settle();
        world
    }

    fn status(&self) -> TlsStatus {
        self.input.status.clone().unwrap_or_default()
    }

    fn advertised(&self) -> TlsStatus {
        TlsStatus {
            advertised_at: None,
            expires_at: None,
            overlap_ends_at: None,
            step: None,
            ..self.status()
        }
    }

    fn observe(&mut self) {
        let loaded = |(ordinal, member): (usize, &Served)| {
            let mut report = AccessReport::default();
            report.tls = member_mode(member.mode);
            report.certificate = member
                .certificate
                .as_ref()
                .map(|own| fingerprint(own.pair().certificate.as_bytes()));
            (format!("p{ordinal}"), LoadedAccess::Files(Box::new(report)))
        };
        self.input.pods = self.members.iter().enumerate().map(loaded).collect();
        self.input.tenants = if self.tenant_secret == self.advertised() {
            TenantSecrets::Current
        } else {
            TenantSecrets::Outdated("apps/acme".to_owned())
        };
    }

    fn reconcile(&mut self) -> Option<i64> {
        let plan = next(&self.input);
        self.input.served = plan.served;
        self.input.status = plan.status;
        plan.due
    }

    fn update_tenant(&mut self) {
        let advertised = self.advertised();
        if advertised != self.tenant_secret {
            let old = std::mem::replace(&mut self.tenant_secret, advertised);
            self.replaced.push((old, self.input.now));
        }
    }

    /// Runs until nothing is due. Returns the time that it took, and each state as "served mode, advertised mode, number of CAs".
    fn settle(&mut self) -> (i64, Vec<String>) {
        let start = self.input.now;
        let mut states = Vec::new();
        for _ in 0..20 {
            self.observe();
            let due = self.reconcile();
            self.members = [(); 3].map(|()| self.input.served.clone());
            self.update_tenant();
            self.check("while settling");
            let authorities = Certificate::all_in(&self.status().ca_bundle.unwrap_or_default()).count();
            states.push(format!("{:?} {:?} {authorities}", self.input.served.mode, self.status().mode));
            states.dedup();
            let Some(due) = due else {
                return (self.input.now - start, states);
            };
            self.input.now = due;
        }
        panic!("the plan does not settle: {states:?}");
    }

    /// Asserts that every member serves every client.
    fn check(&mut self, context: &str) {
        let now = self.input.now;
        self.replaced.retain(|(_, time)| now - time <= CLIENT_DELAY);
        for client in self.replaced.iter().map(|(old, _)| old).chain([&self.tenant_secret]) {
            for member in &self.members {
                let modes = format!("{context}: the client has {:?} and the member {:?}", client.mode, member.mode);
                assert!(member.mode == Optional || member.mode == client.mode, "{modes}");
                let Some(own) = member.certificate.as_ref().filter(|_| client.mode != Off) else {
                    assert_eq!(client.mode, Off, "{modes}");
                    continue;
                };
                assert!(own.covers(host_of(client).unwrap()), "{context}: the host is not covered");
                match &client.ca_bundle {
                    Some(bundle) => assert_eq!(
                        own.verify(&Certificate::all_in(bundle).collect::<Vec<_>>(), now),
                        Ok(()),
                        "{context}"
                    ),
                    None => assert!(own.top() != own.leaf(), "{context}: the client has no CA"),
                }
            }
        }
    }
}

#[test]
fn mode_changes_pass_through_optional() {
    for (from, to, seconds, expected) in [
        (Off, Optional, 0, "Optional Off 0, Optional Optional 1"),
        (Off, Required, 120, "Optional Off 0, Optional Required 1, Required Required 1"),
        (Optional, Required, 120, "Optional Required 1, Required Required 1"),
        (Required, Optional, 0, "Optional Required 1, Optional Optional 1"),
        (Required, Off, 120, "Optional Required 1, Optional Off 0, Off Off 0"),
        (Optional, Off, 120, "Optional Off 0, Off Off 0"),
    ] {
        let mut world = World::new(from, private());
        world.input.desired = to;
        let (elapsed, states) = world.settle();
        assert_eq!((elapsed, states.join(", ").as_str()), (seconds, expected), "{from:?} to {to:?}");
        assert_eq!(world.input.status.is_none(), to == Off);
        let served = world.input.served.clone();
        let status = world.input.status.clone();
        world.input.now += 86_400;
        assert!(world.reconcile().is_none() && world.input.served == served && world.input.status == status);
    }
}

#[test]
fn new_cluster_starts_in_its_mode() {
    let mut world = World::new(Off, private());
    world.input.desired = Required;
    world.input.phase = Phase::New;
    world.input.pods = Vec::new();
    world.reconcile();
    assert_eq!((world.input.served.mode, world.status().mode), (Required, Required));
    assert_eq!(world.status().endpoint.unwrap(), "https://prod.apps.svc:8080");
}

#[test]
fn cluster_without_tenants_waits_for_no_client() {
    let mut world = World::new(Optional, private());
    world.input.desired = Required;
    world.input.tenants = TenantSecrets::None;
    world.reconcile();
    world.reconcile();
    assert_eq!(world.input.served.mode, Required);
}

#[test]
fn tls_is_not_advertised_while_a_member_may_lack_it() {
    let mut world = World::new(Optional, private());
    world.input.status = None;
    world.input.pods[1].1 = LoadedAccess::Unknown;
    world.reconcile();
    assert_eq!((world.status().mode, world.status().ca_bundle), (Off, None));
    assert!(world.status().step.unwrap().ends_with("waiting for p1 (does not respond)"));
}

#[test]
fn restarting_member_does_not_change_a_settled_status() {
    let mut world = World::new(Required, private());
    let before = world.status();
    world.input.pods[1].1 = LoadedAccess::Unknown;
    assert_eq!((world.reconcile(), world.status()), (None, before));
}

#[test]
fn outdated_tenant_secret_holds_back_the_change() {
    let mut world = World::new(Optional, private());
    world.input.desired = Required;
    world.input.target = Some(private());
    let served = world.input.served.clone();
    for _ in 0..3 {
        world.observe();
        world.reconcile();
        world.input.now += OVERLAP;
    }
    assert!(world.input.served == served);
    assert!(world.status().step.unwrap().ends_with("waiting for apps/acme"));
}

#[test]
fn renewal_by_the_same_ca_is_immediate() {
    let authority = authority();
    let mut world = World::new(Required, issue(&authority, 86_400));
    let before = world.advertised();
    world.input.target = Some(issue(&authority, 2 * 86_400));
    assert_eq!((world.settle().0, world.advertised()), (0, before));
    assert!(world.input.served.certificate == world.input.target);
}

#[test]
fn ca_of_a_certificate_that_was_stored_without_one_is_advertised_at_once() {
    let mut world = World::new(Required, without_ca());
    world.input.target = world.input.target.map(completed);
    assert_eq!(world.settle(), (0, vec!["Required Required 1".to_owned()]));
}

#[test]
fn new_ca_is_advertised_for_the_overlap_before_it_is_served() {
    for (old, new, host) in [
        (private(), private(), SERVICE),
        (private(), public(), EXTERNAL),
        (without_ca(), private(), SERVICE),
        (public(), private(), SERVICE),
    ] {
        let mut world = World::new(Required, old);
        world.input.target = Some(new);
        let expected = vec!["Required Required 2".to_owned(), "Required Required 1".to_owned()];
        assert_eq!(world.settle(), (OVERLAP, expected));
        assert!(world.input.served.certificate == world.input.target);
        assert_eq!(host_of(&world.status()), Some(host));
    }
}

#[test]
fn overlap_ends_before_the_served_certificate_expires() {
    let old = issue(&authority(), 1_200);
    let mut world = World::new(Optional, old.clone());
    world.input.target = Some(private());
    world.settle();
    assert_eq!(world.input.now, old.leaf().expires - EXPIRY_MARGIN_SECONDS);
}

#[test]
fn last_good_certificate_is_kept_without_a_target() {
    let mut world = World::new(Required, private());
    let served = world.input.served.clone();
    let status = world.status();
    world.input.target = None;
    world.settle();
    assert!(world.input.served == served && world.status() == status);

    // The members' Secret is lost as well.
    world.input.served = Served::default();
    world.reconcile();
    assert_eq!((world.input.served.mode, world.status().mode), (Required, Required));
}

#[test]
fn pause_defers_the_mode_but_not_a_renewal() {
    let authority = authority();
    let mut world = World::new(Optional, issue(&authority, 86_400));
    world.input.phase = Phase::Paused;
    world.input.desired = Required;
    world.input.target = Some(issue(&authority, 2 * 86_400));
    assert_eq!(world.settle().1, ["Optional Optional 1"]);
    assert!(world.input.served.certificate == world.input.target);
    assert_eq!(world.status().step.unwrap(), "the change of tls.mode to Required");
}

#[test]
fn no_client_fails_under_random_edits_delays_and_crashes() {
    let certificates = [private(), private(), public()];
    for seed in 0..kvfleet_harness::cases::count(6, 40) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut world = World::new(Off, certificates[0].clone());
        world.input.overlap = 200;
        for _ in 0..300 {
            world.observe();
            match rng.u8(..40) {
                0 => world.input.desired = [Off, Optional, Required][rng.usize(..3)],
                1 => world.input.target = certificates.get(rng.usize(..4)).cloned(),
                // The operator crashes between the Secret and the status.
                2..6 => world.input.served = next(&world.input).served,
                6..18 => _ = world.reconcile(),
                18..30 => world.members[rng.usize(..3)] = world.input.served.clone(),
                30..35 => world.update_tenant(),
                _ => world.input.now += rng.i64(0..100),
            }
            world.check(&format!("seed {seed}"));
        }
        world.input.target = Some(certificates[1].clone());
        world.settle();
        assert_eq!(
            (world.input.served.mode, world.status().mode),
            (world.input.desired, world.input.desired),
            "seed {seed}"
        );
    }
}
