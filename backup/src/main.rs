//! The `kvbackup` program.

fn main() -> std::process::ExitCode {
    kvfleet_backup::cli::main()
}
