//! Sets the CPU and the priority of the clients, with `taskset` and `chrt` from util-linux.

use std::{fs, process::Command, sync::Once, thread};

use anyhow::{Context, Result, anyhow, ensure};

/// Moves this process to the last of its CPUs, and returns the first one, which is for the members.
pub(super) fn pin_clients() -> Result<usize> {
    let status = fs::read_to_string("/proc/self/status")?;
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    let list = list.context("/proc/self/status has no Cpus_allowed_list")?.trim();
    let mut cpus = list.split([',', '-']);
    let (members, clients) = cpus
        .next()
        .zip(cpus.next_back())
        .with_context(|| format!("the benchmark needs two CPUs, but may use only CPU {list}"))?;
    run(
        "taskset",
        &["--all-tasks", "--cpu-list", "--pid", clients, &std::process::id().to_string()],
    )?;
    Ok(members.parse()?)
}

/// Runs `work` on a thread that, like the threads that it spawns, preempts the neighbour's client. Warns if that is not permitted.
pub(super) fn with_real_time_priority<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    static WARNING: Once = Once::new();
    let raised = || {
        let path = fs::read_link("/proc/thread-self")?;
        let id = path.file_name().context("/proc/thread-self has no thread id")?;
        if let Err(error) = run("chrt", &["--fifo", "--pid", "1", &id.to_string_lossy()]) {
            WARNING.call_once(|| eprintln!("warning: the neighbour's client may delay the light tenant's: {error:#}"));
        }
        work()
    };
    thread::scope(|scope| scope.spawn(raised).join()).map_err(|_| anyhow!("the real-time thread panicked"))?
}

fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let output = Command::new(program).args(arguments).output();
    let output = output.with_context(|| format!("cannot run {program}: install util-linux"))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
