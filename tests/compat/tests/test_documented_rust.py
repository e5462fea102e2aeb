"""The Rust examples, and the snippets of clients/README.md, compile against the client of this checkout."""

import json
import re
import subprocess
from pathlib import Path

import pytest
from harness.programs import ROOT, TIMEOUT, output

#: The crates that the examples name.
CRATES = ["kvfleet_client", "serde_json", "tokio"]
#: What the text around the snippets leaves to the reader.
PRELUDE = """
use kvfleet_client::data::*;
type Outcome = Result<(), Box<dyn std::error::Error>>;
async fn write_report(_fencing_number: u64) {}
"""
PARAMETERS = "client: Client, source: Client, target: Client, endpoint: &str, password: &str"


@pytest.fixture(scope="module")
def rustc(tmp_path_factory):
    """Returns a function that compiles one file with the libraries of the debug build, and returns the path of the program."""
    messages = map(json.loads, output("dev/cargo", "build", "--bin=kubectl-kv", "--message-format=json").splitlines())
    libraries = [message for message in messages if {"lib", "proc-macro"} & set(message.get("target", {}).get("kind", []))]
    libraries = [library for library in libraries if library["reason"] == "compiler-artifact"]
    options = sorted({f"-Ldependency={Path(file).parent}" for library in libraries for file in library["filenames"]})
    for name in CRATES:
        # Cargo builds a crate a second time, with fewer features, if a macro also uses it.
        builds = [library for library in libraries if library["target"]["name"] == name]
        library = max(builds, key=lambda build: len(build["features"]))
        options += [f"--extern={name}={file}" for file in library["filenames"]]
    directory = tmp_path_factory.mktemp("rust")

    def compile_file(source, *arguments):
        # In the checkout, rustup selects the toolchain that built the libraries.
        subprocess.run(["rustc", "--edition=2024", "--out-dir", directory, *options, *arguments, source], cwd=ROOT, check=True)
        return directory / source.stem

    return compile_file


def test_snippets_compile(manual, rustc, tmp_path):
    snippets = re.findall(r"^```rust\n(.*?)^```", (manual / "clients/README.md").read_text(), re.MULTILINE | re.DOTALL)
    assert snippets
    functions = [f"async fn snippet_{number}({PARAMETERS}) -> Outcome {{\n{text}Ok(())\n}}\n" for number, text in enumerate(snippets)]
    source = tmp_path / "snippets.rs"
    source.write_text("".join([PRELUDE, *functions]))
    rustc(source, "--crate-type=lib", "--emit=metadata", "--allow=unused")


def test_examples_compile_and_the_tour_runs(manual, rustc, member):
    programs = {source.stem: rustc(source) for source in (manual / "clients/rust/examples").glob("*.rs")}
    environment = {"KVFLEET_ENDPOINT": member.endpoint("acme"), "KVFLEET_TOKEN": member.tokens["acme"]}
    printed = subprocess.check_output([programs["tour"]], env=environment, text=True, timeout=TIMEOUT)
    assert "get: hello\n" in printed and "transaction: took the lock: true\n" in printed, printed
