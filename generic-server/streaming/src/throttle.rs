//! Per-direction bandwidth limiting.

use std::{io, num::NonZeroU64, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::{Instant, sleep},
};

use crate::PIECE;

/// A rate in bytes per second.
pub type Rate = NonZeroU64;

/// Number of intervals over which each second's bytes are spread.
const PARTS: u64 = 10;

/// A bandwidth limiter for one direction. Unlimited if no rate is set.
pub struct Throttle {
    rate: Option<Rate>,
    /// Available credit in byte-nanoseconds, so that fractions of a byte are not lost.
    credit: u128,
    filled: Instant,
}

const SECOND: u128 = 1_000_000_000;

impl Throttle {
    /// Creates a throttle with a tenth of a second's credit.
    pub fn new(rate: Option<Rate>) -> Self {
        let credit = rate.map_or(0, Self::most);
        Self { rate, credit, filled: Instant::now() }
    }

    fn most(rate: Rate) -> u128 {
        u128::from((rate.get() / PARTS).max(1)) * SECOND
    }

    /// Waits until some of the `wanted` bytes (nonzero) may be sent, and returns how many.
    pub async fn some_of(&mut self, wanted: usize) -> usize {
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

    /// Copies until EOF.
    ///
    /// # Errors
    /// Reading or writing fails.
    pub async fn copy<R, W>(mut self, from: &mut R, to: &mut W) -> io::Result<()>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        let mut buffer = vec![0; PIECE].into_boxed_slice();
        loop {
            let read = from.read(&mut buffer).await?;
            if read == 0 {
                return to.flush().await;
            }
            let mut rest = &buffer[..read];
            while !rest.is_empty() {
                let (now, later) = rest.split_at(self.some_of(rest.len()).await);
                to.write_all(now).await?;
                rest = later;
            }
            to.flush().await?;
        }
    }
}

/// Copies in both directions, each at the given rate, until either side reaches EOF. Then closes both, as upstream's
/// proxy does.
pub async fn join<A, B>(mut a: A, mut b: B, rate: Option<Rate>)
where
    A: AsyncRead + AsyncWrite + Unpin,
    B: AsyncRead + AsyncWrite + Unpin,
{
    {
        let (mut a_in, mut a_out) = tokio::io::split(&mut a);
        let (mut b_in, mut b_out) = tokio::io::split(&mut b);
        // These connections normally end with either side disconnecting.
        tokio::select! {
            _ = Throttle::new(rate).copy(&mut a_in, &mut b_out) => {}
            _ = Throttle::new(rate).copy(&mut b_in, &mut a_out) => {}
        }
    }
    let farewell = async { tokio::join!(a.shutdown(), b.shutdown()) };
    // Give up if a peer does not accept the shutdown in time.
    let _ = tokio::time::timeout(Duration::from_secs(10), farewell).await;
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
        Throttle::new(Rate::new(rate)).copy(&mut source.as_slice(), &mut copied).await.expect("copied");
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

    #[tokio::test]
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
}
