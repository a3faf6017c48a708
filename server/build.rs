//! Lists the compressed files of the web console for `include_bytes!`. `web-console/build.sh` makes them; without them,
//! the binary has no console.

use std::fmt::Write as _;
use std::path::Path;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let root =
        Path::new(&env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).with_file_name("web-console").join("dist");
    // Cargo would run this script for every build if the folder were missing.
    let _ = fs::create_dir_all(&root);
    println!("cargo::rerun-if-changed={}", root.display());
    let mut list = String::new();
    for folder in ["", "assets/"] {
        for entry in fs::read_dir(root.join(folder)).into_iter().flatten() {
            let entry = entry?;
            if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".gz") {
                let _ = writeln!(
                    list,
                    "({:?}, include_bytes!({:?})),",
                    format!("{folder}{name}"),
                    entry.path().display().to_string()
                );
            }
        }
    }
    fs::write(Path::new(&env::var_os("OUT_DIR").unwrap_or_default()).join("console.rs"), format!("&[{list}]"))
}
