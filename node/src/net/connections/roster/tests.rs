//! A full port, seen by its clients.

use std::future::pending;

use super::*;
use crate::time_limit;

const HERE: [u8; 4] = [10, 0, 0, 1];
const THERE: [u8; 4] = [10, 0, 0, 2];

/// A connection's task ends when it is let go; `watch` tells.
struct Guest {
    activity: Arc<Activity>,
    task: tokio::task::JoinHandle<()>,
}

impl Guest {
    async fn come(roster: &Arc<Roster>, address: [u8; 4]) -> Guest {
        let seat = roster.seat(address.into()).await;
        let (number, activity) = (seat.number(), Arc::clone(seat.activity()));
        let task = tokio::spawn(async move {
            let _seat = seat;
            pending().await
        });
        roster.seated(number, task.abort_handle());
        Guest { activity, task }
    }

    async fn gone(&self) -> bool {
        // Aborted tasks go when the runtime comes round to them.
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
        self.task.is_finished()
    }

    fn serve(&self) {
        assert!(self.activity.begin());
        self.activity.answered();
        self.activity.flushed();
    }
}

async fn second() {
    tokio::time::advance(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn the_least_useful_goes_first_and_the_oldest_of_equals() {
    let roster = Roster::new("test", 5);
    let stuck = Guest::come(&roster, HERE).await;
    assert!(stuck.activity.begin());
    stuck.activity.write_waits();
    second().await;
    let idle_long = Guest::come(&roster, HERE).await;
    idle_long.serve();
    second().await;
    let idle = Guest::come(&roster, HERE).await;
    idle.serve();
    let busy = Guest::come(&roster, HERE).await;
    assert!(busy.activity.begin());
    let silent = Guest::come(&roster, HERE).await;
    tokio::time::advance(Duration::from_secs(5)).await;

    let mut newcomers = Vec::new();
    for (name, expected) in [
        ("silent", &silent),
        ("stuck", &stuck),
        ("idle for longest", &idle_long),
        ("idle", &idle),
    ] {
        assert!(!expected.gone().await, "{name} went too early");
        newcomers.push(Guest::come(&roster, HERE).await);
        assert!(expected.gone().await, "{name} is to go");
    }
    // Four that have just come are left, and the one with a request under way stays whatever happens.
    newcomers.push(Guest::come(&roster, HERE).await);
    assert!(newcomers.first().unwrap().gone().await && !busy.gone().await);
    assert_eq!(roster.figures().shed, 5);
    assert_eq!((roster.figures().open, roster.figures().limit), (5, 5));
}

#[tokio::test(start_paused = true)]
async fn an_address_that_holds_more_than_its_part_gives_first() {
    let roster = Roster::new("test", 8);
    let rare = Guest::come(&roster, THERE).await;
    rare.serve();
    second().await;
    let mut crowd = Vec::new();
    for _ in 0..7 {
        let guest = Guest::come(&roster, HERE).await;
        guest.serve();
        crowd.push(guest);
    }
    let newcomer = Guest::come(&roster, THERE).await;
    assert!(!rare.gone().await && !newcomer.gone().await);
    assert!(crowd.first().unwrap().gone().await);
    newcomer.serve();
    // Also when the crowd's are all new, and others are idle.
    for _ in 0..20 {
        crowd.push(Guest::come(&roster, HERE).await);
    }
    assert!(!rare.gone().await && !newcomer.gone().await);
}

#[tokio::test(start_paused = true)]
async fn a_full_port_of_requests_under_way_waits_for_the_first_that_ends() {
    let roster = Roster::new("test", 1);
    let busy = Guest::come(&roster, HERE).await;
    assert!(busy.activity.begin());
    let waiting = tokio::time::timeout(Duration::from_secs(60), roster.seat(HERE.into())).await;
    assert!(waiting.is_err() && !busy.gone().await);
    busy.activity.answered();
    busy.activity.flushed();
    roster.seat(HERE.into()).await;
    assert!(busy.gone().await);
    assert_eq!(roster.seats().addresses.len(), 0, "nothing is kept of those that have left");
}

#[tokio::test(start_paused = true)]
async fn one_scan_selects_a_batch_of_connections_to_shed() {
    let roster = Roster::new("test", 2 * CHOSEN);
    let mut guests = Vec::new();
    for _ in 0..2 * CHOSEN {
        guests.push(Guest::come(&roster, HERE).await);
    }
    second().await;
    for shed in 1..=3 {
        guests.push(Guest::come(&roster, HERE).await);
        assert_eq!(roster.seats().chosen.len(), CHOSEN - shed);
    }
}

#[tokio::test]
async fn a_full_port_sheds_one_connection_for_each_new_one() {
    let roster = Roster::new("test", 8_192);
    let mut guests = Vec::new();
    for _ in 0..8_192 {
        guests.push(Guest::come(&roster, HERE).await);
    }
    let begun = std::time::Instant::now();
    for _ in 0..800 {
        guests.push(Guest::come(&roster, HERE).await);
    }
    // One scan for each connection would take seconds.
    time_limit::check("800 connections to a full port", begun.elapsed(), Duration::from_secs(2));
    assert_eq!(roster.figures().shed, 800);
}

#[test]
fn a_network_of_ipv6_counts_as_one_address() {
    let of = |text: &str| network(text.parse().unwrap());
    assert_eq!(of("2001:db8::1"), of("2001:db8::ffff:2"));
    assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
    assert_ne!(of("10.0.0.1"), of("10.0.0.2"));
    assert_eq!(of("::ffff:10.0.0.1"), of("10.0.0.1"));
}
