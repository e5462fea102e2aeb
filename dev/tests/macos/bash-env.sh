# shellcheck shell=bash
# The BASH_ENV of test_macos.py. It records the scripts that run, and each expansion of an empty array, which is fatal in bash 3.2.

# Runs in a subshell, because the script may be about to read BASH_REMATCH.
record_empty_arrays() (
  _pattern='\$\{([a-z_]+)\[[@*]\][}/]'
  _rest=$1
  while [[ $_rest =~ $_pattern ]]; do
    _rest=${_rest#*"${BASH_REMATCH[0]}"}
    eval "[ \${#${BASH_REMATCH[1]}[@]} != 0 ]" || echo "$0 expands an empty array: $1" >> "$VIOLATIONS"
  done
)

# before_command FILE COMMAND
before_command() {
  if [ "$1" != "${_last_file:-}" ]; then
    _last_file=$1
    echo "$1" >> "$SCRIPTS"
  fi
  if [[ $2 = *\[[@*]\]* ]]; then record_empty_arrays "$2"; fi
}

# The wrappers and the stand-ins are linked in the test's home directory, and are not checked.
if [[ $0 != "$HOME"/* ]]; then
  BASH_COMPAT=32
  set -o functrace
  trap 'before_command "${BASH_SOURCE[0]:-}" "$BASH_COMMAND"' DEBUG
fi
