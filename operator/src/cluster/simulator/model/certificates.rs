//! Simulates certificate rotation for a [`Simulator`] with real keys: the Secrets, and the files that each pod has loaded.

use std::{collections::BTreeMap, time::Duration};

use fastrand::Rng;
use kvfleet_identity::{Authority, Certificate};

use crate::cluster::{
    execute::trust::loaded_by_pods,
    plan::trust::{Action, Leaf, TrustInput, next},
    simulator::Simulator,
};

const VALIDITY: Option<Duration> = Some(Duration::from_hours(24 * 90));

pub struct Certificates {
    signer: Authority,
    secrets: TrustInput,
    /// The files that each pod has loaded, by pod UID.
    mounted: BTreeMap<Option<String>, Leaf>,
}

fn authority() -> (Authority, Certificate) {
    let signer = Authority::create("id", VALIDITY).unwrap();
    let certificate = Certificate::all_in(&signer.pair().certificate).next().unwrap();
    (signer, certificate)
}

impl Certificates {
    pub fn new() -> Self {
        let (signer, authority) = authority();
        let [peer, operator] = ["kvfleet://id/member", "kvfleet://id/operator"].map(|identity| Leaf {
            identity: identity.to_owned(),
            bundle: authority.pem.clone(),
            pair: signer.issue(identity, &[], VALIDITY).unwrap(),
        });
        let secrets = TrustInput {
            clients_have_loaded: true,
            pods: Vec::new(),
            requested: None,
            now: authority.issued + 86_400,
            authority,
            peer,
            operator,
        };
        Certificates {
            signer,
            secrets,
            mounted: BTreeMap::new(),
        }
    }

    /// Randomly requests a rotation or loses the CA, even during a rotation.
    pub fn inject_fault(&mut self, rng: &mut Rng) {
        match rng.u32(..30) {
            0 => self.secrets.requested = Some(self.secrets.now),
            1 => self.replace(),
            _ => {}
        }
    }

    fn replace(&mut self) {
        (self.signer, self.secrets.authority) = authority();
        self.secrets.requested = None;
    }

    /// Lets some kubelets refresh their files, then runs the operator, which crashes after one write. Returns true once everyone trusts
    /// only the current CA.
    pub fn reconcile(&mut self, sim: &Simulator, rng: &mut Rng) -> bool {
        let mut before = std::mem::take(&mut self.mounted);
        for pod in sim.pods.values().filter(|pod| pod.node.is_some()) {
            let kept = before.remove(&pod.uid).filter(|_| sim.down.contains(&pod.uid) || rng.bool());
            self.mounted
                .insert(pod.uid.clone(), kept.unwrap_or_else(|| self.secrets.peer.clone()));
        }
        let mut observed = sim.observe();
        for member in &mut observed.members {
            if let (Some(pod), Some(report)) = (&member.pod_info, &mut member.report) {
                report.trust = Some(self.mounted[&pod.uid].files());
            }
        }
        self.secrets.pods = loaded_by_pods(&observed);
        match next(&self.secrets) {
            Action::Settled => return self.mounted.values().all(|leaf| leaf.bundle == self.secrets.authority.pem),
            Action::Wait(_) => {}
            Action::Replace => self.replace(),
            Action::Write { bundle, reissue } => {
                let leaves = [&mut self.secrets.peer, &mut self.secrets.operator];
                let (leaf, reissue) = leaves
                    .into_iter()
                    .zip(reissue)
                    .find(|(leaf, reissue)| *reissue || leaf.bundle != bundle)
                    .unwrap();
                leaf.bundle = bundle;
                if reissue {
                    leaf.pair = self.signer.issue(&leaf.identity, &[], VALIDITY).unwrap();
                }
                self.check_mutual_trust();
            }
        }
        false
    }

    /// Includes the members' Secret, which covers any files that a pod may load before the next write.
    fn check_mutual_trust(&self) {
        let parties = || self.mounted.values().chain([&self.secrets.peer, &self.secrets.operator]);
        for (verifier, presenter) in parties().flat_map(|verifier| parties().map(move |presenter| (verifier, presenter))) {
            let is_trusted = Certificate::all_in(&verifier.bundle).any(|trusted| presenter.is_signed_by(&trusted));
            assert!(is_trusted, "{} does not trust {}", verifier.identity, presenter.identity);
        }
    }
}
