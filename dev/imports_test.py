"""`python3 dev/imports_test.py`: dev/imports on a crate of a few lines."""
import contextlib
import importlib.machinery
import importlib.util
import io
import sys
import tempfile
import unittest
from pathlib import Path

sys.dont_write_bytecode = True
loader = importlib.machinery.SourceFileLoader("imports", str(Path(__file__).with_name("imports")))
imports = importlib.util.module_from_spec(importlib.util.spec_from_loader("imports", loader))
loader.exec_module(imports)

CRATE = {
    "lib.rs": "mod http; mod raft; mod state; pub struct Shared;",
    "http.rs": 'use crate::{Shared, raft::{Group, log::{self, Entry as E}}}; const HELP: &str = "use {name} instead; or {x};";',
    "raft.rs": "mod log; mod read; pub struct Group;",
    "raft/log.rs": "use std::fmt; use crate::state; // use super::read;",
    "raft/read.rs": "use super::{Group, log}; fn f() { crate::state::now() }",
    "state.rs": "fn f() { crate::raft::Group; }\n#[cfg(test)]\nmod tests { use crate::http; }",
    "state/tests/all.rs": "use crate::http;",
    "bin/tool.rs": "use crate::http;",
}


class Imports(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        imports.ROOT = Path(folder.name)
        for name, text in CRATE.items():
            file = imports.ROOT / "sample/src" / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
        self.arrows = imports.imports(imports.ROOT / "sample/src")

    def test_a_name_is_imported_from_the_deepest_file_on_its_path(self):
        raft, log, read, state = ("raft",), ("raft", "log"), ("raft", "read"), ("state",)
        wanted = {(): set(), ("http",): {raft, log}, raft: set(), log: {state}, read: {raft, log, state}, state: {raft}}
        self.assertEqual(self.arrows, wanted)

    def test_a_path_that_starts_with_a_child_module_is_an_import(self):
        source = imports.ROOT / "sample/src"
        (source / "raft.rs").write_text("use std::{read::Other}; pub struct Group(log::Entry, other::read::Index);")
        self.assertEqual(imports.imports(source)["raft",], {("raft", "log")})

    def test_a_path_continues_the_use_that_names_its_start(self):
        source = imports.ROOT / "sample/src"
        (source / "http.rs").write_text("use crate::raft::{self}; fn f(entry: raft::log::Entry) {}")
        self.assertEqual(imports.imports(source)["http",], {("raft",), ("raft", "log")})

    def test_the_prefix_of_braces_is_no_import(self):
        source = imports.ROOT / "sample/src"
        (source / "http.rs").write_text("use crate::raft::{log::Entry, read};")
        self.assertEqual(imports.imports(source)["http",], {("raft", "log"), ("raft", "read")})

    def test_a_circle_is_what_reaches_itself(self):
        self.assertEqual(imports.circles(self.arrows), [])
        self.arrows["raft",].add(("raft", "log"))
        self.assertEqual(imports.circles(self.arrows), [[("raft",), ("raft", "log"), ("state",)]])

    def test_what_fewer_imports_do_runs_back_up(self):
        self.assertEqual(imports.all_back_up(self.arrows), {(): {("state", "raft"): 1}, ("raft",): {("read", ""): 1}})

    def test_a_bound_is_kept_or_told_in_a_sentence(self):
        self.assertIsNone(imports.hold(*imports.bound("sample=0,0,1")))
        self.assertIn("of the arrows between its folders 1 run back up, and 0 may", imports.hold(*imports.bound("sample=0,0,0")))
        (imports.ROOT / "sample/src/raft.rs").write_text("pub use log::Entry;")
        self.assertIsNone(imports.hold(*imports.bound("sample=50,3")))
        self.assertIn("3 of its 6 files import each other in circles, and 49% may", imports.hold(*imports.bound("sample=49,3")))
        self.assertIn("a circle has 3 files, and 2 may", imports.hold(*imports.bound("sample=50,2")))

    def test_a_drawing_has_the_arrows_between_folders(self):
        with contextlib.redirect_stdout(io.StringIO()) as drawn:
            imports.draw("sample")
            imports.draw("sample/raft")
        self.assertEqual(drawn.getvalue().split("\n"), [
            "flowchart TD", "  http --> raft", "  raft --> state", "  state -. back up .-> raft",
            "flowchart TD", "  read -. back up .-> raft.rs", "  read --> log", ""])


if __name__ == "__main__":
    unittest.main()
