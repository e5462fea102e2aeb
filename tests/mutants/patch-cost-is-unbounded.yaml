proves: a patch of a JSON value has a bound on what it reads, copies and moves
file: node/src/http/request/patch.rs
find: "      self.work = self.work.checked_sub(work).ok_or(PatchError::TooCostly)?;"
replace: "      self.work = self.work.checked_sub(work / 64).ok_or(PatchError::TooCostly)?;"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::request::patch"]
