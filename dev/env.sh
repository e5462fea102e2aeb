# shellcheck shell=bash disable=SC2034
# Sourced by the scripts in this directory: the paths they share, and their messages.
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
tool_cache=${KIND_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvfleet-kind}
# A test that calls make must not inherit the options of the make that runs it, such as --output-sync.
unset MAKEFLAGS

say() { printf '%s\n' "$*" >&2; }
fail() {
  say "error: $*"
  exit 1
}
fail_download() { fail "the download of $1 did not finish: check the network and the free disk space, then run the same command again${2:+, or $2}"; }

[[ ${KVFLEET_SIZE:-quick} =~ ^(quick|full)$ ]] || fail "KVFLEET_SIZE is \"$KVFLEET_SIZE\": use quick or full"
