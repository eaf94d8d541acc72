//! DNS transport. Queries use UDP, and TCP if that fails or the response is truncated. Updates prefer TCP.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Message, MessageType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

/// How long one try may take.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The number of attempts per UDP query.
const TRIES: usize = 2;

/// How long a query waits for UDP before it also tries TCP.
const TCP_DELAY: Duration = Duration::from_millis(500);

/// The update timeout, which allows for the server's disk write.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum WireError {
    #[error("no answer within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("the server cannot be reached: {0}")]
    Unreachable(io::Error),
    #[error("the connection broke: {0}")]
    Broken(io::Error),
    #[error("the response is not a valid DNS message")]
    InvalidMessage,
}

/// The result of sending an update.
pub enum Sent {
    Answered(Vec<u8>),
    /// The update may or may not have arrived.
    Unknown(WireError),
}

pub async fn query(server: SocketAddr, request: &Message) -> Result<Message, WireError> {
    let bytes = request.to_vec().map_err(|_| WireError::InvalidMessage)?;
    let mut udp = Box::pin(query_over_udp(server, request, &bytes));
    let tcp = retry_over_tcp(server, request, &bytes);
    match timeout(TCP_DELAY, &mut udp).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) => tcp.await.or(Err(error)),
        Err(_) => tokio::select! {
            result = udp => result,
            Ok(answer) = tcp => Ok(answer),
        },
    }
}

async fn query_over_udp(server: SocketAddr, request: &Message, bytes: &[u8]) -> Result<Message, WireError> {
    for _ in 0..TRIES {
        match timeout(TIMEOUT, by_udp(server, request, bytes)).await {
            Ok(Ok(answer)) if answer.truncation => return retry_over_tcp(server, request, bytes).await,
            // Unlike a timeout, an explicit error is not retried.
            Ok(result) => return result,
            Err(_) => {}
        }
    }
    Err(WireError::Timeout(TIMEOUT * TRIES as u32))
}

/// Sends an update once. TCP is preferred, because a failed connect proves that nothing was sent. UDP is used only if
/// no address accepts a connection.
pub async fn update(servers: &[SocketAddr], message: &Message) -> Result<Sent, WireError> {
    let bytes = message.to_vec().map_err(|_| WireError::InvalidMessage)?;
    for server in servers {
        if let Ok(Ok(stream)) = timeout(TIMEOUT, TcpStream::connect(server)).await {
            let answered = timeout(UPDATE_TIMEOUT, by_tcp(stream, &bytes)).await;
            return Ok(match answered {
                Ok(Ok(answer)) if is_answer(&answer, message) => Sent::Answered(answer),
                Ok(Ok(_)) => Sent::Unknown(WireError::InvalidMessage),
                Ok(Err(error)) => Sent::Unknown(WireError::Broken(error)),
                Err(_) => Sent::Unknown(WireError::Timeout(UPDATE_TIMEOUT)),
            });
        }
    }
    let mut last = WireError::Timeout(TIMEOUT);
    for server in servers {
        match timeout(UPDATE_TIMEOUT, datagram(*server, &bytes, |answer| is_answer(answer, message))).await {
            Ok(Ok(answer)) => return Ok(Sent::Answered(answer)),
            // The datagram was not delivered, so the next address is safe to try.
            Ok(Err(error)) => last = error,
            Err(_) => return Ok(Sent::Unknown(WireError::Timeout(UPDATE_TIMEOUT))),
        }
    }
    Err(last)
}

async fn retry_over_tcp(server: SocketAddr, request: &Message, bytes: &[u8]) -> Result<Message, WireError> {
    let tcp_exchange = async {
        let stream = TcpStream::connect(server).await.map_err(WireError::Unreachable)?;
        by_tcp(stream, bytes).await.map_err(WireError::Broken)
    };
    let answer = timeout(TIMEOUT, tcp_exchange).await.map_err(|_| WireError::Timeout(TIMEOUT))??;
    let answer = Message::from_vec(&answer).map_err(|_| WireError::InvalidMessage)?;
    if matches_query(&answer, request) { Ok(answer) } else { Err(WireError::InvalidMessage) }
}

async fn by_udp(server: SocketAddr, request: &Message, bytes: &[u8]) -> Result<Message, WireError> {
    let wanted = |answer: &[u8]| Message::from_vec(answer).is_ok_and(|answer| matches_query(&answer, request));
    let answer = datagram(server, bytes, wanted).await?;
    Message::from_vec(&answer).map_err(|_| WireError::InvalidMessage)
}

/// Sends one datagram, and returns the first response from that server that `wanted` accepts.
async fn datagram(server: SocketAddr, bytes: &[u8], wanted: impl Fn(&[u8]) -> bool) -> Result<Vec<u8>, WireError> {
    let bind_address: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // The kernel picks a port that is hard to guess.
    let socket = UdpSocket::bind((bind_address, 0)).await.map_err(WireError::Unreachable)?;
    socket.connect(server).await.map_err(WireError::Unreachable)?;
    socket.send(bytes).await.map_err(WireError::Unreachable)?;
    let mut buffer = vec![0; usize::from(u16::MAX)];
    loop {
        let length = socket.recv(&mut buffer).await.map_err(WireError::Unreachable)?;
        if wanted(&buffer[..length]) {
            buffer.truncate(length);
            return Ok(buffer);
        }
    }
}

/// Exchanges one pair of length-prefixed messages (RFC 1035, 4.2.2).
async fn by_tcp(mut stream: TcpStream, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let length = u16::try_from(bytes.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    stream.write_all(&[&length.to_be_bytes()[..], bytes].concat()).await?;
    let length = stream.read_u16().await?;
    let mut answer = vec![0; length.into()];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}

fn is_answer(bytes: &[u8], message: &Message) -> bool {
    Message::from_vec(bytes).is_ok_and(|answer| answer.id == message.id && answer.message_type == MessageType::Response)
}

/// Whether `answer` responds to this query. A server that cannot parse a query may omit the question section.
fn matches_query(answer: &Message, request: &Message) -> bool {
    answer.id == request.id
        && answer.message_type == MessageType::Response
        && (answer.queries == request.queries || answer.queries.is_empty())
}
