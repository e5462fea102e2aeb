//! Opens the console in a browser. Other users can read a command line, so the browser gets a private file that redirects to the link.

use std::io::{self, Write};

use maud::{DOCTYPE, html};
use tempfile::NamedTempFile;

use super::access::BROWSER_CODE_LIFETIME;
use crate::output::Output;

/// Returns when the link has expired. The file is removed then, or when the future is dropped.
pub async fn open(link: &str, output: Output) {
    let file = match write_redirect(link) {
        Ok(file) => file,
        Err(error) => return output.note(format_args!("Cannot write a file in TMPDIR ({error}): open the link yourself.")),
    };

    // Some launchers return only when the browser exits.
    let path = file.path().to_owned();
    std::thread::spawn(move || {
        if open::that(path).is_err() {
            output.note("Cannot start a browser: open the link yourself.");
        }
    });
    tokio::time::sleep(BROWSER_CODE_LIFETIME).await;
}

/// A temporary file has mode 0600.
fn write_redirect(link: &str) -> io::Result<NamedTempFile> {
    let page = html! {
        (DOCTYPE)
        meta charset="utf-8";
        meta http-equiv="refresh" content=(format!("0;url={link}"));
        title { "kvfleet console" }
        a href=(link) { "Open the console" }
    };
    let mut file = tempfile::Builder::new().prefix("kvfleet-console-").suffix(".html").tempfile()?;
    file.write_all(page.into_string().as_bytes())?;
    Ok(file)
}
