//! Compresses responses to polling GETs with gzip or deflate, like Socket.IO's `httpCompression`.
//!
//! Compression is on by default above a size threshold. The client's node does it, so payloads
//! travel uncompressed between nodes.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::Compression as Level;
use flate2::write::{GzEncoder, ZlibEncoder};
use http::HeaderMap;
use http::header::ACCEPT_ENCODING;
use roomcast_types::limits;
use tokio::sync::Semaphore;

/// Which polling responses are compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// None.
    Off,
    /// Those with at least this many bytes.
    From(usize),
}

/// A content coding that the Node.js server supports, in its order of preference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Coding {
    Gzip,
    Deflate,
}

impl Coding {
    /// Returns the supported coding that the client prefers, or `None` for no compression.
    pub(super) fn accepted(headers: &HeaderMap) -> Option<Self> {
        let values = headers.get_all(ACCEPT_ENCODING).iter();
        let texts: Vec<&str> = values.filter_map(|value| value.to_str().ok()).collect();
        let accepted_codings = || {
            let items = texts.iter().flat_map(|text| text.split(','));
            items
                .enumerate()
                .filter_map(|(index, item)| AcceptedCoding::parse(index, item))
        };
        let codings = [Self::Gzip, Self::Deflate]
            .into_iter()
            .filter_map(|coding| {
                // An explicit name takes precedence over `*`.
                let by_name =
                    accepted_codings().find(|entry| entry.name.eq_ignore_ascii_case(coding.name()));
                let entry =
                    by_name.or_else(|| accepted_codings().find(|entry| entry.name == "*"))?;
                (entry.quality > 0.0).then_some((coding, entry))
            });
        // Ties go to the coding that the client lists first, then to the server's preference.
        let wanted = codings.reduce(|best, other| match other.1.is_preferred_over(&best.1) {
            true => other,
            false => best,
        });
        wanted.map(|(coding, _)| coding)
    }

    /// Its name in `Content-Encoding`.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Gzip => "gzip",
            Self::Deflate => "deflate",
        }
    }
}

/// One item of an `Accept-Encoding` header.
struct AcceptedCoding<'a> {
    /// The item's index in the header.
    index: usize,
    /// A coding, or `*`.
    name: &'a str,
    /// The `q` value. 0 means not acceptable.
    quality: f32,
}

impl<'a> AcceptedCoding<'a> {
    fn parse(index: usize, item: &'a str) -> Option<Self> {
        let mut parts = item.split(';').map(str::trim);
        let name = parts.next().filter(|name| !name.is_empty())?;
        let quality = parts.find_map(|part| part.strip_prefix("q="));
        // As in the Node.js server, a `q` that is not a number counts as 0.
        let quality = quality.map_or(1.0, |text| text.parse().unwrap_or(0.0));
        Some(Self {
            index,
            name,
            quality,
        })
    }

    fn is_preferred_over(&self, other: &Self) -> bool {
        let by_name = |entry: &Self| entry.name != "*";
        if self.quality != other.quality {
            return self.quality > other.quality;
        }
        match (by_name(self), by_name(other)) {
            (true, false) => true,
            (false, true) => false,
            _ => self.index < other.index,
        }
    }
}

impl Compression {
    /// The coding for a body of this size.
    pub(super) fn coding(self, accepted: Option<Coding>, body_bytes: usize) -> Option<Coding> {
        match self {
            Self::From(bytes_min) if body_bytes >= bytes_min => accepted,
            _ => None,
        }
    }
}

/// Compresses a body. Yields between slices, because the largest body takes milliseconds. An
/// encoder that outlasts a yield needs one of the `permits`.
pub(super) async fn compress(coding: Coding, body: &Bytes, permits: &Semaphore) -> Bytes {
    let _permit = match body.len() {
        ..=limits::COMPRESSION_SLICE_BYTES => None,
        _ => permits.acquire().await.ok(),
    };
    let mut encoder = Encoder::new(coding);
    for (i, slice) in body.chunks(limits::COMPRESSION_SLICE_BYTES).enumerate() {
        if i > 0 {
            tokio::task::yield_now().await;
        }
        encoder.write(slice);
    }
    encoder.finish()
}

/// An infallible in-memory compressor.
pub(super) enum Encoder {
    Gzip(GzEncoder<Vec<u8>>),
    Deflate(ZlibEncoder<Vec<u8>>),
}

impl Encoder {
    pub(super) fn new(coding: Coding) -> Self {
        // The fastest level is four times as fast as the next one that compresses notably better.
        match coding {
            Coding::Gzip => Self::Gzip(GzEncoder::new(Vec::new(), Level::fast())),
            // HTTP's deflate is zlib's format.
            Coding::Deflate => Self::Deflate(ZlibEncoder::new(Vec::new(), Level::fast())),
        }
    }

    pub(super) fn write(&mut self, slice: &[u8]) {
        let written = match self {
            Self::Gzip(encoder) => encoder.write_all(slice),
            Self::Deflate(encoder) => encoder.write_all(slice),
        };
        written.expect("writing to a Vec cannot fail");
    }

    pub(super) fn finish(self) -> Bytes {
        let finished: io::Result<Vec<u8>> = match self {
            Self::Gzip(encoder) => encoder.finish(),
            Self::Deflate(encoder) => encoder.finish(),
        };
        finished.expect("writing to a Vec cannot fail").into()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::{GzDecoder, ZlibDecoder};
    use http::HeaderValue;

    use super::*;

    /// The expected values were recorded from the Node.js server (4.8.4).
    #[test]
    fn the_encoding_follows_the_preference_in_accept_encoding() {
        for (accept, coding) in [
            ("gzip", Some(Coding::Gzip)),
            ("gzip, deflate, br", Some(Coding::Gzip)),
            ("deflate, gzip", Some(Coding::Deflate)),
            ("deflate", Some(Coding::Deflate)),
            ("GZIP", Some(Coding::Gzip)),
            ("*", Some(Coding::Gzip)),
            ("*, deflate", Some(Coding::Deflate)),
            ("gzip;q=0.2, deflate;q=0.5", Some(Coding::Deflate)),
            ("gzip;q=0, *", Some(Coding::Deflate)),
            ("gzip;q=0", None),
            ("gzip;q=much", None),
            ("identity", None),
            ("br", None),
            ("x-gzip", None),
            ("", None),
            (",;", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT_ENCODING, HeaderValue::from_static(accept));
            assert_eq!(Coding::accepted(&headers), coding, "{accept}");
        }
        assert_eq!(Coding::accepted(&HeaderMap::new()), None);
    }

    #[test]
    fn small_bodies_stay_as_they_are() {
        let gzip = Some(Coding::Gzip);
        assert_eq!(Compression::From(1024).coding(gzip, 1023), None);
        assert_eq!(Compression::From(1024).coding(gzip, 1024), gzip);
        assert_eq!(Compression::From(1024).coding(None, 1024), None);
        assert_eq!(Compression::Off.coding(gzip, 1 << 20), None);
    }

    #[tokio::test]
    async fn compressing_a_large_body_yields_to_other_tasks_and_round_trips() {
        let body: Bytes = (0..200_000).map(|n: u32| (n % 251) as u8).collect();
        for coding in [Coding::Gzip, Coding::Deflate] {
            let permits = Semaphore::new(1);
            let mut compressing = Box::pin(compress(coding, &body, &permits));
            let mut pauses = 0;
            let compressed = std::future::poll_fn(|cx| match compressing.as_mut().poll(cx) {
                std::task::Poll::Pending => {
                    pauses += 1;
                    std::task::Poll::Pending
                }
                ready => ready,
            });
            let compressed = compressed.await;
            assert_eq!(pauses, body.len() / limits::COMPRESSION_SLICE_BYTES);
            let mut whole = Vec::new();
            match coding {
                Coding::Gzip => GzDecoder::new(&compressed[..]).read_to_end(&mut whole),
                Coding::Deflate => ZlibDecoder::new(&compressed[..]).read_to_end(&mut whole),
            }
            .unwrap();
            assert!(whole == body && compressed.len() < body.len() / 10);
        }
    }

    #[tokio::test]
    async fn only_large_bodies_wait_for_an_encoder() {
        use futures_util::FutureExt;
        let (permits, large) = (Semaphore::new(1), Bytes::from(vec![7; 100_000]));
        let mut first = Box::pin(compress(Coding::Gzip, &large, &permits));
        assert!((&mut first).now_or_never().is_none());
        let mut second = Box::pin(compress(Coding::Gzip, &large, &permits));
        assert!((0..10).all(|_| (&mut second).now_or_never().is_none()));
        let small = large.slice(..2_000);
        assert!(
            compress(Coding::Gzip, &small, &permits)
                .now_or_never()
                .is_some()
        );
        assert_eq!(first.await, second.await);
    }
}
