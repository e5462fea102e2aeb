//! Checks `tests/features.md` against the tests: every working feature is covered by a test, and no test names an unknown row.

#![allow(clippy::unwrap_used, reason = "a test may panic; its helper functions are not seen as tests")]

use std::{fs, path::Path};

use kvfleet_proof::features::{FeatureRow, covered_in_tree, covered_rows, parse_rows, report};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

fn page() -> String {
    fs::read_to_string(root().join("tests/features.md")).unwrap()
}

#[test]
fn every_working_feature_is_covered_by_a_test() {
    let (rows, covered) = (parse_rows(&page()).unwrap(), covered_in_tree(root()).unwrap());
    let works = rows.iter().filter(|(_, row)| row.works()).map(|(number, _)| *number);
    let untested: Vec<_> = works.filter(|number| !covered.contains(number)).collect();
    assert!(
        untested.is_empty(),
        "tests/features.md lists rows {untested:?} as working, but no test `covers` them"
    );
    let unknown: Vec<_> = covered.iter().filter(|number| !rows.contains_key(number)).collect();
    assert!(
        unknown.is_empty(),
        "tests cover rows {unknown:?}, which tests/features.md does not have"
    );
}

/// This test covers rows 27, 124 of `tests/features.md`.
#[test]
fn every_feature_has_a_valid_state_and_existing_pages() {
    for (number, FeatureRow { state, pages, .. }) in parse_rows(&page()).unwrap() {
        let is_valid = ["works", "planned"].contains(&state.as_str()) || state.starts_with("partly: ");
        assert!(
            is_valid,
            "row {number}: `{state}` is neither `works`, `planned` nor `partly: what is missing`"
        );
        assert!(
            state == "planned" || !pages.is_empty(),
            "row {number}: add a link to the documentation"
        );
        for link in pages.split("](").skip(1) {
            let file = link.split([')', '#']).next().unwrap();
            assert!(root().join("proof").join(file).exists(), "row {number}: {file} does not exist");
        }
    }
}

#[test]
fn row_list_ends_after_its_last_number() {
    // Split into pieces, so that this file does not count as covering these rows.
    let text = ["/// A test. covers row", " 11\n/// (covers row", "s 8, 9). Row 10."].concat();
    assert_eq!(covered_rows(&text).collect::<Vec<_>>(), [11, 8, 9]);
}

/// A row without a test counts as missing, regardless of its state.
#[test]
fn report_counts_tested_features_and_lists_the_rest() {
    let directory = std::env::temp_dir().join(format!("kvfleet-features-{}", std::process::id()));
    fs::create_dir_all(directory.join("proof")).unwrap();
    let table = "| # | what |\n| 1 | read | works | x |\n| 2 | write | works | x |\n| 3 | fly | planned | |\n";
    fs::write(directory.join("tests/features.md"), table).unwrap();
    fs::write(directory.join("test.rs"), ["/// covers row", " 1"].concat()).unwrap();
    let output = report(&directory);
    fs::remove_dir_all(&directory).unwrap();
    assert_eq!(
        output.unwrap(),
        "1 / 3 features work and are tested\n   2  write (not covered by a test)\n   3  fly (planned)\n"
    );
}
