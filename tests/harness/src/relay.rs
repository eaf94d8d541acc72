//! A delaying relay to an etcd without TLS, which reads the HTTP/2 frames to count round trips and to hold requests.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use etcd_sync_pair::Side;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::etcd::Cluster;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const END_STREAM: u8 = 1;

/// Counts sequential round trips: the longest chain of requests that each followed the previous response. Relays may
/// share it.
#[derive(Clone, Debug, Default)]
pub struct RoundTrips(Arc<AtomicUsize>);

impl RoundTrips {
    /// The number of sequential round trips so far.
    pub fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Clone, Debug, Default)]
pub struct RelayOptions {
    /// The delay of each round trip.
    pub round_trip: Duration,
    /// The counter that the relay updates.
    pub round_trips: RoundTrips,
    /// Only requests that contain one of these byte strings are counted. Empty: all requests are.
    pub counted: &'static [&'static [u8]],
    /// A request that contains these bytes is never answered.
    pub withheld: Option<&'static [u8]>,
    pub breakpoint: Option<Breakpoint>,
}

/// Holds each matching request, and then its response, until the test releases it.
#[derive(Clone, Debug)]
pub struct Breakpoint {
    /// A request matches if it contains these bytes.
    pub fragment: &'static [u8],
    pub held: mpsc::UnboundedSender<HeldMessage>,
    /// Other requests of the connection pass while one is held. A held response always stops the later ones.
    pub passes_others: bool,
}

/// A request or a response at a [`Breakpoint`]. Dropping it closes the connection without delivering it.
#[derive(Debug)]
pub struct HeldMessage(oneshot::Sender<()>);

impl HeldMessage {
    pub fn release(self) {
        // The client may have closed the connection.
        let _ = self.0.send(());
    }
}

/// The relay's action for a frame.
enum Action<'a> {
    Forward,
    Discard,
    Hold(&'a Breakpoint),
}

/// A running relay. Dropping it closes all its connections.
#[derive(Debug)]
pub struct Relay {
    port: u16,
    options: Arc<Mutex<RelayOptions>>,
    _task: JoinSet<()>,
}

impl Relay {
    /// Starts a relay to the first member of a cluster.
    pub async fn in_front_of(cluster: &Cluster, options: RelayOptions) -> Result<Relay> {
        Relay::start(&cluster.endpoint(0), options).await
    }

    /// Starts a relay to a URL such as `http://127.0.0.1:2379`.
    pub async fn start(url: &str, options: RelayOptions) -> Result<Relay> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let target = url.replace("http://", "");
        let options = Arc::new(Mutex::new(options));
        let mut task = JoinSet::new();
        let shared = Arc::clone(&options);
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let options = shared.lock().unwrap_or_else(PoisonError::into_inner).clone();
                connections.spawn(relay(client, target.clone(), options));
            }
        });
        Ok(Relay { port, options, _task: task })
    }

    /// Lets all requests of later connections pass.
    pub fn stop_withholding(&self) {
        let mut options = self.options.lock().unwrap_or_else(PoisonError::into_inner);
        options.withheld = None;
        options.breakpoint = None;
    }

    /// The endpoint flag for connecting through this relay.
    pub fn flag(&self, side: Side) -> String {
        format!("--{side}-endpoints={}", self.url())
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}

async fn relay(mut client: TcpStream, target: String, options: RelayOptions) -> Result<()> {
    let mut server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut preface = [0; PREFACE.len()];
    client.read_exact(&mut preface).await?;
    server.write_all(&preface).await?;
    if preface != PREFACE {
        tokio::io::copy_bidirectional(&mut client, &mut server).await?;
        return Ok(());
    }
    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    // For each request in flight, by HTTP/2 stream ID: its position in the chain of sequential round trips.
    let positions = Mutex::new(HashMap::new());
    let positions = || positions.lock().unwrap_or_else(PoisonError::into_inner);
    let withheld = Mutex::new(HashSet::new());
    let held_streams = Mutex::new(HashSet::new());
    let held_streams = || held_streams.lock().unwrap_or_else(PoisonError::into_inner);
    let on_request = |frame: &[u8]| {
        let contains = |bytes: &[u8]| frame.windows(bytes.len()).any(|window| window == bytes);
        if frame[3] != DATA {
            return Action::Forward;
        }
        if options.counted.is_empty() || options.counted.iter().any(|bytes| contains(bytes)) {
            positions().entry(stream_id(frame)).or_insert(options.round_trips.count() + 1);
        }
        // Drop all DATA frames of the stream, including the final empty one, so that the server keeps waiting.
        let mut withheld = withheld.lock().unwrap_or_else(PoisonError::into_inner);
        if options.withheld.is_some_and(contains) {
            withheld.insert(stream_id(frame));
        }
        if withheld.contains(&stream_id(frame)) {
            return Action::Discard;
        }
        if let Some(breakpoint) = &options.breakpoint
            && contains(breakpoint.fragment)
            && held_streams().insert(stream_id(frame))
        {
            return Action::Hold(breakpoint);
        }
        Action::Forward
    };
    let on_response = |frame: &[u8]| {
        if frame[3] == HEADERS
            && frame[4] & END_STREAM != 0
            && let Some(position) = positions().remove(&stream_id(frame))
        {
            options.round_trips.0.fetch_max(position, Ordering::Relaxed);
        }
        if let Some(breakpoint) = &options.breakpoint
            && frame[3] == HEADERS
            && held_streams().remove(&stream_id(frame))
        {
            return Action::Hold(breakpoint);
        }
        Action::Forward
    };
    // Only responses are delayed, so each callback runs at the moment when the client sends or receives the frame.
    tokio::select! {
        ended = forward(from_client, to_server, Duration::ZERO, on_request) => ended,
        ended = forward(from_server, to_client, options.round_trip, on_response) => ended,
    }
}

/// Delays each frame by `delay`, and then takes the action that `on_frame` returns.
async fn forward<'a>(
    from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    delay: Duration,
    on_frame: impl Fn(&[u8]) -> Action<'a>,
) -> Result<()> {
    let (sender, mut frames) = mpsc::unbounded_channel();
    let read = async move {
        let mut from = BufReader::new(from);
        while let Ok(frame) = read_frame(&mut from).await {
            sender.send((Instant::now() + delay, frame))?;
        }
        anyhow::Ok(())
    };
    let write = async {
        // The DATA frames of each held request that others may pass.
        let mut parked: HashMap<u32, Vec<u8>> = HashMap::new();
        let mut releases = FuturesUnordered::new();
        loop {
            let (due, frame) = tokio::select! {
                Some(released) = releases.next() => {
                    let released: Result<u32, oneshot::error::RecvError> = released;
                    to.write_all(&parked.remove(&released?).unwrap_or_default()).await?;
                    continue;
                }
                next = frames.recv() => match next {
                    Some(next) => next,
                    None => break,
                },
            };
            let stream = stream_id(&frame);
            if !delay.is_zero() && due > Instant::now() {
                sleep_until(due).await;
            }
            match on_frame(&frame) {
                Action::Forward => {}
                Action::Discard => continue,
                Action::Hold(breakpoint) => {
                    let (release, released) = oneshot::channel();
                    breakpoint.held.send(HeldMessage(release))?;
                    if breakpoint.passes_others && frame[3] == DATA {
                        parked.insert(stream, Vec::new());
                        releases.push(async move { released.await.map(|()| stream) });
                    } else {
                        released.await?;
                    }
                }
            }
            match parked.get_mut(&stream).filter(|_| frame[3] == DATA) {
                Some(earlier) => earlier.extend(frame),
                None => to.write_all(&frame).await?,
            }
        }
        anyhow::Ok(())
    };
    tokio::try_join!(read, write).map(drop)
}

async fn read_frame(from: &mut BufReader<OwnedReadHalf>) -> Result<Vec<u8>> {
    let mut frame = vec![0; FRAME_HEADER_BYTES];
    from.read_exact(&mut frame).await?;
    let length = u32::from_be_bytes([0, frame[0], frame[1], frame[2]]) as usize;
    frame.resize(FRAME_HEADER_BYTES + length, 0);
    from.read_exact(&mut frame[FRAME_HEADER_BYTES..]).await?;
    Ok(frame)
}

fn stream_id(frame: &[u8]) -> u32 {
    u32::from_be_bytes([frame[5], frame[6], frame[7], frame[8]])
}
