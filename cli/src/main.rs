//! Entry point of `kubectl-kv`.

fn main() -> std::process::ExitCode {
    kvfleet_cli::main()
}
