//! TCP connections with Happy Eyeballs (RFC 8305). Attempts start with a short delay between them and the first success
//! wins, so a dead address costs only that delay.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::sleep;

/// Delay before the next parallel attempt: RFC 8305's recommended "Connection Attempt Delay".
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Resolves a host and connects to it, with Nagle's algorithm off.
pub async fn dial(host: &str, port: u16) -> io::Result<TcpStream> {
    let addresses: Vec<SocketAddr> = lookup_host((host, port)).await?.collect();
    let stream = connect(&addresses).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Connects to the first address that accepts. A failure starts the next attempt at once, and slow attempts continue in
/// parallel.
pub async fn connect(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut waiting = interleave(addresses).into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut problems = Vec::new();
    loop {
        match waiting.next() {
            Some(address) => attempts.push(async move { (address, TcpStream::connect(address).await) }),
            None if attempts.is_empty() => return Err(io::Error::other(failure(&problems))),
            None => {}
        }
        tokio::select! {
            Some((address, connected)) = attempts.next() => match connected {
                Ok(stream) => return Ok(stream),
                Err(error) => problems.push((address, error)),
            },
            () = sleep(ATTEMPT_DELAY), if waiting.len() > 0 => {}
        }
    }
}

/// Alternates IPv4 and IPv6, starting with the first address's family, so that a broken family costs at most one delay.
fn interleave(addresses: &[SocketAddr]) -> Vec<SocketAddr> {
    let first_is_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let mut first: Vec<_> = Vec::new();
    let mut second: Vec<_> = Vec::new();
    for &address in addresses {
        let family = if address.is_ipv6() == first_is_ipv6 { &mut first } else { &mut second };
        // Skip duplicates: a resolver returns an address once for each requested socket type.
        if !family.contains(&address) {
            family.push(address);
        }
    }
    (0..addresses.len()).flat_map(|turn| [first.get(turn), second.get(turn)]).flatten().copied().collect()
}

fn failure(problems: &[(SocketAddr, io::Error)]) -> String {
    match problems {
        [] => "the name has no address".to_owned(),
        [(_, error)] => error.to_string(),
        several => several.iter().map(|(address, error)| format!("{address}: {error}")).collect::<Vec<_>>().join("; "),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::timeout;

    use super::*;

    /// Creates a listener with a full accept queue, so that connection attempts hang.
    async fn unresponsive_listener() -> (SocketAddr, TcpListener, Vec<TcpStream>) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let mut queued = Vec::new();
        while let Ok(connected) = timeout(Duration::from_millis(200), TcpStream::connect(address)).await {
            queued.push(connected.unwrap());
        }
        (address, listener, queued)
    }

    #[tokio::test]
    async fn dead_addresses_only_delay_the_connection() {
        let (first, _listener, _queued) = unresponsive_listener().await;
        let (second, _other_listener, _also_queued) = unresponsive_listener().await;
        let live = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let refused = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        let to = live.local_addr().unwrap();
        let connected = timeout(Duration::from_secs(2), connect(&[first, refused, second, to])).await;
        assert_eq!(connected.unwrap().unwrap().peer_addr().unwrap(), to);
    }

    #[tokio::test]
    async fn connect_error_lists_every_failed_address() {
        let refused: Vec<SocketAddr> = vec!["127.0.0.1:1".parse().unwrap(), "127.0.0.2:1".parse().unwrap()];
        let error = connect(&refused).await.unwrap_err().to_string();
        assert!(error.contains("127.0.0.1:1: ") && error.contains("; 127.0.0.2:1: "), "{error}");
        let one = connect(&refused[..1]).await.unwrap_err().to_string();
        assert!(!one.contains("127.0.0.1"), "the endpoint is named already: {one}");
        assert_eq!(connect(&[]).await.unwrap_err().to_string(), "the name has no address");
    }

    #[test]
    fn address_families_are_interleaved() {
        let parse = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect::<Vec<SocketAddr>>();
        let ordered = interleave(&parse(&["[::1]:1", "[::2]:1", "[::1]:1", "[::3]:1", "10.0.0.1:1", "10.0.0.2:1"]));
        assert_eq!(ordered, parse(&["[::1]:1", "10.0.0.1:1", "[::2]:1", "10.0.0.2:1", "[::3]:1"]));
        assert_eq!(interleave(&parse(&["10.0.0.1:1", "[::1]:1"])), parse(&["10.0.0.1:1", "[::1]:1"]));
    }
}
