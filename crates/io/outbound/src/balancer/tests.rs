//! Tests each rule, and what is reported, with a paused clock.

use prometheus::Registry;
use tokio::time::advance;

use super::{rules::AVOIDANCE, *};

const TIMEOUT: Duration = Duration::from_secs(10);

struct Hosts(&'static str);

impl AddressSource for Hosts {
    fn serials(&self) -> Vec<u64> {
        Vec::new()
    }

    fn addresses(&self) -> Result<Vec<(String, u16)>, String> {
        Ok(self.0.chars().map(|host| (host.to_string(), 1)).collect())
    }
}

/// Returns a balancer with a host for each letter.
pub(crate) fn balancer_of(hosts: &'static str) -> Balancer {
    Balancer::of("default/hook".to_owned(), Hosts(hosts))
}

fn addresses<const N: usize>(balancer: &Balancer) -> [Authority; N] {
    [(); N].map(|()| balancer.pick().expect("an address"))
}

fn begin(balancer: &Balancer, address: &Authority) -> Pending {
    balancer.begin(address, TIMEOUT).expect("an endpoint")
}

/// Returns the sorted hosts of six concurrent requests, which are then cancelled.
fn burst(balancer: &Balancer) -> String {
    let mut sent = [(); 6].map(|()| {
        let address = balancer.pick().expect("an address");
        (address.host().to_owned(), begin(balancer, &address))
    });
    sent.sort_by(|one, other| one.0.cmp(&other.0));
    sent.map(|(host, _)| host).concat()
}

#[tokio::test(start_paused = true)]
async fn error_is_load_until_timeout() {
    let balancer = balancer_of("ab");
    let [a, _] = addresses(&balancer);
    begin(&balancer, &a).end(Outcome::Error);
    begin(&balancer, &a).end(Outcome::Error);
    assert_eq!(burst(&balancer), "aabbbb");
    advance(TIMEOUT).await;
    assert_eq!(burst(&balancer), "aaabbb");
}

#[tokio::test(start_paused = true)]
async fn hung_endpoint_returns_by_trial() {
    let balancer = balancer_of("ab");
    let [a, _] = addresses(&balancer);
    for _ in 0..3 {
        let hung = begin(&balancer, &a);
        advance(TIMEOUT).await;
        drop(hung);
        assert_eq!(burst(&balancer), "bbbbbb");
        advance(AVOIDANCE).await;
        assert_eq!(burst(&balancer), "abbbbb");
    }
    begin(&balancer, &a).end(Outcome::Success);
    assert_eq!(burst(&balancer), "aaabbb");
}

#[tokio::test(start_paused = true)]
async fn one_slow_request_ejects_nobody() {
    let balancer = balancer_of("ab");
    let [a, _] = addresses(&balancer);
    let slow = begin(&balancer, &a);
    advance(TIMEOUT).await;
    begin(&balancer, &a).end(Outcome::Success);
    drop(slow);
    assert_eq!(burst(&balancer), "aaabbb");
}

#[tokio::test(start_paused = true)]
async fn errors_elsewhere_earn_ever_fewer_trials() {
    let balancer = balancer_of("ab");
    let mut hosts = String::new();
    for _ in 0..13 {
        let [address] = addresses(&balancer);
        begin(&balancer, &address).end(if address.host() == "a" { Outcome::Unanswered } else { Outcome::Error });
        hosts.push_str(address.host());
    }
    assert_eq!(hosts, "abbabbbabbbba");
}

#[tokio::test(start_paused = true)]
async fn resent_request_is_no_trial() {
    let balancer = balancer_of("abc");
    let [a, b, c] = addresses(&balancer);
    begin(&balancer, &a).end(Outcome::Unanswered);
    begin(&balancer, &b).end(Outcome::Unanswered);
    begin(&balancer, &c).end(Outcome::Error);
    begin(&balancer, &c).end(Outcome::Error);
    assert_eq!(balancer.pick().as_ref(), Ok(&a));
    assert_eq!(balancer.pick_except(&[a]), Ok(c));
}

#[tokio::test(start_paused = true)]
async fn panic_spreads_the_load() {
    let balancer = balancer_of("abc");
    for address in addresses::<3>(&balancer) {
        balancer.avoid(&address);
        advance(SUSPICIOUS_WAIT).await;
    }
    assert_eq!(burst(&balancer), "aabbcc");
}

#[tokio::test(start_paused = true)]
async fn only_overload_shares_load_with_avoided_endpoint() {
    for (outcome, growth, is_shared) in [
        (Outcome::Error, TIMEOUT / 6, false),
        (Outcome::Success, TIMEOUT / 17, false),
        (Outcome::Success, TIMEOUT / 6, true),
    ] {
        let balancer = balancer_of("ab");
        let [a, b] = addresses(&balancer);
        balancer.avoid(&a);
        begin(&balancer, &b).end(Outcome::Success);
        let _waiting = [begin(&balancer, &b), begin(&balancer, &b)];
        let requests = [(); 5].map(|()| begin(&balancer, &b));
        advance(TIMEOUT / 4).await;
        for request in requests {
            request.end(outcome);
            advance(growth).await;
        }
        assert_eq!(burst(&balancer).contains('a'), is_shared, "{outcome:?}, slower by {growth:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn gauge_names_avoided_endpoints() {
    server_local::Scope::default().enter();
    let registry = Registry::new();
    report::register(&registry);
    let named = || {
        let families = registry.gather();
        let labels = families.iter().flat_map(|family| family.get_metric()).flat_map(|series| series.get_label());
        labels.map(|label| label.value()).collect::<Vec<_>>().join(" ")
    };
    let single = balancer_of("z");
    single.avoid(&single.pick().expect("an address"));
    let balancer = balancer_of("abc");
    let [a, b, c] = addresses(&balancer);
    begin(&balancer, &a).end(Outcome::Unanswered);
    balancer.avoid(&b);
    begin(&balancer, &c).end(Outcome::Error);
    assert_eq!(named(), "a:1 default/hook b:1 default/hook");
    begin(&balancer, &a).end(Outcome::Success);
    assert_eq!(named(), "b:1 default/hook");
    advance(Duration::from_secs(60)).await;
    assert_eq!(named(), "");
    balancer.avoid(&b);
    assert_eq!(named(), "b:1 default/hook");
    drop(balancer);
    assert_eq!(named(), "");
}
