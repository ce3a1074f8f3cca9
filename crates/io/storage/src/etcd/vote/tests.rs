//! The vote, with scripted and generated answers.

use proptest::prelude::*;

use super::{Verdict::*, *};

/// A cluster's ID, members and revision.
type Cluster = (u64, &'static [u64], Revision);

const REAL: Cluster = (1, &[0, 1, 2], 100);
const EMPTY: Cluster = (2, &[0], 1);
const RESTORED: Cluster = (2, &[0], 50);
/// A wiped first member, and one that was started with `--force-new-cluster`.
const SAME_ID: [Cluster; 2] = [(1, &[0], 1), (1, &[0], 100)];

/// A vote, and the cluster whose history is current.
struct Client {
    vote: Vote,
    now: Instant,
    followed: Option<Cluster>,
}

fn identity(member: usize, (cluster, peers, revision): Cluster) -> Identity {
    Identity { cluster, member: member as u64, peers: peers.to_vec(), revision }
}

impl Client {
    fn new(members: usize) -> Self {
        let now = Instant::now();
        Client { vote: Vote::new(members, now), now, followed: None }
    }

    fn running() -> Self {
        let mut client = Client::new(3);
        assert_eq!([0, 1, 2, 0].map(|member| client.hears(member, REAL)), [Wait, Follow, Follow, Follow]);
        client
    }

    fn hears(&mut self, member: usize, cluster: Cluster) -> Verdict {
        self.now += Duration::from_millis(1);
        let lacks = self.followed.is_some_and(|known| known.0 != cluster.0 || known.2 > cluster.2);
        self.vote.identify(member, identity(member, cluster), self.now);
        let verdict = self.vote.cast(member, identity(member, cluster), lacks, self.now, self.now);
        if verdict != Wait {
            self.followed = Some(cluster);
        }
        verdict
    }

    /// Returns the verdicts on an answer, and on the same answer a minute later.
    fn hears_twice(&mut self, member: usize, cluster: Cluster) -> [Verdict; 2] {
        let first = self.hears(member, cluster);
        self.now += Duration::from_secs(60);
        [first, self.hears(member, cluster)]
    }

    fn loses(&mut self, members: &[usize]) {
        members.iter().for_each(|member| self.vote.absent(*member, self.now));
    }
}

#[test]
fn start_waits_only_for_silent_members() {
    assert_eq!(Client::new(1).hears(0, EMPTY), Follow);
    assert_eq!(Client::new(3).hears_twice(0, REAL), [Wait, Follow]);
    let mut client = Client::new(3);
    client.loses(&[1, 2]);
    assert_eq!(client.hears(0, EMPTY), Follow);
}

#[test]
fn leaderless_member_contradicts() {
    let mut client = Client::new(3);
    client.loses(&[2]);
    client.vote.identify(1, identity(1, REAL), client.now);
    assert_eq!(client.hears_twice(0, RESTORED), [Wait, Wait]);
    client.loses(&[1]);
    assert_eq!(client.hears_twice(0, RESTORED), [Wait, Follow]);
}

#[test]
fn majority_corrects_the_first_choice() {
    for stray in [EMPTY, SAME_ID[0], SAME_ID[1]] {
        let mut client = Client::new(3);
        client.loses(&[1, 2]);
        assert_eq!([client.hears(0, stray), client.hears(1, REAL)], [Follow, Wait]);
        assert!(!client.vote.may_stay(0));
        assert_eq!([client.hears(2, REAL), client.hears(2, REAL), client.hears(0, stray)], [Replace, Follow, Wait]);
    }
}

#[test]
fn restore_of_all_members_is_followed() {
    for restored in [(1, REAL.1, 50), (3, REAL.1, 500), (3, REAL.1, 1)] {
        let mut client = Client::running();
        assert_eq!([0, 1, 1, 0, 2].map(|n| client.hears(n, restored)), [Wait, Replace, Follow, Follow, Follow]);
    }
}

#[test]
fn lone_restore_needs_the_others_gone() {
    let mut client = Client::running();
    assert_eq!(client.hears_twice(0, RESTORED), [Wait, Wait]);
    client.loses(&[1, 2]);
    assert_eq!(client.hears_twice(0, RESTORED), [Wait, Replace]);
    assert_eq!(client.hears(0, RESTORED), Follow);
}

#[test]
fn hung_members_lose_their_veto() {
    let mut client = Client::running();
    let early = client.now - Duration::from_millis(2);
    assert_eq!(client.hears_twice(0, SAME_ID[1]), [Wait, Wait]);
    for (asked, verdict) in [(early, Wait), (client.now, Follow)] {
        for member in [1, 2] {
            client.vote.timed_out(member, asked, client.now);
        }
        assert_eq!(client.hears(0, SAME_ID[1]), verdict);
    }
}

#[test]
fn timeout_does_not_shorten_the_start() {
    let mut client = Client::new(2);
    client.now += WAIT;
    client.vote.timed_out(1, client.now, client.now);
    assert_eq!(client.hears_twice(0, EMPTY), [Wait, Follow]);
}

#[test]
fn empty_member_is_no_restore() {
    let mut client = Client::running();
    client.loses(&[0, 1, 2]);
    assert_eq!(client.hears_twice(0, EMPTY), [Wait, Wait]);
}

#[test]
fn empty_stray_can_be_restored() {
    let mut client = Client::running();
    assert_eq!([client.hears(0, EMPTY), client.hears(1, REAL)], [Wait, Follow]);
    client.loses(&[0, 1, 2]);
    assert_eq!(client.hears_twice(0, RESTORED), [Wait, Replace]);
}

#[test]
fn tie_lasts_until_the_stray_leaves() {
    let mut client = Client::new(2);
    client.loses(&[0]);
    assert_eq!([client.hears(1, REAL), client.hears(0, RESTORED), client.hears(1, REAL)], [Follow, Wait, Wait]);
    client.loses(&[1]);
    assert_eq!(client.hears_twice(0, RESTORED), [Wait, Wait]);
    client.loses(&[0]);
    assert_eq!(client.hears(1, REAL), Follow);
}

#[test]
fn added_member_keeps_the_history() {
    let mut client = Client::new(3);
    let before = (1, &[1, 2][..], 100);
    assert_eq!([1, 2, 1].map(|member| client.hears(member, before)), [Wait, Follow, Follow]);
    assert_eq!([0, 1, 0, 2].map(|member| client.hears(member, REAL)), [Wait, Follow, Follow, Follow]);
    assert!(!client.vote.is_disputed());
}

proptest! {
    /// The oracle is a new client that finds the members as they are in the end.
    #[test]
    fn restart_is_advised_if_it_helps(
        lone in prop::sample::select(vec![EMPTY, RESTORED, SAME_ID[0], SAME_ID[1]]),
        steps in prop::collection::vec((0..3_usize, any::<bool>()), 0..12),
    ) {
        let (mut client, mut restarted, mut is_up) = (Client::running(), Client::new(3), [true; 3]);
        for (member, answers) in steps {
            is_up[member] = answers;
            if answers {
                client.hears(member, [lone, REAL, REAL][member]);
            } else {
                client.loses(&[member]);
            }
        }
        for member in [1, 2] {
            if is_up[member] {
                restarted.hears(member, REAL);
            } else {
                restarted.loses(&[member]);
            }
        }
        let helps = client.hears_twice(0, lone)[1] == Wait && restarted.hears_twice(0, lone)[1] != Wait;
        prop_assert_eq!(client.vote.needs_restart(0), helps);
    }

    /// After a start in any order, members answer, leave and stay silent in any order.
    #[test]
    fn known_stray_never_wins(
        stray in prop::sample::select(vec![EMPTY, RESTORED, SAME_ID[0], SAME_ID[1]]),
        order in Just(vec![0_usize, 1, 2]).prop_shuffle(),
        steps in prop::collection::vec((0..3_usize, any::<bool>(), 0..20_u64), 0..40),
    ) {
        let (mut client, clusters) = (Client::new(3), [stray, REAL, REAL]);
        for member in order.into_iter().chain([1]) {
            client.hears(member, clusters[member]);
            prop_assert_ne!(client.followed, Some(stray));
        }
        for (member, answers, seconds) in steps {
            client.now += Duration::from_secs(seconds);
            if answers {
                prop_assert_eq!(client.hears(member, clusters[member]), if member == 0 { Wait } else { Follow });
            } else {
                client.loses(&[member]);
            }
        }
    }

    /// Any member answers for any of three clusters. In the end, all answer twice.
    #[test]
    fn majority_wins_whatever_came_before(
        steps in prop::collection::vec((0..5_usize, prop::option::of(0..3_u64), 0..20_u64), 0..40),
        last in prop::array::uniform5(0..3_u64),
    ) {
        let (mut client, cluster) = (Client::new(5), |id: u64| -> Cluster { (id, &[], 1 + id) });
        for (member, answer, seconds) in steps {
            client.now += Duration::from_secs(seconds);
            if let Some(id) = answer {
                client.hears(member, cluster(id));
            } else {
                client.loses(&[member]);
            }
        }
        for member in (0..5).cycle().take(10) {
            client.hears(member, cluster(last[member]));
        }
        for (member, id) in last.into_iter().enumerate() {
            let wins = last.iter().filter(|other| **other == id).count() >= 3;
            prop_assert_eq!(client.hears(member, cluster(id)), if wins { Follow } else { Wait });
            prop_assert_eq!(client.vote.may_stay(member), wins);
        }
    }
}
