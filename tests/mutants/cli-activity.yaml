name: the-console-renders-a-slow-key-as-html
proves: the key of a slow request stays text in the console
file: cli/src/console/page/slowlog.rs
find: "Some(key) => span.mono.exact { (view::marked(key)) },"
replace: "Some(key) => span.mono.exact { (maud::PreEscaped(key)) },"
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "console::page::slowlog"]
