//! Raises the limit of open files, and divides it among its uses.
//!
//! A partition that is being written keeps its active segment open, a connection its socket, and a response the
//! segments that it sends. Each use gets its own part of the limit. Without this division, one use could leave no file
//! descriptor for a new segment or a health check.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tidegate_types::Limits;

/// The file descriptors reserved for the node itself: the metadata store (64), the segments being read (256),
/// connections to other nodes, and checkpoints.
const OWN: usize = 384;
/// The limit of open files that some systems (macOS) enforce although they report no limit.
const UNREPORTED_MAX: u64 = 10_240;

/// Raises this process's soft limit of open files to its hard limit. Returns the new limit; `None` means no limit.
pub(crate) fn raise() -> Option<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let soft = current?;
    if maximum == current {
        return current;
    }
    let unreported = (maximum.is_none() && soft < UNREPORTED_MAX).then_some(Some(UNREPORTED_MAX));
    for target in [maximum].into_iter().chain(unreported) {
        match setrlimit(Resource::Nofile, Rlimit { current: target, maximum }) {
            Ok(()) => return target,
            Err(error) => tracing::debug!(%error, ?target, "the limit of open files was not raised"),
        }
    }
    current
}

/// Lowers `limits` so that the node needs at most `open_files` file descriptors.
///
/// Some descriptors are reserved for the node itself. Of the others, up to a sixteenth is for files that responses read
/// from, and up to another sixteenth for webhook connections. The rest is split equally between client connections and
/// partitions. If the configured limit on connections is less than their half, partitions can use the difference, and
/// vice versa.
pub(crate) fn divide(limits: &Limits, open_files: Option<u64>) -> Limits {
    let mut shared = limits.clone();
    if let Some(open_files) = open_files {
        let open_files = usize::try_from(open_files).unwrap_or(usize::MAX);
        let own = OWN.min(open_files / 4);
        shared.cached_files = limits.cached_files * own / OWN;

        let free = open_files - own;
        shared.response_files = limits.response_files.min(free / 16);
        shared.push_connections = limits.push_connections.min(free / 16);

        let free = free - shared.response_files - shared.push_connections;
        shared.connections = limits.connections.min((free / 2).max(free.saturating_sub(limits.partitions))).max(1);
        shared.partition_files = limits.partition_files.min(free - free.min(shared.connections)).max(1);
    }
    shared
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parts never add up to more than the limit, and each is at least 1.
    #[test]
    fn files_are_divided() {
        let few_partitions = divide(&Limits { partitions: 744, ..Limits::default() }, Some(20_000));
        assert_eq!((few_partitions.connections, few_partitions.partition_files), (16_420, 744));
        let of = |open_files: u64, connections: usize| {
            let shared = divide(&Limits { connections, ..Limits::default() }, Some(open_files));
            (shared.connections, shared.partition_files)
        };
        assert_eq!(of(1_024, 20_000), (336, 336));
        assert_eq!([400, 1_536].map(|files| divide(&Limits::default(), Some(files)).cached_files), [66, 256]);
        assert_eq!(of(1_024, 100), (100, 572));
        assert_eq!(of(20_000, 20_000), (8_582, 8_582));
        assert_eq!(of(524_288, 20_000), (20_000, 200_000));
        for open_files in 4..3_000 {
            let Limits { connections, partition_files, response_files, push_connections, .. } =
                divide(&Limits::default(), Some(open_files));
            assert!(
                connections > 0
                    && partition_files > 0
                    && (connections + partition_files + response_files + push_connections) as u64 <= open_files,
                "{open_files}"
            );
        }
        let limits = Limits::default();
        assert_eq!(divide(&limits, None), limits);
    }

    /// The soft limit is the hard limit afterwards.
    #[test]
    fn the_limit_is_raised() {
        let before = getrlimit(Resource::Nofile);
        setrlimit(
            Resource::Nofile,
            Rlimit { current: before.maximum.map(|maximum| maximum - 1), maximum: before.maximum },
        )
        .unwrap();
        assert_eq!(raise(), before.maximum);
        assert_eq!(getrlimit(Resource::Nofile).current, before.maximum);
    }
}
