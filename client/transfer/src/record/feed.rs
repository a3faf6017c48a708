//! Reads input on a separate thread, because reading standard input blocks. The thread stays a bounded amount ahead of
//! the sender.
//!
//! The thread hands over its records before it waits for more input. A typed line is therefore sent immediately, while
//! a file is sent in chunks.

use std::cell::RefCell;
use std::fs::File;
use std::io::{BufReader, Read};
use std::ops::ControlFlow;
use std::path::Path;
use std::rc::Rc;

use tokio::sync::mpsc;

use super::input::{self, InputFormat, Numbered, RecordOverrides, SizeLimit};
use super::split::InputError;

/// The number of input bytes read at a time. The records from one read go to the producer together, as a chunk; a
/// larger record gets its own chunk.
const CHUNK_BYTES: usize = 64 << 10;
/// How many chunks (groups of parsed records) the input thread can queue for the producer before it blocks.
const CHUNKS_WAITING: usize = 4;

#[derive(Debug, Default)]
pub struct Chunk {
    /// The parsed records, each with its line number in the input.
    pub records: Vec<Numbered>,
    /// The number of input bytes that were read for these records.
    pub bytes: u64,
    /// The number of line feeds in the input that was read for these records.
    pub(crate) line_feeds: u64,
}

/// The channel on which the input thread delivers groups of parsed records. An error is always the last item.
pub type Chunks = mpsc::Receiver<Result<Chunk, InputError>>;

#[derive(Debug)]
pub enum Source {
    /// Standard input.
    Stdin,
    /// A file and its length, if that is known.
    File(File, Option<u64>),
}

impl Source {
    /// Opens `path`.
    ///
    /// # Errors
    /// A message that names the path and the cause, if the file cannot be opened or is a directory.
    pub fn open(path: &Path) -> Result<Self, String> {
        let refuse = |error: std::io::Error| format!("cannot read '{}': {error}", path.display());
        let file = File::open(path).map_err(refuse)?;
        let metadata = file.metadata().map_err(refuse)?;
        if metadata.is_dir() {
            return Err(format!("cannot read '{}': it is a directory", path.display()));
        }
        Ok(Self::File(file, metadata.is_file().then_some(metadata.len())))
    }

    /// The length in bytes, if it is known.
    pub const fn length(&self) -> Option<u64> {
        match self {
            Self::Stdin => None,
            Self::File(_, length) => *length,
        }
    }
}

/// Starts a thread that parses the input from line `from_line` on. The thread ends when the returned receiver is
/// dropped.
pub fn start(
    source: Source,
    form: InputFormat,
    additions: RecordOverrides,
    bound: SizeLimit,
    from_line: u64,
) -> std::io::Result<Chunks> {
    let (sender, chunks) = mpsc::channel(CHUNKS_WAITING);
    let work = move || match source {
        Source::Stdin => feed(std::io::stdin().lock(), &form, &additions, bound, from_line, &sender),
        Source::File(file, _) => feed(file, &form, &additions, bound, from_line, &sender),
    };
    std::thread::Builder::new().name("input".to_owned()).spawn(work)?;
    Ok(chunks)
}

type Sender = mpsc::Sender<Result<Chunk, InputError>>;

fn feed(
    input: impl Read,
    form: &InputFormat,
    additions: &RecordOverrides,
    bound: SizeLimit,
    from_line: u64,
    sender: &Sender,
) {
    let chunk = Rc::new(RefCell::new(Chunk::default()));
    let ahead = SendBeforeRead { input, has_ended: false, chunk: Rc::clone(&chunk), sender };
    let outcome =
        input::read(BufReader::with_capacity(CHUNK_BYTES, ahead), form, additions, bound, from_line, |numbered| {
            chunk.borrow_mut().records.push(numbered);
            if sender.is_closed() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
    // If the receiver was dropped, the error is not needed.
    let _ = send_chunk(&chunk, sender);
    if let Err(error) = outcome {
        let _ = sender.blocking_send(Err(error));
    }
}

fn send_chunk(chunk: &RefCell<Chunk>, sender: &Sender) -> Result<(), std::io::Error> {
    if chunk.borrow().records.is_empty() {
        return Ok(());
    }
    let full = chunk.take();
    sender.blocking_send(Ok(full)).map_err(|_| std::io::Error::other("nobody listens"))
}

/// Wraps the input so that the records parsed so far go to the producer before each read, because a read may block. The
/// wrapper never reads again after the end of the input.
struct SendBeforeRead<'s, R> {
    input: R,
    /// Whether the input has reported its end. A terminal must not be read again after Ctrl-D: the read would wait for
    /// the next line.
    has_ended: bool,
    chunk: Rc<RefCell<Chunk>>,
    sender: &'s Sender,
}

impl<R: Read> Read for SendBeforeRead<'_, R> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        send_chunk(&self.chunk, self.sender)?;
        if self.has_ended {
            return Ok(0);
        }
        let taken = self.input.read(out)?;
        self.has_ended = taken == 0 && !out.is_empty();
        let mut chunk = self.chunk.borrow_mut();
        chunk.bytes += u64::try_from(taken).unwrap_or(u64::MAX);
        chunk.line_feeds += u64::try_from(memchr::memchr_iter(b'\n', &out[..taken]).count()).unwrap_or(u64::MAX);
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::super::row::ColumnMapping;
    use super::super::scan::Scan;
    use super::*;

    fn lines(input: impl Read + Send + 'static) -> Chunks {
        let (sender, chunks) = mpsc::channel(CHUNKS_WAITING);
        std::thread::spawn(move || {
            feed(input, &InputFormat::Lines, &RecordOverrides::default(), SizeLimit::of_batches(1 << 20), 1, &sender)
        });
        chunks
    }

    /// Each line is passed to the producer before the next line is read.
    #[test]
    fn lines_are_sent_at_once() {
        let (reader, mut writer) = std::io::pipe().unwrap();
        let mut chunks = lines(reader);
        for (number, text) in [(1, "a"), (2, "b")] {
            writeln!(writer, "{text}").unwrap();
            let chunk = chunks.blocking_recv().unwrap().unwrap();
            assert_eq!((chunk.records.len(), chunk.records[0].line, chunk.bytes, chunk.line_feeds), (1, number, 2, 1));
        }
        drop(writer);
        assert!(chunks.blocking_recv().is_none());
    }

    /// Every format stops at the first end-of-file, because a terminal reports Ctrl-D only once.
    #[test]
    fn first_end() {
        struct Typed(Vec<&'static [u8]>);
        impl Read for Typed {
            fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
                let line = self.0.remove(0);
                out[..line.len()].copy_from_slice(line);
                Ok(line.len())
            }
        }
        let csv = || InputFormat::Csv { mapping: ColumnMapping::default(), delimiter: None, infer: false };
        let template = |text: &str| InputFormat::Template(Scan::new(&text.parse().unwrap()).unwrap());
        for (typed, form) in [
            (vec![&b"a\n"[..]], InputFormat::Lines),
            // Ctrl-D within a line sends the line without a line feed. A second one is the end.
            (vec![b"a"], InputFormat::Lines),
            (vec![b"a\n"], InputFormat::Raw),
            (vec![b"{\"text\":\"a\"}\n"], InputFormat::Objects),
            (vec![b"[{\"text\":\"a\"}]\n"], InputFormat::Array),
            (vec![b"7\n"], InputFormat::JsonValues(ColumnMapping::default())),
            (vec![b"k\n", b"7\n"], csv()),
            (vec![b"k\n", b"7"], csv()),
            (vec![b"k\n", b"v\n"], template(r"%k\n%v\n")),
            (vec![b"<k>"], template(r"<%k>")),
        ] {
            let (sender, mut chunks) = mpsc::channel(CHUNKS_WAITING);
            let input = Typed([typed, vec![b"", b"rm -r *\n", b""]].concat());
            feed(input, &form, &RecordOverrides::default(), SizeLimit::of_batches(100), 1, &sender);
            drop(sender);
            let records: Vec<_> =
                std::iter::from_fn(|| chunks.blocking_recv()).flat_map(|chunk| chunk.unwrap().records).collect();
            assert_eq!(records.len(), 1, "{form:?}: {records:?}");
        }
    }

    /// The thread waits if chunks are not received, and ends after the receiver was dropped.
    #[test]
    fn bounded_reading() {
        struct Counted {
            read: Arc<AtomicUsize>,
            _alive: mpsc::UnboundedSender<()>,
        }
        impl Read for Counted {
            fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
                out.fill(b'\n');
                self.read.fetch_add(out.len(), Ordering::SeqCst);
                Ok(out.len())
            }
        }
        let read = Arc::<AtomicUsize>::default();
        let (alive, mut ended) = mpsc::unbounded_channel();
        let mut chunks = lines(Counted { read: Arc::clone(&read), _alive: alive });
        assert!(chunks.blocking_recv().unwrap().is_ok());
        drop(chunks);
        assert!(ended.blocking_recv().is_none(), "the thread has ended");
        assert!(read.load(Ordering::SeqCst) <= (CHUNKS_WAITING + 3) * CHUNK_BYTES);
    }

    /// An error comes after the records before it.
    #[test]
    fn errors_come_last() {
        let (sender, mut chunks) = mpsc::channel(CHUNKS_WAITING);
        std::thread::spawn(move || {
            feed(
                &b"{\"text\":\"a\"}\n{}\n"[..],
                &InputFormat::Objects,
                &RecordOverrides::default(),
                SizeLimit::of_batches(100),
                1,
                &sender,
            )
        });
        assert_eq!(chunks.blocking_recv().unwrap().unwrap().records.len(), 1);
        assert_eq!(chunks.blocking_recv().unwrap().unwrap_err().line, 2);
        assert!(chunks.blocking_recv().is_none());
    }

    /// The error for a missing file has its path.
    #[test]
    fn missing_file() {
        let folder = tempfile::tempdir().unwrap();
        assert!(Source::open(folder.path()).unwrap_err().contains("it is a directory"));
        let missing = folder.path().join("missing.csv");
        assert!(Source::open(&missing).unwrap_err().contains("missing.csv"));
    }
}
