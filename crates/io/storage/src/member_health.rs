//! What a probe says of an etcd member. It is apart from the client, because builds without etcd have it too.

/// The result of probing an etcd member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberHealth {
    /// It answers, and has a leader.
    Up,
    /// It does not serve, for this reason.
    Down(String),
    /// This server cannot ask it, for this reason.
    Unknown(String),
}
