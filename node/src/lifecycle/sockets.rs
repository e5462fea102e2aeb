//! Shuts down the network sockets of a process that may be unable to exit.

use std::os::fd::RawFd;

use nix::sys::socket::{Shutdown, SockaddrIn, SockaddrIn6, getsockname, shutdown};

/// Shuts down every IP socket, so that the ports refuse connections and the clients see an end of file. It waits for no other thread.
///
/// Unix sockets stay open: Tokio's signal handler panics if its socket is closed. So do the standard streams, for the last log lines.
pub(super) fn shut_down_all() {
    // The second pass finds the connections that were accepted during the first.
    for _ in 0..2 {
        // Without the list, the sockets close when the process exits.
        let entries = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
        for descriptor in entries.filter_map(|entry| entry.file_name().to_str()?.parse::<RawFd>().ok()) {
            if descriptor > 2 && is_ip_socket(descriptor) {
                // Fails only for a socket that is already disconnected or closed.
                let _ = shutdown(descriptor, Shutdown::Both);
            }
        }
    }
}

fn is_ip_socket(descriptor: RawFd) -> bool {
    getsockname::<SockaddrIn>(descriptor).is_ok() || getsockname::<SockaddrIn6>(descriptor).is_ok()
}
