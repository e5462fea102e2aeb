proves: the console changes the TTL only of the revision that its dialog showed
file: cli/src/console/edit.rs
find: |-
  .header("prefer", "return=minimal");
          match send(request.header("if-match", entity_tag(revision)?)).await {
replace: |-
  .header("prefer", "return=minimal");
          match send(entity_tag(revision).map(|_| request)?).await {
prepare: [[make, programs]]
check: [cli/tests/run, local/test_console_server.py, -k, ttl_edit]
