//! Compresses responses with gzip, if the client asks for it.

use std::io::Write;

use axum::BoxError;
use axum::body::{Body, BodyDataStream, HttpBody};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use common_apiserver::path;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{TryStreamExt, stream};
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, VARY};
use http::{HeaderValue, Method};
use tokio::sync::{Semaphore, SemaphorePermit};

/// Minimum body size for compression. A smaller body fits into one packet anyway.
const BYTES_MIN: u64 = 1 << 10;
/// Maximum input per compression step. A step takes about a millisecond, and then other tasks can run.
const STEP_BYTES: usize = 64 << 10;
/// The gzip compression level. Higher levels are much slower and gain little on JSON.
const LEVEL: u32 = 4;

/// Limits concurrent gzip encoders, about 400 KiB each. At the limit, responses are sent uncompressed.
static ENCODERS: Semaphore = Semaphore::const_new(64);

/// Marks a response that must reach the client as it is, such as a live cluster's.
#[derive(Clone, Copy, Debug)]
pub struct Verbatim;

/// A body that is being compressed.
struct Encoding {
    input: BodyDataStream,
    unread: Bytes,
    encoder: GzEncoder<Vec<u8>>,
    _slot: SemaphorePermit<'static>,
}

/// Middleware that gzips the response if the client accepts it.
pub async fn compress(request: Request, next: Next) -> Response {
    let offers = request.headers().get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    let is_wanted = prefers_gzip(offers) && request.method() != Method::HEAD;
    // Watches are not compressed, because the encoder's buffering would delay events.
    let is_watch = path::is_watch(request.uri().query());
    let mut response = next.run(request).await;
    if is_watch || response.extensions().get::<Verbatim>().is_some() {
        return response;
    }
    response.headers_mut().append(VARY, HeaderValue::from_static("Accept-Encoding"));
    if !is_wanted || response.body().size_hint().upper().is_some_and(|bytes| bytes < BYTES_MIN) {
        return response;
    }
    let Ok(slot) = ENCODERS.try_acquire() else { return response };
    response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    response.headers_mut().remove(CONTENT_LENGTH);
    response.map(|body| encode(body, slot))
}

/// Whether gzip is acceptable, and not ranked below the plain form. See RFC 9110, section 12.5.3.
fn prefers_gzip<'a>(headers: impl Iterator<Item = &'a str>) -> bool {
    let mut gzip = None;
    let mut identity = None;
    let mut any = None;
    for offer in headers.flat_map(|header| header.split(',')).map(str::to_ascii_lowercase) {
        let (coding, weight) = offer.split_once(';').unwrap_or((&offer, "q=1"));
        let weight = weight.trim().strip_prefix("q=").and_then(|number| number.parse::<f32>().ok()).unwrap_or(0.0);
        match coding.trim() {
            "gzip" | "x-gzip" => gzip = Some(weight),
            "identity" => identity = Some(weight),
            "*" => any = Some(weight),
            _ => {}
        }
    }
    gzip.or(any).is_some_and(|weight| weight > 0.0 && weight >= identity.or(any).unwrap_or(0.0))
}

/// Compresses `body`. If `body` fails, the gzip trailer is omitted, so that both HTTP and gzip report the truncation.
fn encode(body: Body, slot: SemaphorePermit<'static>) -> Body {
    let encoder = GzEncoder::new(Vec::new(), Compression::new(LEVEL));
    let encoding = Encoding { input: body.into_data_stream(), unread: Bytes::new(), encoder, _slot: slot };
    Body::from_stream(stream::try_unfold(Some(encoding), |encoding| async move {
        match encoding {
            Some(encoding) => encoding.next().await.map(Some),
            None => Ok(None),
        }
    }))
}

impl Encoding {
    /// Returns the next compressed chunk, and the encoder state if more chunks follow.
    async fn next(mut self) -> Result<(Vec<u8>, Option<Encoding>), BoxError> {
        while self.encoder.get_ref().is_empty() {
            if self.unread.is_empty() {
                let Some(piece) = self.input.try_next().await? else { return Ok((self.encoder.finish()?, None)) };
                self.unread = piece;
            }
            self.encoder.write_all(&self.unread.split_to(self.unread.len().min(STEP_BYTES)))?;
            tokio::task::yield_now().await;
        }
        Ok((std::mem::take(self.encoder.get_mut()), Some(self)))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;
    use futures_util::StreamExt;

    use super::*;

    #[test]
    fn gzip_is_chosen_by_accept_encoding_quality_values() {
        for header in ["gzip", "br, GZIP ; Q=0.5", "*", "x-gzip", "identity;q=0.1, gzip;q=0.2", "gzip, *;q=0"] {
            assert!(prefers_gzip([header].into_iter()), "{header}");
        }
        for header in ["", "br", "gzip;q=0", "gzip;q=0.000, *", "*;q=0", "gzip;q=0.5, identity", "gzip;q=x", "gzipped"]
        {
            assert!(!prefers_gzip([header].into_iter()), "{header}");
        }
    }

    #[tokio::test]
    async fn gzip_stream_is_finalized_only_if_body_is_complete() {
        let text: String = (0..100_000).map(|number| number.to_string()).collect();
        for (end, is_complete) in [(Ok(String::new()), true), (Err("the database failed"), false)] {
            let body = Body::from_stream(stream::iter([Ok(text.clone()), end]));
            let pieces: Vec<_> = encode(body, ENCODERS.try_acquire().unwrap()).into_data_stream().collect().await;
            assert_eq!(pieces.last().unwrap().is_ok(), is_complete);
            let received = Vec::from_iter(pieces.into_iter().flatten()).concat();
            let mut decoded = String::new();
            assert_eq!(GzDecoder::new(&received[..]).read_to_string(&mut decoded).is_ok(), is_complete);
            assert_eq!(decoded == text, is_complete);
        }
    }
}
