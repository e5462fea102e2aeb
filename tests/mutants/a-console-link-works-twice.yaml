proves: a code that was visible in a browser's command line is useless after its first use
file: cli/src/console/access.rs
find: codes.browser.take_if(|(code, _)| self.matches(code, given))?
replace: codes.browser.clone().filter(|(code, _)| self.matches(code, given))?
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "console::access::tests::code_works_once"]
