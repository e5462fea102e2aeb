//! A leader that is stopped, replaced and goes on: it must not answer from the past.

use std::time::Duration;

use anyhow::Result;
use kvfleet_proof::{
    dice::{self, Dice},
    fleet::{Disks, Fleet, Shape},
    history::{Load, Mix, Plan, Recorder},
    linearizability::Call,
    verdict,
};

/// Freezes that one history holds.
const PER_HISTORY: usize = 10;
/// Timeout for the other members to elect a leader and accept writes.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// covers row 92
#[test]
fn a_leader_that_was_stopped_serves_no_stale_read() {
    let freezes = dice::count("KVFLEET_FREEZES", 5);
    verdict::on_fleet(Shape::three(Disks::Shared), async |fleet| {
        let seeds = dice::rounds("history", freezes.div_ceil(PER_HISTORY));
        for (before, seed) in (0..freezes).step_by(PER_HISTORY).zip(seeds) {
            several(fleet, seed, PER_HISTORY.min(freezes - before)).await?;
        }
        Ok(())
    });
}

async fn several(fleet: &mut Fleet, seed: u64, freezes: usize) -> Result<()> {
    let mut dice = Dice::new(seed);
    let recorder = Recorder::default();
    let prefix = format!("frozen-{seed}");
    // Readers wait out the freeze: their questions lie in the frozen process's sockets when it goes on, and these are the answers in doubt.
    let readers = Plan {
        mix: Mix::READS,
        timeout: Duration::from_secs(10),
        ..Plan::mixed(&prefix)
    };
    let writers = Plan {
        clients: 2,
        mix: Mix {
            gets: 0,
            puts: 95,
            deletes: 5,
        },
        ..Plan::mixed(&prefix)
    };
    let mut readers = Load::start(fleet, &readers, &dice.fork(0), &recorder)?;
    let mut writers = Load::start(fleet, &writers, &dice.fork(1), &recorder)?;
    let mut replaced = 0;
    writers.more(100).await?;
    for number in 0..freezes {
        let leader = fleet.leader().await?;
        fleet.member(leader).process()?.signal("STOP")?;
        // Until the others have elected one of themselves and taken writes: only then is there anything newer to miss.
        let written = writers.done();
        let elected = async {
            while writers.done() < written + 30 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        // Every second freeze lasts until then, however slow the machine is. The others may end during the election.
        let random = dice.between(Duration::from_millis(1_500), Duration::from_secs(4));
        let limit = if number % 2 == 0 { FAILOVER_TIMEOUT } else { random };
        replaced += usize::from(tokio::time::timeout(limit, elected).await.is_ok());
        fleet.member(leader).process()?.signal("CONT")?;
        readers.more(50).await?;
        writers.more(100).await?;
        fleet.all_run()?;
    }
    readers.stop().await?;
    writers.stop().await?;
    let reads = verdict::answered(&recorder, |call| *call == Call::Get);
    assert!(reads > freezes * 50, "{reads} reads");
    assert!(
        replaced * 2 >= freezes,
        "in {replaced} of {freezes} freezes another leader took writes"
    );
    let what = format!("seed {seed}: {freezes} freezes, {replaced} with another leader's writes in between, {reads} reads");
    verdict::judge(fleet, &prefix, &recorder, &what).await;
    Ok(())
}
