//! The `kvbackup` program.

/// glibc's arenas keep the freed buffers of each thread, so a long-running agent would grow.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    // After a failure, the process only takes more memory.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    kvfleet_backup::cli::main()
}
