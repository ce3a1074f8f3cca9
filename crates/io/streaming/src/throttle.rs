//! Per-direction bandwidth limiting.

use std::{future::poll_fn, io, num::NonZeroU64, pin::pin, task::Poll, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::{Instant, sleep, timeout},
};

use crate::{PIECE, linger, websocket::Idle};

/// A rate in bytes per second.
pub type Rate = NonZeroU64;

/// Number of intervals over which each second's bytes are spread.
const PARTS: u64 = 10;
/// The most bytes that are copied at once, which is what rustls takes in one write.
const BURST: usize = 4 * PIECE;

/// A bandwidth limiter for one direction. Unlimited if no rate is set.
pub(crate) struct Throttle {
    rate: Option<Rate>,
    /// Available credit in byte-nanoseconds, so that fractions of a byte are not lost.
    credit: u128,
    filled: Instant,
}

const SECOND: u128 = 1_000_000_000;

impl Throttle {
    /// Creates a throttle with a tenth of a second's credit.
    pub(crate) fn new(rate: Option<Rate>) -> Self {
        let credit = rate.map_or(0, Self::most);
        Self { rate, credit, filled: Instant::now() }
    }

    fn most(rate: Rate) -> u128 {
        u128::from((rate.get() / PARTS).max(1)) * SECOND
    }

    /// Waits until some of the `wanted` bytes (nonzero) may be sent, and returns how many.
    pub(crate) async fn some_of(&mut self, wanted: usize) -> usize {
        let Some(rate) = self.rate else { return wanted };
        loop {
            let now = Instant::now();
            let earned = (now - self.filled).as_nanos() * u128::from(rate.get());
            self.filled = now;
            self.credit = (self.credit + earned).min(Self::most(rate));
            // Let credit accumulate, because a wakeup per byte would cost more than the byte.
            let enough = Self::most(rate).min(wanted as u128 * SECOND);
            if self.credit >= enough {
                let allowed = usize::try_from(self.credit / SECOND).unwrap_or(wanted).min(wanted);
                self.credit -= allowed as u128 * SECOND;
                return allowed;
            }
            let missing = (enough - self.credit).div_ceil(u128::from(rate.get()));
            sleep(Duration::from_nanos(u64::try_from(missing).unwrap_or(u64::MAX))).await;
        }
    }

    /// Copies until EOF, and reports progress to `idle`.
    async fn copy<R, W>(mut self, from: &mut R, to: &mut W, idle: &Idle) -> io::Result<()>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        let mut buffer = Vec::with_capacity(PIECE);
        loop {
            let last_read = read_burst(from, &mut buffer).await;
            let mut rest = &buffer[..];
            while !rest.is_empty() {
                let (now, later) = rest.split_at(self.some_of(rest.len()).await);
                to.write_all(now).await?;
                idle.touch();
                rest = later;
            }
            to.flush().await?;
            match last_read.transpose()? {
                Some(0) => return Ok(()),
                Some(_) => buffer.clear(),
                // An idle stream holds only one piece.
                None => buffer = Vec::with_capacity(PIECE),
            }
        }
    }
}

/// Waits for bytes, and adds those that have arrived with them. TLS hands them over record by record, and each write is
/// a system call. Returns the outcome of the last read, unless that would have waited.
async fn read_burst(from: &mut (impl AsyncRead + Unpin), buffer: &mut Vec<u8>) -> Option<io::Result<usize>> {
    let mut read = from.read_buf(buffer).await;
    while matches!(read, Ok(1..)) && buffer.len() < BURST {
        if buffer.len() == buffer.capacity() {
            buffer.reserve_exact(BURST - buffer.len());
        }
        let polled = poll_fn(|cx| Poll::Ready(pin!(from.read_buf(buffer)).poll(cx))).await;
        let Poll::Ready(next) = polled else { return None };
        read = next;
    }
    Some(read)
}

/// Copies in both directions, each at the given rate. The end of one direction is passed on as a half-close, and the
/// other continues until it ends too or is idle for 30 seconds.
///
/// Differs: upstream closes both connections at once, which loses whatever is still on its way.
pub async fn join<A, B>(a: A, b: B, rate: Option<Rate>)
where
    A: AsyncRead + AsyncWrite + Unpin,
    B: AsyncRead + AsyncWrite + Unpin,
{
    let ((a_in, a_out), (b_in, b_out)) = (tokio::io::split(a), tokio::io::split(b));
    let idle = Idle::default();
    let (mut forth, mut back) = (pin!(relay(a_in, b_out, rate, &idle)), pin!(relay(b_in, a_out, rate, &idle)));
    tokio::select! {
        () = &mut forth => while_active(back, &idle).await,
        () = &mut back => while_active(forth, &idle).await,
    }
}

/// Copies one direction and closes it. If the receiver takes no more, the rest is discarded.
async fn relay<R, W>(mut from: R, mut to: W, rate: Option<Rate>, idle: &Idle)
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let copied = Throttle::new(rate).copy(&mut from, &mut to, idle).await;
    // The receiver may be gone, or not read.
    let _ = timeout(linger::LIMIT, to.shutdown()).await;
    if copied.is_err() {
        linger::drain(from).await;
    }
}

/// Runs the remaining direction of a half-closed connection.
async fn while_active(direction: impl Future<Output = ()>, idle: &Idle) {
    idle.touch();
    tokio::select! {
        () = direction => {}
        () = idle.lasted(linger::IDLE) => {}
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    /// Returns how long copying takes, in milliseconds.
    async fn time(bytes: usize, rate: u64) -> u128 {
        let start = Instant::now();
        let mut copied = Vec::new();
        let source = vec![0; bytes];
        Throttle::new(Rate::new(rate))
            .copy(&mut source.as_slice(), &mut copied, &Idle::default())
            .await
            .expect("copied");
        assert_eq!(copied.len(), bytes);
        start.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_go_as_fast_as_they_may() {
        assert_eq!(time(1 << 20, 0).await, 0, "no limit");
        for (bytes, rate, expect) in [(10_000, 1000, 9_900), (100_000, 100_000, 900), (5, 1, 4_000), (100, 1000, 0)] {
            let took = time(bytes, rate).await;
            // The test clock has millisecond resolution.
            assert!((expect..=expect + expect / 50 + 100).contains(&took), "{bytes} at {rate}: {took}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn when_one_end_is_silent_for_good_the_other_is_let_go() {
        let ((client, server), (here, mut there)) = (duplex(64), duplex(64));
        let joined = tokio::spawn(join(server, here, None));
        let (mut client_in, mut client_out) = tokio::io::split(client);
        client_out.write_all(b"hello").await.expect("sent");
        let mut hello = [0; 5];
        there.read_exact(&mut hello).await.expect("received");
        there.write_all(b"bye").await.expect("sent");
        drop(there);
        let mut rest = Vec::new();
        client_in.read_to_end(&mut rest).await.expect("closed");
        assert_eq!((&hello, rest.as_slice()), (b"hello", &b"bye"[..]));
        joined.await.expect("it ends though the client is still there");
    }

    #[tokio::test]
    async fn output_survives_unread_input() {
        let ((mut client, server), (here, mut there)) = (duplex(64), duplex(1 << 20));
        there.write_all(&vec![1; 100_000]).await.expect("sent");
        drop(there);
        tokio::spawn(join(server, here, None));
        client.write_all(&vec![0; 100_000]).await.expect("discarded");
        let mut output = Vec::new();
        client.read_to_end(&mut output).await.expect("closed");
        assert_eq!(output.len(), 100_000);
    }

    #[tokio::test(start_paused = true)]
    async fn half_close_is_passed_on() {
        let ((mut client, server), (here, mut there)) = (duplex(64), duplex(64));
        tokio::spawn(join(server, here, None));
        client.shutdown().await.expect("closed");
        assert_eq!(there.read(&mut [0]).await.expect("closed"), 0);
        for byte in 0..10 {
            sleep(linger::IDLE / 2).await;
            there.write_u8(byte).await.expect("sent");
            assert_eq!(client.read_u8().await.expect("received"), byte);
        }
    }
}
