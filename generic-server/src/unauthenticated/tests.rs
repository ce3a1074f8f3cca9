//! Tests admission and eviction, on a paused clock.

use futures_util::FutureExt as _;
use tokio::task::JoinHandle;

use super::*;

const FLOOD: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
const OTHER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

fn has_to_leave(visit: &Visit) -> bool {
    visit.guest().told_to_leave().now_or_never().is_some()
}

fn leaving(visits: &[Visit]) -> usize {
    visits.iter().filter(|visit| has_to_leave(visit)).count()
}

/// Opens a connection that is admitted immediately.
fn visit(strangers: &Arc<UnauthenticatedConnections>, address: IpAddr) -> Visit {
    strangers.admit(address).now_or_never().expect("its turn").expect("is let in")
}

fn request(visit: &Visit) -> OpenRequest {
    visit.guest().open_request(|| UNIT / 2).expect("it is not authenticated")
}

fn fill(strangers: &Arc<UnauthenticatedConnections>) -> Vec<Visit> {
    (0..ROOM).map(|_| visit(strangers, FLOOD)).collect()
}

/// Spawns a connection attempt, along with the admission loop that it depends on.
fn come(strangers: &Arc<UnauthenticatedConnections>, address: IpAddr) -> JoinHandle<Option<Visit>> {
    let strangers = strangers.clone();
    tokio::spawn(async move {
        tokio::select! {
            visit = strangers.admit(address) => visit,
            () = strangers.let_in() => None,
        }
    })
}

#[tokio::test(start_paused = true)]
async fn whoever_comes_from_elsewhere_does_not_wait_for_a_flood() {
    let strangers = Arc::new(UnauthenticatedConnections::default());
    let flood = fill(&strangers);
    let late = come(&strangers, FLOOD);
    tokio::task::yield_now().await;
    let others: Vec<Visit> = (0..ROOM / 2).map(|_| visit(&strangers, OTHER)).collect();
    assert_eq!(leaving(&flood), ROOM / 2);
    assert!(strangers.admit(OTHER).now_or_never().is_none(), "they hold as much now");
    assert_eq!(leaving(&others), 0);
    assert!(!late.is_finished());
}

#[tokio::test(start_paused = true)]
async fn whoever_is_silent_longest_makes_room_for_its_like_after_a_while() {
    let strangers = Arc::new(UnauthenticatedConnections::default());
    let flood = fill(&strangers);
    tokio::time::sleep(GRACE / 2).await;
    flood[0].guest().received(10);
    let since = Instant::now();
    let late = come(&strangers, FLOOD).await.expect("no panic").expect("is let in");
    assert_eq!(since.elapsed(), GRACE / 2, "a round trip is waited for");
    assert!(!has_to_leave(&flood[0]) && !has_to_leave(&late));
    assert_eq!(leaving(&flood), 1);
}

#[tokio::test(start_paused = true)]
async fn whoever_is_known_served_or_gone_makes_room_at_once() {
    let strangers = Arc::new(UnauthenticatedConnections::default());
    let mut flood = fill(&strangers);
    let since = Instant::now();
    let makes_room: [fn(&mut Vec<Visit>); 3] =
        [|flood| flood[0].guest().set_known(), |flood| std::mem::forget(request(&flood[1])), |flood| drop(flood.pop())];
    for step in makes_room {
        let late = come(&strangers, FLOOD);
        tokio::task::yield_now().await;
        assert!(!late.is_finished());
        step(&mut flood);
        flood.push(late.await.expect("no panic").expect("is let in"));
    }
    assert_eq!((since.elapsed(), leaving(&flood)), (Duration::ZERO, 0));
    flood[0].guest().received(1);
    assert_eq!(strangers.lock().guests.len(), ROOM, "it is no stranger");
    drop(flood);
    let waiting = strangers.lock();
    assert_eq!((waiting.units, waiting.queued), (0, 0));
    assert!(waiting.networks.is_empty() && waiting.order.is_empty());
}

#[tokio::test(start_paused = true)]
async fn of_those_that_wait_the_last_of_the_longest_queue_is_sent_away() {
    let strangers = Arc::new(UnauthenticatedConnections::default());
    let _flood = fill(&strangers);
    let mut queue: Vec<_> = (0..LOBBY).map(|_| Box::pin(strangers.admit(FLOOD))).collect();
    assert!(queue.iter_mut().all(|one| one.as_mut().now_or_never().is_none()));
    assert!(strangers.admit(FLOOD).await.is_none());
    drop(visit(&strangers, OTHER));
    assert!(queue[0].as_mut().now_or_never().expect("its turn").is_some(), "there is room now");
    assert!(queue[LOBBY - 1].as_mut().now_or_never().is_none());
}

#[tokio::test(start_paused = true)]
async fn whoever_sends_much_before_it_is_known_goes_first() {
    let strangers = Arc::new(UnauthenticatedConnections::default());
    let quiet = visit(&strangers, OTHER);
    let [large, larger] = [visit(&strangers, FLOOD), visit(&strangers, OTHER)];
    large.guest().received(UNIT * ROOM / 4);
    larger.guest().received(UNIT * (ROOM / 2 + RESERVE));
    assert!(![&quiet, &large, &larger].into_iter().any(has_to_leave));
    large.guest().received(UNIT * ROOM / 4);
    assert!(has_to_leave(&large) != has_to_leave(&larger) && !has_to_leave(&quiet));
    assert!(strangers.lock().units <= ROOM);
}

#[tokio::test(start_paused = true)]
async fn reconnect_storm_evicts_nobody() {
    let connections = Arc::new(UnauthenticatedConnections::default());
    let admitting = connections.clone();
    tokio::spawn(async move { admitting.let_in().await });
    let mut clients = tokio::task::JoinSet::new();
    for index in 0..5000 {
        let connections = connections.clone();
        clients.spawn(async move {
            let visit = connections.admit(if index % 500 == 499 { OTHER } else { FLOOD }).await.expect("queued");
            visit.guest().set_in_handshake(true);
            tokio::time::sleep(Duration::from_millis(2000 + index % 500 * 10)).await;
            visit.guest().set_in_handshake(false);
            tokio::time::sleep(Duration::from_millis(index % 500 * 4)).await;
            let evicted = has_to_leave(&visit);
            visit.guest().set_known();
            assert!(connections.lock().units <= ROOM + RESERVE);
            evicted
        });
    }
    assert_eq!(clients.join_all().await.into_iter().filter(|evicted| *evicted).count(), 0);
}

#[tokio::test(start_paused = true)]
async fn stalled_handshakes_delay_only_their_network() {
    let connections = Arc::new(UnauthenticatedConnections::default());
    let visits = (2..max_idle()).map(|_| visit(&connections, FLOOD));
    let _idle: Vec<_> = visits.inspect(|visit| visit.guest().await_first_request()).collect();
    let mut flood = fill(&connections);
    flood.iter().for_each(|visit| visit.guest().set_in_handshake(true));
    drop(visit(&connections, OTHER));
    let since = Instant::now();
    let _late = come(&connections, FLOOD).await.expect("no panic").expect("is admitted");
    assert_eq!((since.elapsed(), leaving(&flood)), (HANDSHAKE_GRACE, 0));
    for _ in 0..2 {
        flood.push(come(&connections, FLOOD).await.expect("no panic").expect("is admitted"));
    }
    assert_eq!(leaving(&flood), 1, "no more may idle");
}

#[tokio::test(start_paused = true)]
async fn storm_protects_idle_connections_for_a_bounded_time() {
    let connections = Arc::new(UnauthenticatedConnections::default());
    visit(&connections, OTHER).guest().set_known();
    let (flood, since) = (fill(&connections), Instant::now());
    let late = come(&connections, FLOOD);
    while leaving(&flood) == 0 {
        visit(&connections, OTHER).guest().set_known();
        tokio::time::sleep(STORM / 2).await;
    }
    assert!((STORM_GRACE..=STORM_GRACE + STORM).contains(&since.elapsed()), "{:?}", since.elapsed());
    assert!(late.await.expect("no panic").is_some());
}

#[tokio::test(start_paused = true)]
async fn authentication_overtakes_eviction() {
    let connections = Arc::new(UnauthenticatedConnections::default());
    let flood = fill(&connections);
    let _other = visit(&connections, OTHER);
    flood.iter().for_each(|visit| visit.guest().set_known());
    assert_eq!(leaving(&flood), 0);
}

#[test]
fn silent_sockets_take_no_room_and_are_bounded() {
    let connections = Arc::new(UnauthenticatedConnections::default());
    let silent = || Box::pin(connections.while_silent(std::future::pending::<()>()));
    let mut sockets: Vec<_> = (0..max_silent()).map(|_| silent()).collect();
    assert!(sockets.iter_mut().all(|socket| socket.now_or_never().is_none()));
    assert_eq!(leaving(&fill(&connections)), 0);
    assert!(silent().now_or_never().is_some());
    sockets.pop();
    assert!(silent().now_or_never().is_none());
}

#[test]
fn idle_connections_take_no_room_and_are_bounded() {
    let connections = Arc::new(UnauthenticatedConnections::default());
    let connect = || {
        let visit = visit(&connections, FLOOD);
        visit.guest().await_first_request();
        visit.guest().received(100);
        visit
    };
    let idle: Vec<_> = (0..max_idle()).map(|_| connect()).collect();
    assert_eq!(connections.lock().units, 0);
    let _surplus = connect();
    assert_eq!(connections.lock().units, 1);
    idle[0].guest().received(UNIT);
    let pending = request(&idle[1]);
    assert_eq!(connections.lock().busy.bytes, 0, "its first request is free while it is being authenticated");
    pending.responds();
    drop(pending);
    assert_eq!(connections.lock().units, 4, "a large head and an anonymous request count again");
    assert_eq!(leaving(&idle), 0);
    drop(idle);
    assert!(connections.lock().idle.is_empty());
}

#[test]
fn later_request_awaits_the_server_too() {
    let connections = Arc::new(UnauthenticatedConnections::default());
    let probe = visit(&connections, FLOOD);
    for _ in 0..2 {
        let open = request(&probe);
        assert_eq!(connections.lock().units, 0, "it is not evicted for the server's delay");
        open.responds();
        drop(open);
        assert_eq!(connections.lock().units, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn answered_connection_stays_in_room() {
    let connections = Arc::new(UnauthenticatedConnections::default());
    let flood = fill(&connections);
    let unread: Vec<_> = flood.iter().map(request).collect();
    assert_eq!(connections.lock().units, 0, "nobody waits for a slow authenticator");
    unread.iter().for_each(OpenRequest::responds);
    let _further: Vec<_> = flood.iter().map(request).collect();
    assert_eq!(connections.lock().units, ROOM);
    let _late = come(&connections, FLOOD).await.expect("no panic").expect("is admitted");
    assert_eq!(leaving(&flood), 1);
}

#[tokio::test(start_paused = true)]
async fn newcomer_outlasts_small_and_large_holders() {
    for size in [0, 4 << 20] {
        let connections = Arc::new(UnauthenticatedConnections::default());
        let hold = |size: usize| {
            let visit = visit(&connections, FLOOD);
            let request = request(&visit);
            (request.unsent(size), request, visit)
        };
        let mut flood: Vec<_> = (0..busy::budget() / (size + 2 * UNIT)).map(|_| hold(size)).collect();
        tokio::time::sleep(2 * GRACE).await;
        let (_unsent, _request, newcomer) = hold(2 * UNIT);
        flood.extend((0..100).map(|_| hold(size)));
        assert!(!has_to_leave(&newcomer) && flood.iter().any(|(_, _, visit)| has_to_leave(visit)), "{size}");
    }
}

#[test]
fn backlog_outlasts_its_connections() {
    let connections = Arc::new(UnauthenticatedConnections::default());
    let mut backlog = Vec::new();
    for _ in 0..1000 {
        let visit = visit(&connections, FLOOD);
        let requests: Vec<_> = (0..100).map(|_| request(&visit)).collect();
        backlog.extend(requests.iter().filter_map(OpenRequest::schedule));
    }
    assert_eq!(backlog.len(), busy::budget() / UNIT + 1);
    let probe = visit(&connections, FLOOD);
    assert!(request(&probe).schedule().is_some_and(Scheduled::start));
    drop(backlog);
    assert_eq!(connections.backlog.load(Relaxed), 0);
}

#[test]
fn evicted_stranger_runs_no_more_requests() {
    for is_answered in [false, true] {
        let connections = Arc::new(UnauthenticatedConnections::default());
        let visit = visit(&connections, FLOOD);
        let (first, second) = (request(&visit), request(&visit));
        let scheduled = second.schedule().expect("there is room");
        if is_answered {
            first.responds();
        }
        let _unsent = first.unsent(busy::budget());
        assert!(visit.guest().is_evicted());
        assert_eq!(scheduled.start(), !is_answered, "a first request may still authenticate it");
    }
}

#[test]
fn buffers_count_after_their_request() {
    let connections = Arc::new(UnauthenticatedConnections::default());
    let visit = visit(&connections, FLOOD);
    for _ in 0..100 {
        visit.guest().received(4 * UNIT);
        request(&visit).responds();
    }
    assert_eq!(connections.lock().units, 5, "the largest head counts, and not their sum");
    visit.guest().set_blocked();
    let blocked = connections.lock().busy.bytes;
    request(&visit).responds();
    assert_eq!(connections.lock().busy.bytes, blocked + UNIT / 2);
    visit.guest().set_flushed();
    assert_eq!(connections.lock().busy.bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn whatever_survives_fits_the_budget() {
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    let mut random = StdRng::seed_from_u64(1);
    let connections = Arc::new(UnauthenticatedConnections::default());
    let mut clients = Vec::new();
    let mut evicted = 0;
    for _ in 0..20_000 {
        if clients.len() < 50 {
            clients.push((Vec::new(), visit(&connections, FLOOD)));
        }
        let index = random.random_range(0..clients.len());
        let (held, visit) = &mut clients[index];
        let bytes = random.random_range(1..1 << 20);
        match random.random_range(0..20) {
            0 => visit.guest().set_known(),
            1 => visit.guest().set_blocked(),
            2 => visit.guest().set_flushed(),
            3 => visit.guest().await_first_request(),
            4..8 => drop(held.pop()),
            8..12 => held.push((bytes, None, visit.guest().open_request(|| bytes))),
            _ => {
                let request = request(visit);
                request.responds();
                held.push((bytes, request.unsent(bytes), Some(request)));
            }
        }
        evicted += clients.iter().filter(|(_, visit)| visit.guest().is_evicted()).count();
        clients.retain(|(_, visit)| !visit.guest().is_evicted() && !visit.guest().is_known());
        let held: usize = clients.iter().flat_map(|(held, _)| held).map(|(bytes, ..)| bytes).sum();
        assert!(held <= busy::budget() + 50 * 4 * UNIT, "{held}");
    }
    assert!(evicted > 0);
    drop(clients);
    let waiting = connections.lock();
    assert_eq!((waiting.units, waiting.busy.bytes, waiting.idle.len()), (0, 0, 0));
}

#[test]
fn addresses_of_ipv6_side_by_side_are_one_network() {
    let of = |address: &str| network(address.parse().expect("an address"));
    assert_eq!(of("2001:db8::1"), of("2001:db8::ffff:0:1"));
    assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
    assert_ne!(of("10.0.0.1"), of("10.0.0.2"));
}
