//! The `kvbackup` program.

/// glibc's arenas keep the freed buffers of each thread, so a long-running agent would grow.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    kvfleet_backup::cli::main()
}
