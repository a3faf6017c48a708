//! Decompresses the bodies of requests in steps. A step never writes more than its output buffer holds, so a
//! decompression bomb stays within the limit on bodies.

use axum::http::header::CONTENT_ENCODING;
use axum::http::{HeaderMap, HeaderValue};
use brotli::enc::StandardAlloc;
use brotli::{BrotliDecompressStream, BrotliResult, BrotliState};
use flate2::{Decompress, FlushDecompress, Status};
use tidegate_types::ErrorCode;
use zstd::stream::raw::{DParameter, Decoder as ZstdDecoder, InBuffer, Operation, OutBuffer};

use crate::error::ApiError;

/// The largest zstd window, 8 MiB (RFC 9659). Without this limit, a few bytes of input could make the decoder reserve
/// 128 MiB.
const ZSTD_WINDOW_LOG_MAX: u32 = 23;

/// An HTTP compression format (`Content-Encoding`). For responses, the node prefers the formats that are listed later
/// here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContentCoding {
    /// The zlib format: HTTP's `deflate` is not the bare deflate format.
    Deflate,
    Gzip,
    Brotli,
    Zstd,
}

impl ContentCoding {
    /// The coding with this name in HTTP.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        let known = [
            ("gzip", Self::Gzip),
            ("x-gzip", Self::Gzip),
            ("zstd", Self::Zstd),
            ("br", Self::Brotli),
            ("deflate", Self::Deflate),
        ];
        known.iter().find(|(known, _)| name.eq_ignore_ascii_case(known)).map(|(_, coding)| *coding)
    }

    /// The value of `Content-Encoding`.
    pub(crate) fn header_value(self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Self::Deflate => "deflate",
            Self::Gzip => "gzip",
            Self::Brotli => "br",
            Self::Zstd => "zstd",
        })
    }
}

/// The coding of a request's body; `None` if it is not compressed.
///
/// # Errors
/// 415 `unsupported-content-encoding` for unknown codings and for combinations. No common client combines codings.
pub(crate) fn content_coding(headers: &HeaderMap) -> Result<Option<ContentCoding>, ApiError> {
    let unsupported = || {
        ApiError::new(
            ErrorCode::UnsupportedContentEncoding,
            "Content-Encoding must be gzip, zstd, br or deflate, or snappy if the body is not a stream",
        )
    };
    let mut values = headers.get_all(CONTENT_ENCODING).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(unsupported());
    }
    let name = value.to_str().map_err(|_| unsupported())?.trim();
    if name.is_empty() || name.eq_ignore_ascii_case("identity") {
        return Ok(None);
    }
    ContentCoding::from_name(name).map(Some).ok_or_else(unsupported)
}

/// The result of one step of a decoder.
#[derive(Debug)]
struct Step {
    consumed: usize,
    produced: usize,
    /// Whether the compressed stream is complete.
    ended: bool,
}

/// Decompresses one body.
pub(crate) struct Decoder {
    codec: Codec,
    /// Whether the input so far ends with a complete stream.
    ended: bool,
    /// Whether the decoder has received any bytes yet.
    begun: bool,
}

enum Codec {
    Gzip(Decompress),
    Deflate(Decompress),
    Zstd(ZstdDecoder<'static>),
    Brotli(Box<BrotliState<StandardAlloc, StandardAlloc, StandardAlloc>>),
}

impl Decoder {
    pub(crate) fn new(coding: ContentCoding) -> Result<Self, ApiError> {
        let codec = match coding {
            ContentCoding::Gzip => Codec::Gzip(gzip()),
            ContentCoding::Deflate => Codec::Deflate(Decompress::new(true)),
            ContentCoding::Zstd => Codec::Zstd(zstd()?),
            ContentCoding::Brotli => Codec::Brotli(Box::new(BrotliState::new_strict(
                StandardAlloc::default(),
                StandardAlloc::default(),
                StandardAlloc::default(),
            ))),
        };
        Ok(Self { codec, ended: false, begun: false })
    }

    /// Removes bytes from the front of `input`, and decompresses them into `output`. Returns the number of bytes that
    /// were written. If `output` is not full, all of `input` was used.
    ///
    /// # Errors
    /// 400 `malformed-body`.
    pub(crate) fn decode(&mut self, input: &mut &[u8], output: &mut [u8]) -> Result<usize, ApiError> {
        let mut written = 0;
        while written < output.len() && !(input.is_empty() && (self.ended || !self.begun)) {
            if self.ended && !input.is_empty() {
                self.begin_again()?;
            }
            self.begun = true;
            let step = self.codec.step(input, &mut output[written..]).ok_or_else(undecodable)?;
            *input = &input[step.consumed..];
            written += step.produced;
            self.ended = step.ended;
            if step.consumed == 0 && step.produced == 0 && !step.ended {
                break; // The decoder needs more input.
            }
        }
        Ok(written)
    }

    /// Checks that the body is complete. To be called at its end.
    ///
    /// # Errors
    /// 400 `malformed-body` if the compressed stream is incomplete.
    pub(crate) fn finish(&self) -> Result<(), ApiError> {
        if self.begun && !self.ended { Err(undecodable()) } else { Ok(()) }
    }

    /// Starts decoding a concatenated stream, which only gzip and zstd allow.
    fn begin_again(&mut self) -> Result<(), ApiError> {
        match &mut self.codec {
            Codec::Gzip(inflate) => *inflate = gzip(),
            Codec::Zstd(_) => {}
            Codec::Deflate(_) | Codec::Brotli(_) => return Err(undecodable()),
        }
        self.ended = false;
        Ok(())
    }
}

impl Codec {
    fn step(&mut self, input: &[u8], output: &mut [u8]) -> Option<Step> {
        match self {
            Self::Gzip(inflate) | Self::Deflate(inflate) => step_inflate(inflate, input, output),
            Self::Zstd(decoder) => step_zstd(decoder, input, output),
            Self::Brotli(state) => step_brotli(state, input, output),
        }
    }
}

fn step_inflate(inflate: &mut Decompress, input: &[u8], output: &mut [u8]) -> Option<Step> {
    let in_before = inflate.total_in();
    let out_before = inflate.total_out();
    let status = inflate.decompress(input, output, FlushDecompress::None).ok()?;
    Some(Step {
        consumed: usize::try_from(inflate.total_in() - in_before).ok()?,
        produced: usize::try_from(inflate.total_out() - out_before).ok()?,
        ended: matches!(status, Status::StreamEnd),
    })
}

fn step_zstd(decoder: &mut ZstdDecoder<'static>, input: &[u8], output: &mut [u8]) -> Option<Step> {
    let mut source = InBuffer::around(input);
    let mut target = OutBuffer::around(output);
    let remaining = decoder.run(&mut source, &mut target).ok()?;
    Some(Step { consumed: source.pos(), produced: target.pos(), ended: remaining == 0 })
}

fn step_brotli(
    state: &mut BrotliState<StandardAlloc, StandardAlloc, StandardAlloc>,
    input: &[u8],
    output: &mut [u8],
) -> Option<Step> {
    let mut available_in = input.len();
    let mut consumed = 0;
    let mut available_out = output.len();
    let mut produced = 0;
    let mut total_out = 0;
    let result = BrotliDecompressStream(
        &mut available_in,
        &mut consumed,
        input,
        &mut available_out,
        &mut produced,
        output,
        &mut total_out,
        state,
    );
    match result {
        BrotliResult::ResultFailure => None,
        BrotliResult::ResultSuccess => Some(Step { consumed, produced, ended: true }),
        BrotliResult::NeedsMoreInput | BrotliResult::NeedsMoreOutput => Some(Step { consumed, produced, ended: false }),
    }
}

fn gzip() -> Decompress {
    const WINDOW_BITS: u8 = 15; // The largest window of the format.
    Decompress::new_gzip(WINDOW_BITS)
}

fn zstd() -> Result<ZstdDecoder<'static>, ApiError> {
    let failed = |_| ApiError::new(ErrorCode::Overloaded, "there is no memory for another zstd decoder");
    let mut decoder = ZstdDecoder::new().map_err(failed)?;
    decoder.set_parameter(DParameter::WindowLogMax(ZSTD_WINDOW_LOG_MAX)).map_err(failed)?;
    Ok(decoder)
}

/// The error for a request body that is corrupt or does not match its `Content-Encoding`.
pub(super) fn undecodable() -> ApiError {
    ApiError::malformed_body("the body is corrupt or does not match its Content-Encoding").closing()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use axum::http::HeaderName;

    use super::*;

    pub(crate) fn encode(coding: ContentCoding, plain: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        match coding {
            ContentCoding::Gzip => {
                let mut encoder = flate2::write::GzEncoder::new(&mut out, flate2::Compression::best());
                encoder.write_all(plain).unwrap();
                encoder.finish().unwrap();
            }
            ContentCoding::Deflate => {
                let mut encoder = flate2::write::ZlibEncoder::new(&mut out, flate2::Compression::best());
                encoder.write_all(plain).unwrap();
                encoder.finish().unwrap();
            }
            ContentCoding::Zstd => out = zstd::bulk::compress(plain, 3).unwrap(),
            ContentCoding::Brotli => brotli::CompressorWriter::new(&mut out, 4096, 5, 22).write_all(plain).unwrap(),
        }
        out
    }

    const ALL: [ContentCoding; 4] =
        [ContentCoding::Gzip, ContentCoding::Deflate, ContentCoding::Zstd, ContentCoding::Brotli];

    /// Decompresses `coded` in parts of `piece` bytes, with an output buffer of `room` bytes.
    fn decode(coding: ContentCoding, coded: &[u8], piece: usize, room: usize) -> Result<Vec<u8>, ApiError> {
        let mut decoder = Decoder::new(coding)?;
        let mut plain = Vec::new();
        let mut space = vec![0; room];
        for piece in coded.chunks(piece) {
            let mut input = piece;
            loop {
                let written = decoder.decode(&mut input, &mut space)?;
                plain.extend_from_slice(&space[..written]);
                if written < room {
                    assert!(input.is_empty(), "{coding:?} left input although the output was not full");
                    break;
                }
            }
        }
        decoder.finish().map(|()| plain)
    }

    /// The result does not depend on the parts in which a body arrives, nor on the size of the output buffer.
    #[test]
    fn codings_round_trip_in_parts() {
        let plain: Vec<u8> = (0..40_000_u32).flat_map(|i| (i / 7).to_le_bytes()).collect();
        for coding in ALL {
            let coded = encode(coding, &plain);
            for (piece, room) in
                [(1, 4096), (13, 7), (coded.len(), 100), (coded.len(), plain.len()), (coded.len(), plain.len() + 1)]
            {
                assert!(decode(coding, &coded, piece, room).unwrap() == plain, "{coding:?} {piece} {room}");
            }
            assert_eq!(decode(coding, b"", 1, 10).unwrap(), b"", "{coding:?}: an empty body");
        }
    }

    /// A compressed body that is incomplete, damaged, or followed by other bytes is refused.
    #[test]
    fn damage_is_detected() {
        let plain = b"the quick brown fox jumps over the lazy dog".repeat(20);
        for coding in ALL {
            let coded = encode(coding, &plain);
            for length in 1..coded.len() {
                assert!(decode(coding, &coded[..length], 5, 64).is_err(), "{coding:?} cut at {length}");
            }
            let garbage = [coded.as_slice(), b"these bytes are no further stream"].concat();
            assert!(decode(coding, &garbage, 7, 64).is_err(), "{coding:?} with other bytes behind it");
        }
        assert!(decode(ContentCoding::Gzip, b"plain text", 3, 64).is_err());
        let mut flipped = encode(ContentCoding::Gzip, &plain);
        let last = flipped.len() - 6; // Within the checksum.
        flipped[last] ^= 1;
        assert!(decode(ContentCoding::Gzip, &flipped, 7, 64).is_err());
    }

    /// Several gzip or zstd streams, one behind the other, are one body.
    #[test]
    fn concatenated_streams_are_joined() {
        for coding in [ContentCoding::Gzip, ContentCoding::Zstd] {
            let coded = [encode(coding, b"one "), encode(coding, b"two")].concat();
            assert_eq!(decode(coding, &coded, 3, 64).unwrap(), b"one two", "{coding:?}");
        }
    }

    /// A zstd frame with a window of more than 8 MiB is refused.
    #[test]
    fn large_zstd_windows_are_refused() {
        // Magic, descriptor without content size, window of 128 MiB, one empty last block.
        let large = [0x28, 0xb5, 0x2f, 0xfd, 0x00, 17 << 3, 0x01, 0x00, 0x00];
        assert!(decode(ContentCoding::Zstd, &large, 9, 64).is_err());
        let allowed = [0x28, 0xb5, 0x2f, 0xfd, 0x00, 13 << 3, 0x01, 0x00, 0x00];
        assert_eq!(decode(ContentCoding::Zstd, &allowed, 9, 64).unwrap(), b"");
    }

    /// Unknown codings and combinations of codings are refused.
    #[test]
    fn other_codings_are_unsupported() {
        let with = |value: &'static str| HeaderMap::from_iter([(CONTENT_ENCODING, HeaderValue::from_static(value))]);
        assert_eq!(content_coding(&with("GZIP")).unwrap(), Some(ContentCoding::Gzip));
        assert_eq!(content_coding(&with("identity")).unwrap(), None);
        assert_eq!(
            content_coding(&HeaderMap::from_iter([(HeaderName::from_static("x"), HeaderValue::from_static("y"))]))
                .unwrap(),
            None
        );
        for bad in ["compress", "gzip, gzip", "gzip,zstd", "snappy"] {
            assert_eq!(content_coding(&with(bad)).unwrap_err().code(), ErrorCode::UnsupportedContentEncoding, "{bad}");
        }
    }
}
