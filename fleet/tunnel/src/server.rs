//! The agent's end of a tunnel.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use common_net::{Io, tcp};
use etcd_sync_fleet_core::tunnel::{DIAL_TIMEOUT, Target};
use h2::RecvStream;
use h2::server::SendResponse;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use tokio::io::DuplexStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::protocol::Role;
use tracing::debug;

use crate::buffers::Buffers;
use crate::error::Closed;
use crate::http2::{self, REASON, REASON_BYTES_MAX};
use crate::stream::Stream;
use crate::websocket::{Probe, pipe, relay_websocket};

/// Connects the hub to the `allowed` targets until the upgraded connection ends. Dropping the future resets all streams.
pub async fn serve(io: impl Io, allowed: Vec<Target>) -> Closed {
    let (inner, pipe) = pipe();
    let probe = Probe::default();
    let ended = tokio::select! {
        ended = accept(inner, &allowed) => ended,
        ended = relay_websocket(io, Role::Client, pipe, &probe) => ended,
    };
    ended.err().unwrap_or(Closed::Ended)
}

async fn accept(pipe: DuplexStream, allowed: &[Target]) -> Result<(), Closed> {
    let mut connection = http2::server().handshake(pipe).await?;
    let buffers = Buffers::start();
    let tunnel = buffers.next_tunnel();
    while let Some((request, respond)) = connection.accept().await.transpose()? {
        match authorize(&request, allowed) {
            Ok(target) => {
                drop(tokio::spawn(connect(target, request.into_body(), respond, Arc::clone(&buffers), tunnel)))
            }
            Err(status) => refuse(respond, status, None),
        }
    }
    Ok(())
}

fn authorize(request: &Request<RecvStream>, allowed: &[Target]) -> Result<Target, StatusCode> {
    if request.method() != Method::CONNECT {
        return Err(StatusCode::METHOD_NOT_ALLOWED);
    }
    let target = request.uri().authority().and_then(|authority| authority.as_str().parse().ok());
    let target = target.ok_or(StatusCode::BAD_REQUEST)?;
    if allowed.contains(&target) { Ok(target) } else { Err(StatusCode::FORBIDDEN) }
}

async fn connect(
    target: Target,
    receive: RecvStream,
    mut respond: SendResponse<Bytes>,
    buffers: Arc<Buffers>,
    tunnel: u64,
) {
    let dial_result = tokio::select! {
        biased;
        _ = poll_fn(|cx| respond.poll_reset(cx)) => return,
        dialed = timeout(DIAL_TIMEOUT, tcp::dial(target.host(), target.port())) => dialed,
    };
    let mut socket = match dial_result {
        Ok(Ok(socket)) => socket,
        Ok(Err(error)) => return refuse(respond, StatusCode::BAD_GATEWAY, Some(error.to_string())),
        Err(_) => return refuse(respond, StatusCode::GATEWAY_TIMEOUT, None),
    };
    let Ok(send) = respond.send_response(Response::new(()), false) else { return };
    if let Err(error) = Stream::new(buffers.add(tunnel, send, receive), &buffers, None).relay(&mut socket).await {
        debug!(%target, %error, "a tunnel stream failed");
        // Close with a TCP reset, so that the target can detect that the data was truncated.
        let _ = socket.set_zero_linger();
    }
}

fn refuse(mut respond: SendResponse<Bytes>, status: StatusCode, reason: Option<String>) {
    let mut response = Response::new(());
    *response.status_mut() = status;
    let reason = reason.map(|reason| reason.bytes().take(REASON_BYTES_MAX).collect::<Vec<u8>>());
    if let Some(Ok(reason)) = reason.map(HeaderValue::try_from) {
        response.headers_mut().insert(REASON, reason);
    }
    // This fails only if the hub no longer waits for the response.
    let _ = respond.send_response(response, true);
}
