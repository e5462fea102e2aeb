//! Hashes and verifies passwords with argon2id (19 MiB, two passes, one lane), on one low-priority thread.
//!
//! One thread bounds the memory and CPU that logins can take from the data path. It runs only while hashes are queued. The queue is served
//! round-robin by lane, and when it is full the longest lane loses its newest job, so a flood of logins delays no other tenant for long.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use argon2::{Algorithm, Argon2, Params, PasswordHasher as _, PasswordVerifier as _, Version};
use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use icu_normalizer::ComposingNormalizerBorrowed;
use kvfleet_api::account::Secret;
use tokio::sync::oneshot;

use super::issued::random_u128;
use crate::{
    locked::Locked,
    state::{TenantId, accounts::PasswordHash},
};

/// The KiB of memory, the passes and the lanes of new hashes. A stored hash is verified with its own.
const COSTS: [u32; 3] = [19 << 10, 2, 1];
/// The highest costs of a hash from a backup, which bound the time and memory of a login.
const MAX_COSTS: [u32; 3] = [64 << 10, 10, 4];
const HASH_BYTES: usize = 32;
/// Maximum number of queued jobs. The last one waits about a second on an idle machine, or four if all passwords are wrong.
const MAX_QUEUED: usize = 32;
/// Pause after a wrong password, about four times as long as a hash. Even at a low priority, continuous hashing delays other threads.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);
/// During a flood, a wrong password is followed by up to this many pauses.
const MAX_PAUSES: usize = 8;
/// A flood has at least this many rejected jobs per pause. That is more than the login rate of two tenants.
const FLOOD_REJECTIONS: u32 = 5;
/// Pauses are not repeated for this long after a valid password, because the queue may hold more of them.
const SUCCESS_GRACE: Duration = Duration::from_secs(5);

/// The share of the queue that a job belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Logins to this tenant. All unknown tenants share `None`.
    Login(Option<TenantId>),
    /// Requests with a credential of this tenant.
    Authenticated(TenantId),
}

/// The job was rejected or displaced, or the system could not run it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HasherBusy;

type Job = Box<dyn FnOnce() -> JobOutcome + Send>;

enum JobOutcome {
    Succeeded,
    Failed,
    Cancelled,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct PasswordHasher(Arc<Locked<Queue>>);

#[derive(Default)]
struct Queue {
    /// In the order of service. No lane is empty.
    lanes: VecDeque<LaneQueue>,
    /// Jobs rejected since the current pause began.
    rejections: u32,
    is_running: bool,
}

struct LaneQueue {
    lane: Lane,
    jobs: VecDeque<Job>,
    /// Whether a job has been rejected since the lane was last empty.
    has_overflowed: bool,
}

impl Queue {
    fn push(&mut self, lane: Lane, job: Job) -> Result<(), HasherBusy> {
        if self.lanes.iter().map(|queue| queue.jobs.len()).sum::<usize>() >= MAX_QUEUED {
            let own = self.find(lane).map_or(0, |queue| queue.jobs.len());
            let longest = self.lanes.iter_mut().map(|queue| &mut queue.jobs).max_by_key(|jobs| jobs.len());
            let Some(longest) = longest.filter(|jobs| jobs.len() > own + 1) else {
                self.rejections = self.rejections.saturating_add(1);
                if let Some(queue) = self.find(lane) {
                    queue.has_overflowed = true;
                }
                return Err(HasherBusy);
            };
            longest.pop_back();
        }
        match self.find(lane) {
            Some(queue) => queue.jobs.push_back(job),
            None => self.lanes.push_back(LaneQueue {
                lane,
                jobs: VecDeque::from([job]),
                has_overflowed: false,
            }),
        }
        Ok(())
    }

    fn find(&mut self, lane: Lane) -> Option<&mut LaneQueue> {
        self.lanes.iter_mut().find(|queue| queue.lane == lane)
    }

    /// Takes the next job. Without one, the thread must exit.
    fn pop(&mut self) -> Option<Job> {
        let Some(mut queue) = self.lanes.pop_front() else {
            self.is_running = false;
            return None;
        };
        let job = queue.jobs.pop_front();
        if !queue.jobs.is_empty() {
            self.lanes.push_back(queue);
        }
        job
    }

    /// Whether jobs are being rejected at a high rate, and every waiting lane contributes to that.
    fn holds_only_a_flood(&self) -> bool {
        self.rejections >= FLOOD_REJECTIONS && self.lanes.iter().all(|queue| queue.has_overflowed)
    }
}

impl PasswordHasher {
    /// Hashes a password with a random salt.
    pub async fn hash(&self, lane: Lane, password: &Secret) -> Result<PasswordHash, HasherBusy> {
        let password = normalize(password);
        let salt = random_u128().ok_or(HasherBusy)?;
        self.run(lane, move || hash(&password, salt)).await?.ok_or(HasherBusy)
    }

    /// Returns whether the password matches. Without a hash it does not, but takes as long, so that the time reveals no user names.
    pub async fn verify(&self, lane: Lane, password: &Secret, stored: Option<&PasswordHash>) -> Result<bool, HasherBusy> {
        let password = normalize(password);
        let stored = stored.cloned();
        let verify = move || match stored {
            Some(PasswordHash(stored)) => Argon2::default().verify_password(password.as_bytes(), stored.as_str()).ok(),
            None => std::hint::black_box(hash(&password, 0)).and(None),
        };
        Ok(self.run(lane, verify).await?.is_some())
    }

    /// Runs `work` on the thread, which pauses if it returns `None`.
    async fn run<T: Send + 'static>(&self, lane: Lane, work: impl FnOnce() -> Option<T> + Send + 'static) -> Result<Option<T>, HasherBusy> {
        let (sender, receiver) = oneshot::channel();
        let job = move || {
            if sender.is_closed() {
                return JobOutcome::Cancelled;
            }
            let result = work();
            let outcome = if result.is_some() {
                JobOutcome::Succeeded
            } else {
                JobOutcome::Failed
            };
            // The request may have been cancelled.
            let _ = sender.send(result);
            outcome
        };
        self.submit(lane, Box::new(job))?;
        receiver.await.map_err(|_| HasherBusy)
    }

    fn submit(&self, lane: Lane, job: Job) -> Result<(), HasherBusy> {
        let mut queue = self.0.lock();
        if !queue.is_running {
            let hasher = self.clone();
            let thread = std::thread::Builder::new().name("passwords".to_owned());
            thread.spawn(move || hasher.work()).map_err(|_| HasherBusy)?;
            queue.is_running = true;
        }
        queue.push(lane, job)
    }

    fn work(&self) {
        crate::runtime::lower_priority();
        // The lock must be released before the job runs.
        let next = || self.0.lock().pop();
        let mut grace_until = Instant::now();
        while let Some(job) = next() {
            match job() {
                JobOutcome::Succeeded => grace_until = Instant::now() + SUCCESS_GRACE,
                JobOutcome::Failed if Instant::now() < grace_until => std::thread::sleep(FAILURE_PAUSE),
                JobOutcome::Failed => self.pause(|| std::thread::sleep(FAILURE_PAUSE)),
                JobOutcome::Cancelled => {}
            }
        }
    }

    /// Calls `sleep` once, and again while only a flood is waiting.
    fn pause(&self, mut sleep: impl FnMut()) {
        for _ in 0..MAX_PAUSES {
            self.0.lock().rejections = 0;
            sleep();
            if !self.0.lock().holds_only_a_flood() {
                return;
            }
        }
    }
}

/// Whether a hash from a backup is an argon2id hash within [`MAX_COSTS`].
pub(crate) fn is_supported_hash(hash: &str) -> bool {
    let ["", "argon2id", "v=19", costs, salt, hash] = *hash.splitn(6, '$').collect::<Vec<_>>() else {
        return false;
    };
    let limits = costs.splitn(3, ',').zip(["m=", "t=", "p="]).zip(MAX_COSTS);
    let costs = limits.filter_map(|((cost, name), max)| cost.strip_prefix(name)?.parse::<u32>().ok().filter(|cost| *cost <= max));
    let is_base64 = |part: &str| (1..=128).contains(&part.len()) && STANDARD_NO_PAD.decode(part).is_ok();
    let are_valid = matches!(*costs.collect::<Vec<_>>(), [memory, passes, lanes] if Params::new(memory, passes, lanes, None).is_ok());
    are_valid && is_base64(salt) && is_base64(hash)
}

fn hash(password: &str, salt: u128) -> Option<PasswordHash> {
    let [memory, passes, lanes] = COSTS;
    let hasher = Argon2::new(
        Algorithm::Argon2id,
        Version::V0x13,
        Params::new(memory, passes, lanes, Some(HASH_BYTES)).ok()?,
    );
    let hash = hasher.hash_password_with_salt(password.as_bytes(), &salt.to_be_bytes());
    Some(PasswordHash(hash.ok()?.to_string()))
}

/// Converts to NFC (RFC 8265), because systems differ in how they encode an accented letter.
fn normalize(password: &Secret) -> String {
    ComposingNormalizerBorrowed::new_nfc().normalize(password.expose()).into_owned()
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const LANE: Lane = Lane::Login(None);

    #[tokio::test]
    async fn only_the_same_password_matches_in_any_unicode_form() {
        let hasher = PasswordHasher::default();
        let password = Secret::from("caf\u{e9} au lait 12");
        let hash = hasher.hash(LANE, &password).await.unwrap();
        assert!(hash.0.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{}", hash.0);
        assert_ne!(hash, hasher.hash(LANE, &password).await.unwrap(), "each hash has its own salt");
        for (text, expected) in [("cafe\u{301} au lait 12", true), ("cafe au lait 12", false), ("", false)] {
            assert_eq!(hasher.verify(LANE, &text.into(), Some(&hash)).await, Ok(expected), "{text}");
        }
        assert_eq!(hasher.verify(LANE, &password, None).await, Ok(false));
    }

    #[test]
    fn flooded_queue_is_bounded_and_serves_another_lane_second() {
        let (sender, served) = mpsc::channel();
        let job = |name: &'static str| -> Job {
            let sender = sender.clone();
            Box::new(move || {
                sender.send(name).unwrap();
                JobOutcome::Failed
            })
        };
        let mut queue = Queue::default();
        let accepted = (0..100).filter(|_| queue.push(LANE, job("flood")).is_ok()).count();
        assert_eq!(accepted, MAX_QUEUED);
        assert_eq!(queue.push(Lane::Login(Some(TenantId(1))), job("other")), Ok(()));
        while let Some(job) = queue.pop() {
            job();
        }
        let order: Vec<_> = served.try_iter().collect();
        assert_eq!((order.len(), order[1]), (MAX_QUEUED, "other"));
    }

    #[test]
    fn full_queue_displaces_a_job_only_to_make_lanes_more_equal() {
        let mut queue = Queue::default();
        let mut flood = |tenant| {
            (0..100)
                .filter(|_| {
                    queue
                        .push(Lane::Login(Some(TenantId(tenant))), Box::new(|| JobOutcome::Failed))
                        .is_ok()
                })
                .count()
        };
        assert_eq!([flood(1), flood(2), flood(3)], [MAX_QUEUED, MAX_QUEUED / 2, MAX_QUEUED / 3]);
    }

    #[test]
    fn pause_repeats_only_while_nothing_but_a_flood_waits() {
        let hasher = PasswordHasher::default();
        let push = |lane| hasher.0.lock().push(lane, Box::new(|| JobOutcome::Failed));
        while push(LANE).is_ok() {}
        let pauses = |rejections| {
            let mut count = 0;
            hasher.pause(|| {
                count += 1;
                assert!((0..rejections).all(|_| push(LANE).is_err()));
            });
            count
        };
        assert_eq!([FLOOD_REJECTIONS, FLOOD_REJECTIONS - 1].map(pauses), [MAX_PAUSES, 1]);
        push(Lane::Login(Some(TenantId(1)))).unwrap();
        assert_eq!(pauses(FLOOD_REJECTIONS), 1, "another tenant's login is waiting");
    }

    #[test]
    fn restored_hash_must_be_argon2id_within_the_cost_limits() {
        let costliest = "$argon2id$v=19$m=65536,t=10,p=4$c2FsdHNhbHQ$aGFzaGhhc2hoYXNo";
        assert!(is_supported_hash(costliest));
        for (from, to) in [
            ("2id", "2i"),
            ("65536", "65537"),
            ("t=10", "t=11"),
            ("p=4", "p=5"),
            ("p=4", "p=0"),
            ("c2FsdHNhbHQ", ""),
            ("aGFz", "!"),
        ] {
            assert!(!is_supported_hash(&costliest.replace(from, to)), "{from} as {to}");
        }
    }
}
