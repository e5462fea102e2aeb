proves: a browser does not run a stored value on the origin of Swagger UI
file: node/src/http/resource/get.rs
find: |2-
  !content_type.contains(',')
replace: |2-
  !content_type.is_empty()
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::representations::browser"]
