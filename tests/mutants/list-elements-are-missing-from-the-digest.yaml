proves: list elements that are lost or changed on disk are detected
file: node/src/state/list.rs
find: |2-
            && (next, sum) != (rows.end, rows.sum)
replace: |2-
            && next != rows.end
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::list"]
