proves: a log that lost a tail which it had acknowledged is refused, not served
file: node/src/log/recovery.rs
find: "    if replay.group < mark.group || (replay.group == mark.group && replay.meta.last != mark.last) {"
replace: |2-
      if false {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::damage"]
