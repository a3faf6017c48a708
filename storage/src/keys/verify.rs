//! Checks the checksums of a key index's files without opening the index, for `tidegate log verify`.

use std::path::{Path, PathBuf};

use super::load::index_files;
use super::page::Page;
use super::run::{Footer, PAGE_BYTES_MAX};
use crate::Error;
use crate::io::{Io, read_exact_at};

/// Finds the damaged runs in a partition's directory. Returns each one's path and the position of the damage.
///
/// # Errors
/// [`Error::Io`].
pub(crate) fn damaged_runs(io: &dyn Io, directory: &Path) -> Result<Vec<(PathBuf, u64)>, Error> {
    let mut damaged = Vec::new();
    for file in index_files(io, directory)?.into_iter().filter(|file| file.is_complete) {
        match verify_run(io, &file.path) {
            Err(Error::Corrupt { position, .. }) => damaged.push((file.path, position)),
            Err(error) if error.is_damage() => damaged.push((file.path, 0)),
            // A running node removes runs after it has merged them.
            Err(error) if error.is_missing() => {}
            verified => verified?,
        }
    }
    Ok(damaged)
}

fn verify_run(io: &dyn Io, path: &Path) -> Result<(), Error> {
    let file = io.open(path).map_err(Error::io("open", path))?;
    let length = file.len().map_err(Error::io("read the length of", path))?;
    let footer = Footer::read(file.as_ref(), length, path)?;

    // Each page that is yet to be read, with the number of levels from it down to the leaves.
    let mut pending = Vec::from_iter((footer.height > 0).then_some((footer.root, footer.height)));
    while let Some((pointer, levels)) = pending.pop() {
        let position = pointer.position;
        let available = length.saturating_sub(position).min(PAGE_BYTES_MAX);
        let mut bytes = vec![0; usize::try_from(pointer.length.min(available)).unwrap_or_default()];
        read_exact_at(file.as_ref(), &mut bytes, position).map_err(Error::io("read", path))?;

        let Some(page) = Page::parse(bytes, position) else {
            let reason = "a page of the key index is damaged".to_owned();
            return Err(Error::Corrupt { path: path.to_owned(), position, reason });
        };
        if levels > 1 {
            pending.extend((0..page.items()).rev().map(|index| (page.item(index).child().0, levels - 1)));
        }
    }
    Ok(())
}
