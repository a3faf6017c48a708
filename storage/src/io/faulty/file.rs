//! Open files and locks of the simulated disk.

use std::io;
use std::path::PathBuf;

use super::contents::Change;
use super::plan::Operation;
use super::{Faulty, Step, power_is_out};
use crate::io::{File, Lock};

/// An open file on the simulated disk. It stays readable after the file is deleted.
#[derive(Debug)]
pub(super) struct FaultyFile {
    pub(super) disk: Faulty,
    pub(super) inode: u64,
}

impl File for FaultyFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let mut state = self.disk.state();
        state.check_failure(Operation::Read)?;
        let contents = state.contents(self.inode)?;
        let start = usize::try_from(position).map_err(io::Error::other)?.min(contents.now.len());
        let n = buf.len().min(contents.now.len() - start);
        buf[..n].copy_from_slice(&contents.now[start..start + n]);
        Ok(n)
    }

    fn try_read_at(&self, buf: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        self.read_at(buf, position).map(Some)
    }

    fn write_all_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        self.disk.stall(|plan| plan.write_delay);
        let mut state = self.disk.state();
        let position = usize::try_from(position).map_err(io::Error::other)?;
        let mut bytes = parts.concat();
        let failure = match state.step(Operation::Write)? {
            Step::Done => {
                let room = state.room();
                let growth = (position + bytes.len()).saturating_sub(state.contents(self.inode)?.now.len()) as u64;
                if growth > room {
                    // The part that fits is written, as on a real disk.
                    let fits = bytes.len() - usize::try_from(growth - room).unwrap_or(bytes.len()).min(bytes.len());
                    bytes.truncate(fits);
                    Some(io::ErrorKind::StorageFull)
                } else {
                    None
                }
            }
            Step::Cut => {
                // Any part of the write may reach the disk.
                state.date(self.inode);
                state.contents(self.inode)?.may_change(Change::Write { position, bytes });
                return Err(power_is_out());
            }
            Step::Failed(kind) => {
                bytes.truncate(state.part_of(bytes.len()));
                Some(kind)
            }
        };
        if !bytes.is_empty() {
            state.contents(self.inode)?.change(Change::Write { position, bytes });
            state.date(self.inode);
        }
        failure.map_or(Ok(()), |kind| Err(kind.into()))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.stall(|plan| plan.sync_delay);
        let mut state = self.disk.state();
        let state = &mut *state;
        state.sync_count += 1;
        match state.step(Operation::Sync)? {
            Step::Done => state.contents(self.inode)?.sync(),
            Step::Cut => return Err(power_is_out()),
            Step::Failed(kind) => {
                if state.plan.seed != 0 {
                    let contents = state.files.get_mut(&self.inode).ok_or(io::ErrorKind::NotFound)?;
                    contents.fail_sync(&mut state.random);
                }
                return Err(kind.into());
            }
        }
        Ok(())
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        let change = Change::SetLen(usize::try_from(bytes).map_err(io::Error::other)?);
        match state.step(Operation::SetLength)? {
            Step::Done => {
                state.contents(self.inode)?.change(change);
                state.date(self.inode);
            }
            Step::Cut => {
                state.contents(self.inode)?.may_change(change);
                return Err(power_is_out());
            }
            Step::Failed(kind) => return Err(kind.into()),
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.disk.state().contents(self.inode)?.now.len() as u64)
    }

    fn set_modified(&self, millis: i64) -> io::Result<()> {
        self.disk.state().modified.insert(self.inode, millis);
        Ok(())
    }
}

/// A lock on a file.
#[derive(Debug)]
pub(super) struct FaultyLock {
    pub(super) disk: Faulty,
    pub(super) path: PathBuf,
}

impl Lock for FaultyLock {}

impl Drop for FaultyLock {
    fn drop(&mut self) {
        self.disk.state().locked.retain(|p| *p != self.path);
    }
}
