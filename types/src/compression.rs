//! The codecs for a batch's records. Decompression never trusts the sizes in the data.

use std::io::{Read, Write};

/// The codec of a batch: the low three bits of its attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[repr(u8)]
pub enum Codec {
    /// No compression.
    #[default]
    None = 0,
    /// A gzip stream.
    Gzip = 1,
    /// Snappy in the framing of the library xerial. Plain snappy can be read as well.
    Snappy = 2,
    /// An LZ4 frame of independent 64 KiB blocks.
    Lz4 = 3,
    /// A zstd frame.
    Zstd = 4,
}

/// Why data could not be decompressed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CompressionError {
    /// The decompressed data is larger than the limit.
    #[error("the compressed data is too large: it decompresses to more than {limit} bytes")]
    TooLarge {
        /// The limit on the decompressed size, in bytes.
        limit: usize,
    },
    /// The data is not valid for its codec.
    #[error("decompression failed, because the {codec:?} data is malformed: {detail}")]
    Malformed {
        /// The codec of the batch.
        codec: Codec,
        /// The decoder's error.
        detail: String,
    },
}

/// The base-2 logarithm of the largest zstd window that is accepted, as in Kafka. Compression level 22 needs a window
/// of this size. The decoder reserves the window up front, but uses only as much of that memory as there is data.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;

const LZ4_MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
/// The flag in an LZ4 frame that says that each block can be decompressed independently.
const LZ4_INDEPENDENT_BLOCKS: u8 = 1 << 5;

const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// The default block size of xerial snappy-java, whose framing Kafka uses for Snappy.
const XERIAL_BLOCK_BYTES: usize = 32 << 10;

impl Codec {
    /// All codecs.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Reads the codec from the low three bits of a batch's attributes; `None` for numbers without a codec.
    pub const fn from_attributes(attributes: i16) -> Option<Self> {
        match attributes & 0b111 {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// The name in `compression.type`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "uncompressed",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Compresses `data` with the codec's default level.
    ///
    /// # Errors
    /// The compression library fails.
    pub fn compress(self, data: &[u8]) -> std::io::Result<Vec<u8>> {
        let out = Vec::with_capacity(data.len() / 2 + 64);
        match self {
            Self::None => Ok(data.to_vec()),
            Self::Gzip => {
                let mut encoder = flate2::write::GzEncoder::new(out, flate2::Compression::default());
                encoder.write_all(data)?;
                encoder.finish()
            }
            Self::Snappy => xerial_compress(data, out),
            Self::Lz4 => {
                let info = lz4_flex::frame::FrameInfo::new()
                    .block_size(lz4_flex::frame::BlockSize::Max64KB)
                    .block_mode(lz4_flex::frame::BlockMode::Independent);
                let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, out);
                encoder.write_all(data)?;
                encoder.finish().map_err(std::io::Error::other)
            }
            Self::Zstd => {
                let mut encoder = zstd::stream::write::Encoder::new(out, 3)?;
                encoder.write_all(data)?;
                encoder.finish()
            }
        }
    }

    /// Decompresses `data` to at most `limit` bytes.
    ///
    /// # Errors
    /// [`CompressionError::TooLarge`] as soon as the output exceeds `limit` bytes. At most `limit` bytes and the
    /// decoder's window are allocated.
    pub fn decompress(self, data: &[u8], limit: usize) -> Result<Vec<u8>, CompressionError> {
        match self {
            Self::None => {
                if data.len() > limit {
                    return Err(CompressionError::TooLarge { limit });
                }
                Ok(data.to_vec())
            }
            Self::Gzip => self.read_bounded(flate2::bufread::MultiGzDecoder::new(data), data.len(), limit),
            Self::Snappy => snappy_decompress(data, limit),
            Self::Lz4 => self.read_bounded(lz4_flex::frame::FrameDecoder::new(data), data.len(), limit),
            Self::Zstd => {
                let mut decoder = zstd::stream::read::Decoder::with_buffer(data).map_err(|e| self.malformed(&e))?;
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX).map_err(|e| self.malformed(&e))?;
                self.read_bounded(decoder, data.len(), limit)
            }
        }
    }

    /// Refuses framings that [`Codec::decompress`] can read, but Kafka's readers cannot: LZ4 frames with blocks that
    /// depend on each other.
    pub(crate) fn check_framing(self, data: &[u8]) -> Result<(), CompressionError> {
        let flags = data.strip_prefix(&LZ4_MAGIC).and_then(|rest| rest.first());
        if self == Self::Lz4 && flags.is_none_or(|flags| flags & LZ4_INDEPENDENT_BLOCKS == 0) {
            return Err(self.malformed(&"Kafka's readers need an LZ4 frame with independent blocks"));
        }
        Ok(())
    }

    fn read_bounded(self, decoder: impl Read, compressed: usize, limit: usize) -> Result<Vec<u8>, CompressionError> {
        // The first allocation depends on the size of the compressed data, not on any size in it.
        let mut out = Vec::with_capacity(compressed.saturating_mul(3).min(limit));
        decoder.take(limit as u64 + 1).read_to_end(&mut out).map_err(|e| self.malformed(&e))?;
        if out.len() > limit {
            return Err(CompressionError::TooLarge { limit });
        }
        Ok(out)
    }

    fn malformed(self, error: &dyn std::fmt::Display) -> CompressionError {
        CompressionError::Malformed { codec: self, detail: error.to_string() }
    }
}

/// Compresses `data` in the Snappy framing that Kafka uses (xerial): magic bytes, version 1 and oldest compatible
/// version 1, then blocks that each consist of a big-endian length and plain Snappy data.
fn xerial_compress(data: &[u8], mut out: Vec<u8>) -> std::io::Result<Vec<u8>> {
    out.extend(XERIAL_MAGIC);
    out.extend(1_u32.to_be_bytes());
    out.extend(1_u32.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for block in data.chunks(XERIAL_BLOCK_BYTES) {
        let compressed = encoder.compress_vec(block).map_err(std::io::Error::other)?;
        let length = u32::try_from(compressed.len()).map_err(std::io::Error::other)?;
        out.extend(length.to_be_bytes());
        out.extend(compressed);
    }
    Ok(out)
}

fn snappy_decompress(data: &[u8], limit: usize) -> Result<Vec<u8>, CompressionError> {
    let mut out = Vec::new();
    let Some(mut rest) = data.strip_prefix(&XERIAL_MAGIC) else {
        snappy_block(data, limit, &mut out)?;
        return Ok(out);
    };
    rest = rest.get(8..).ok_or_else(|| Codec::Snappy.malformed(&"the header is cut short"))?;
    while !rest.is_empty() {
        let (length, after) =
            rest.split_first_chunk::<4>().ok_or_else(|| Codec::Snappy.malformed(&"a block's length is cut short"))?;
        let length = u32::from_be_bytes(*length) as usize;
        let (block, after) =
            after.split_at_checked(length).ok_or_else(|| Codec::Snappy.malformed(&"a block is cut short"))?;
        snappy_block(block, limit, &mut out)?;
        rest = after;
    }
    Ok(out)
}

fn snappy_block(block: &[u8], limit: usize, out: &mut Vec<u8>) -> Result<(), CompressionError> {
    let stated = snap::raw::decompress_len(block).map_err(|e| Codec::Snappy.malformed(&e))?;
    if stated > limit.saturating_sub(out.len()) {
        return Err(CompressionError::TooLarge { limit });
    }
    // A block of n bytes has at most about 21 n bytes of data. A larger number is wrong, and must not lead to an
    // allocation.
    if stated > block.len().saturating_mul(32) {
        return Err(Codec::Snappy.malformed(&"a block states an impossible length"));
    }
    let start = out.len();
    out.resize(start + stated, 0);
    snap::raw::Decoder::new().decompress(block, &mut out[start..]).map_err(|e| Codec::Snappy.malformed(&e))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(crate::test_volume(32, 256)))]

        /// Every codec decompresses what it has compressed, and returns an error if the limit is one byte too low.
        #[test]
        fn round_trip_within_the_bound(
            data in proptest::collection::vec(any::<u8>(), 0..100_000),
            repeat in 1_usize..4,
        ) {
            let data = data.repeat(repeat);
            for codec in Codec::ALL {
                let compressed = codec.compress(&data).unwrap();
                prop_assert_eq!(&codec.decompress(&compressed, data.len()).unwrap(), &data);
                if !data.is_empty() {
                    let refused = codec.decompress(&compressed, data.len() - 1);
                    prop_assert_eq!(refused, Err(CompressionError::TooLarge { limit: data.len() - 1 }));
                }
            }
        }

        /// Any bytes give an error or some data, never a panic.
        #[test]
        fn garbage_is_an_error(data: Vec<u8>) {
            for codec in Codec::ALL {
                let _ = codec.decompress(&data, 1 << 16);
                let mut framed = XERIAL_MAGIC.to_vec();
                framed.extend(&data);
                let _ = codec.decompress(&framed, 1 << 16);
            }
        }
    }

    /// Data that would decompress to more than the limit is refused.
    #[test]
    fn bombs_are_stopped() {
        let zeros = vec![0; 64 << 20];
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let bomb = codec.compress(&zeros).unwrap();
            assert_eq!(
                codec.decompress(&bomb, 1 << 20),
                Err(CompressionError::TooLarge { limit: 1 << 20 }),
                "{codec:?}"
            );
        }
    }

    /// Zstd's largest window is accepted, and an LZ4 frame whose blocks depend on each other is not.
    #[test]
    fn framings_are_those_of_kafka() {
        let data: Vec<u8> = (0..300_000_u32).map(|n| n.wrapping_mul(2_654_435_761).to_be_bytes()[0]).collect();
        let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).unwrap();
        encoder.window_log(27).unwrap();
        encoder.write_all(&data).unwrap();
        assert!(Codec::Zstd.decompress(&encoder.finish().unwrap(), data.len()).unwrap() == data);
        for (mode, is_accepted) in
            [(lz4_flex::frame::BlockMode::Independent, true), (lz4_flex::frame::BlockMode::Linked, false)]
        {
            let info = lz4_flex::frame::FrameInfo::new().block_mode(mode);
            let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, Vec::new());
            encoder.write_all(&data).unwrap();
            let compressed = encoder.finish().unwrap();
            assert!(Codec::Lz4.decompress(&compressed, data.len()).unwrap() == data);
            assert_eq!(Codec::Lz4.check_framing(&compressed).is_ok(), is_accepted);
        }
    }

    /// Plain snappy, without xerial's framing, can be read.
    #[test]
    fn raw_snappy_is_read() {
        let raw = snap::raw::Encoder::new().compress_vec(b"as librdkafka once wrote it").unwrap();
        assert_eq!(Codec::Snappy.decompress(&raw, 100).unwrap(), b"as librdkafka once wrote it");
    }
}
