//! Extracts the Swagger UI files that a member serves from the `utoipa-swagger-ui-vendored` archive into `OUT_DIR`.

use std::{
    env, fs,
    io::{self, Cursor, Write},
    path::PathBuf,
};

use anyhow::{Context, Result};
use flate2::{Compression, write::GzEncoder};
use utoipa_swagger_ui_vendored::SWAGGER_UI_VENDORED;
use zip::ZipArchive;

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").context("OUT_DIR is not set")?);
    let mut archive = ZipArchive::new(Cursor::new(SWAGGER_UI_VENDORED))?;
    // Named `swagger-ui-VERSION`.
    let root = archive
        .root_dir(|_| true)?
        .context("the Swagger UI archive has no root directory")?;
    let root = root.display().to_string();
    let mut read = |name: &str| -> Result<String> {
        let file = archive.by_name(&format!("{root}/{name}"));
        Ok(io::read_to_string(
            file.with_context(|| format!("{name} in the Swagger UI archive"))?,
        )?)
    };

    for name in ["swagger-ui-bundle.js", "swagger-ui.css"] {
        let text = read(&format!("dist/{name}"))?;
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        // Source maps are not served, so a reference to one would only cause a 404.
        for line in text.split_inclusive('\n').filter(|line| !is_source_map_reference(line)) {
            encoder.write_all(line.as_bytes())?;
        }
        fs::write(out_dir.join(format!("{name}.gz")), encoder.finish()?)?;
    }

    // The archive omits the notices of the bundled libraries, so the text points to where they are published.
    let license = format!(
        "{root}, https://github.com/swagger-api/swagger-ui\n{}\n\
         The notices of the bundled libraries are in swagger-ui-bundle.js.LICENSE.txt of the npm package swagger-ui-dist, at the same version.\n\n{}",
        read("NOTICE")?,
        read("LICENSE")?,
    );
    Ok(fs::write(out_dir.join("LICENSE.txt"), license)?)
}

fn is_source_map_reference(line: &str) -> bool {
    line.starts_with("/*# sourceMappingURL=") || line.starts_with("//# sourceMappingURL=")
}
