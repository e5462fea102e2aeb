//! Runs `mutations` on a small crate.

use std::{fs, os::unix::fs::PermissionsExt, process::Command};

use anyhow::Result;

const SOURCE: &str = r#"
const FACTOR: u32 = 2;

pub fn double(number: u32) -> u32 {
    number * FACTOR
}

#[test]
fn asserts() {
    assert_eq!(double(2), 4);
}

#[test]
fn waits() {
    assert!(double(2) == 4, "timed out");
}

#[test]
fn is_broken() {
    assert_eq!(double(2), 5);
}
"#;

/// Name, text to find, replacement, test, more fields, and the start of the expected line.
#[rustfmt::skip]
const CASES: [[&str; 6]; 9] = [
    ["body", "* FACTOR", "* 3", "asserts", "", "caught body by asserts"],
    ["constant", "= 2;", "= 3;", "asserts", "", "caught constant by asserts"],
    ["equal", "* FACTOR", "+ FACTOR", "asserts", "", "MISSED equal: its tests pass"],
    ["wait", "* FACTOR", "* 3", "waits", "", "MISSED wait: no assertion failed"],
    ["hang", "* FACTOR", "; loop { std::thread::park() }", "asserts", "minutes: 0", "MISSED hang: no assertion failed"],
    ["crash", "* FACTOR", "; std::process::exit(3)", "asserts", "", "MISSED crash: no assertion failed"],
    ["broken", "* FACTOR", "* 3", "is_broken", "", "MISSED broken: is_broken also fails without the mutant"],
    ["untested", "* FACTOR", "* 3", "absent", "", "MISSED untested: check: no test matches"],
    ["invalid", "= 2;", "= true;", "asserts", "", "MISSED invalid: dev/cargo failed"],
];

#[test]
fn mutant_is_caught_only_by_an_assertion_that_holds_without_it() -> Result<()> {
    let root = tempfile::tempdir()?;
    let target = tempfile::tempdir()?;
    let mutants = CASES.map(|[name, find, replace, test, more, _]| {
        let check = format!("[cargo, test, --locked, -p, sample, --lib, --, {test}]");
        format!("---\nname: {name}\nproves: p\nfile: src/lib.rs\nfind: {find:?}\nreplace: {replace:?}\ncheck: {check}\n{more}\n")
    });
    for directory in ["src", "dev", "tests/mutants"] {
        fs::create_dir_all(root.path().join(directory))?;
    }
    for (name, text) in [
        ("Cargo.toml", "[package]\nname = 'sample'\nedition = '2024'\n[workspace]\n"),
        ("src/lib.rs", SOURCE),
        ("dev/cargo", concat!("#!/bin/sh\nexec '", env!("CARGO"), "' \"$@\"\n")),
        ("tests/mutants/all.yaml", &mutants.concat()),
    ] {
        fs::write(root.path().join(name), text)?;
    }
    fs::set_permissions(root.path().join("dev/cargo"), PermissionsExt::from_mode(0o755))?;
    assert!(Command::new("git").arg("init").current_dir(&root).output()?.status.success());

    let mut runner = Command::new(env!("CARGO_BIN_EXE_mutations"));
    let output = runner.current_dir(&root).env("CARGO_TARGET_DIR", target.path()).output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    for [.., expected] in CASES {
        assert!(text.contains(expected), "{expected}:\n{text}");
    }
    assert!(text.ends_with("2 of 9 mutants caught\n") && !output.status.success(), "{text}");
    assert_eq!(fs::read_to_string(root.path().join("src/lib.rs"))?, SOURCE);
    Ok(())
}
