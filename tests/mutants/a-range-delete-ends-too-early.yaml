proves: a range delete hides records until the last of them is removed
file: node/src/state/view/ranges.rs
find: "if scanned == MAX_SCAN_ROWS || !visit(key, &header) {"
replace: |-
  if !visit(key, &header) {
                  break;
              }
              if scanned == MAX_SCAN_ROWS {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::ranges"]
