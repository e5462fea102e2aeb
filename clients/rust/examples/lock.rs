//! Operates a lock with commands from standard input, one per line. Run it in two terminals to see one wait for the other.
//!
//! ```sh
//! KVFLEET_ENDPOINT=http://127.0.0.1:8080/api/v1/tenants/acme KVFLEET_TOKEN=… cargo run -p kvfleet-client --example lock -- KEY HOLDER TTL_SECONDS
//! ```
//!
//! | Command | Output |
//! |---|---|
//! | `acquire` | `acquired` and the fencing number, once the lock is free |
//! | `check` | `held` or `lost` |
//! | `write` | the fencing number that a write to the protected resource would carry, even after a loss |
//! | `count` | `counted`, after a write to the counter `KEY/count` that is fenced by the lock |
//! | `await-loss` | `notified`, once the lock is lost |
//! | `release` | `released` or `failed` |

use std::{env, io, time::Duration};

use kvfleet_client::data::{ClientBuilder, LockGuard, LockOptions, Operation};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments = Vec::from_iter(env::args().skip(1));
    let [key, holder, ttl] = arguments.as_slice() else {
        return Err("expected the arguments KEY HOLDER TTL_SECONDS".into());
    };
    let ttl = Duration::try_from_secs_f64(ttl.parse()?)?;
    let options = LockOptions::default().with_holder(holder).with_ttl(ttl);

    let client = ClientBuilder::from_env()?.build()?;

    // Reading blocks only the main thread. The renewal runs on a worker thread of the runtime.
    let mut guard: Option<LockGuard> = None;
    for line in io::stdin().lines() {
        match (line?.trim(), &guard) {
            ("acquire", _) => {
                let acquired = guard.insert(client.lock(key, &options).await?);
                println!("acquired {}", acquired.fencing_number());
            }
            ("check", Some(guard)) => println!("{}", if guard.is_held() { "held" } else { "lost" }),
            ("write", Some(guard)) => println!("{}", guard.fencing_number()),
            ("count", Some(guard)) => {
                let add = Operation::add(format!("{key}/count"), 1);
                client.batch_if(&[guard.condition()], &[add]).await?;
                println!("counted");
            }
            ("await-loss", Some(guard)) => {
                guard.lost().await;
                println!("notified");
            }
            ("release", Some(guard)) => match guard.release().await {
                Ok(()) => println!("released"),
                Err(error) => {
                    eprintln!("{error}");
                    println!("failed");
                }
            },
            _ => return Err("expected `acquire`, and then `check`, `write`, `count`, `await-loss` or `release`".into()),
        }
    }
    Ok(())
}
