//! A body that is produced in turns.

use std::future::poll_fn;

use bytes::Bytes;
use futures_util::stream;

use super::{Body, BodyError, Kind, Source, piece::LIMIT};
use crate::pace::Pace;

impl Body {
    /// Makes each piece a step of `pace`, and a large piece several, so that compressing the body takes turns.
    #[must_use]
    pub(crate) fn paced(mut self, pace: Pace) -> Self {
        let Kind::Pieces(pieces) = &mut self.kind else { return self };
        let source = std::mem::replace(&mut pieces.source, Source::Done);
        let steps = stream::try_unfold((source, Bytes::new(), pace), move |(mut source, mut rest, pace)| async move {
            pace.step().await;
            if rest.is_empty() {
                let Some(piece) = poll_fn(|cx| source.poll(cx)).await else { return Ok::<_, BodyError>(None) };
                rest = piece?;
            }
            let piece = if rest.len() > LIMIT { rest.split_to(LIMIT) } else { std::mem::take(&mut rest) };
            Ok(Some((piece, (source, rest, pace))))
        });
        pieces.source = Source::Stream(Box::pin(steps));
        self
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;
    use http_body::Body as _;
    use http_body_util::BodyExt as _;

    use super::*;
    use crate::pace::Requester;

    #[tokio::test(start_paused = true)]
    async fn large_piece_takes_turns() {
        let text: Bytes = (0..3 * LIMIT + 1).map(|i| (i % 251) as u8).collect();
        let length = Some(text.len() as u64);
        let mut body = Body::chunks([text.clone()], length).paced(Pace::new(Requester::default()));
        assert_eq!(body.size_hint().exact(), length);
        let first = body.frame().now_or_never().flatten().expect("at once").expect("no error");
        assert!(first.into_data().expect("data") == text[..LIMIT]);
        tokio::time::advance(Duration::from_millis(10)).await;
        assert!(body.frame().now_or_never().is_none(), "the turn is over");
        assert!(body.collect().await.expect("no error").to_bytes() == text[LIMIT..]);
    }
}
