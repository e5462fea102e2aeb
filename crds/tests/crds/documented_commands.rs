//! Checks that commands in docs, chart notes, scripts and status messages select only kvfleet's objects.

use std::{fs, path::Path};

/// Helm gives `app.kubernetes.io/instance` to the objects of every release, and other products have a kind named Tenant.
fn is_ambiguous(line: &str) -> bool {
    let Some((_, command)) = line.split_once("kubectl ") else {
        return false;
    };
    let is_selected = command.contains("app.kubernetes.io/instance=") && (command.contains(" -l") || command.contains(" --selector"));
    let is_narrowed = ["managed-by=kvfleet-operator", "name=kvnode", "kvfleet.dev/"].map(|label| command.contains(label));
    let mut kinds = command.split([' ', ',', '/', '`']);
    let deletes_tenants = command.contains("delete ") && kinds.any(|kind| ["tenant", "tenants"].contains(&kind));
    (is_selected && !is_narrowed.contains(&true)) || deletes_tenants
}

fn scan(path: &Path, found: &mut Vec<String>) {
    if path.is_dir() {
        fs::read_dir(path).unwrap().for_each(|entry| scan(&entry.unwrap().path(), found));
    } else if let Ok(text) = fs::read_to_string(path) {
        let commands = text.lines().map(|line| line.split("  #").next().unwrap());
        found.extend(
            commands
                .filter(|line| is_ambiguous(line))
                .map(|line| format!("{}: {line}", path.display())),
        );
    }
}

#[test]
fn no_documented_command_selects_the_objects_of_another_product() {
    assert!(is_ambiguous("kubectl delete pvc -l app.kubernetes.io/instance=prod") && is_ambiguous("kubectl delete tenant acme"));
    let mut found = Vec::new();
    for path in ["README.md", "Makefile", "docs", "charts", "dev", "examples", "operator/src"] {
        scan(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path), &mut found);
    }
    assert!(found.is_empty(), "{found:#?}");
}
