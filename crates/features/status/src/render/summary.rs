//! The sentences and tables that the text and the page share. Nothing is escaped yet.

use generic_server::metrics::{ClientTraffic, Counts, RefusedRequests};

use crate::{
    report::{Backup, NamespaceSize, Problem, Report, ResourceSize, StoreState, shortened},
    units::{counted, duration, latency, size, span},
};

/// The number of a problem's further subjects that are named.
const NAMED: usize = 2;

pub(super) struct Table {
    /// The headings, then the rows.
    pub(super) rows: Vec<Vec<String>>,
    /// The first column of numbers.
    pub(super) numbers_from: usize,
}

pub(super) fn verdict(report: &Report) -> String {
    match report.problems.len() as u64 + report.omitted.values().sum::<u64>() {
        0 if !report.is_healthy() => "Not everything could be checked".to_owned(),
        0 if report.refused_requests.is_empty() => "No problems found".to_owned(),
        0 => "No problems found, but some requests keep being refused".to_owned(),
        number => counted(number, "problem"),
    }
}

pub(super) fn subjects(problem: &Problem) -> String {
    let (named, rest) = problem.other_subjects.split_at(problem.other_subjects.len().min(NAMED));
    let names = named.iter().fold(problem.subject.clone(), |names, name| format!("{names}, {name}"));
    match rest.len() as u64 + problem.omitted_subjects {
        0 => names,
        number => format!("{names} and {number} more"),
    }
}

pub(super) fn omitted(report: &Report) -> impl Iterator<Item = String> {
    report.omitted.iter().map(|(kind, number)| format!("And {number} more of the kind {kind}."))
}

/// Returns who asked for what, how often that was refused, and the latest answer.
pub(super) fn refusal(entry: &RefusedRequests) -> [String; 3] {
    let RefusedRequests { user, verb, resource, code, message, .. } = entry;
    let request = if verb.is_empty() { resource.clone() } else { format!("{verb} {resource}") };
    let refuser = entry.refused_by.as_ref().map_or(String::new(), |name| format!(" by the {name}"));
    let (times, window) = (counted(entry.count, "time"), span(RefusedRequests::WINDOW));
    let sender = entry.address.map_or("this server".to_owned(), |address| address.to_string());
    [
        format!("{}: {request}", with_program(user, &entry.user_agent)),
        format!(
            "Refused{refuser} {times} in the last {window}. The latest came {} ago from {}.",
            duration(entry.seconds_ago as i64),
            sender
        ),
        format!("{code}: {message}"),
    ]
}

pub(super) fn omitted_refusals(report: &Report) -> Option<String> {
    report.omitted_refused_requests.map(|number| format!("And {number} more."))
}

pub(super) fn total(report: &Report) -> Counts {
    let mut total = Counts::default();
    report.timeline.iter().for_each(|step| total.add(step));
    total
}

pub(super) fn facts(report: &Report) -> Vec<(&'static str, String)> {
    let replica = format!("{}, {}, up {}", report.host, report.version, duration(report.uptime_seconds));
    let mut facts = vec![("Replica", replica)];
    if let Some(version) = &report.kubernetes {
        facts.push(("Kubernetes", format!("{}, {}; the newest is {}", version.served, version.origin, version.newest)));
    }
    if report.authorization_is_off {
        facts.push((
            "Authorization",
            "off, so every authenticated user may do anything (--authorization-mode)".to_owned(),
        ));
    }
    for store in &report.stores {
        facts.push(("Store", describe(store)));
        for (address, is_up) in &store.members {
            facts.push(("Member", format!("{address} is {}", if *is_up { "up" } else { "down" })));
        }
    }
    if report.backups.is_empty() {
        facts.push(("Backup", "none is made by this server".to_owned()));
    }
    for Backup { flag, age_seconds } in &report.backups {
        let age = age_seconds.map_or("none confirmed yet".to_owned(), |age| format!("{} old", duration(age)));
        facts.push(("Backup", format!("{age} ({flag})")));
    }
    let certificates = match report.certificates.first() {
        Some(first) if first.seconds_left < 0 => format!("{} has expired", first.name),
        Some(first) => format!("{} expires first, in {}", first.name, duration(first.seconds_left)),
        None => "unknown".to_owned(),
    };
    let webhooks = match &report.webhooks {
        Some(it) if it.working + it.failing + it.not_called == 0 => "none".to_owned(),
        Some(it) => {
            format!(
                "{} working, {} failing, {} not called lately by this replica",
                it.working, it.failing, it.not_called
            )
        }
        None => "unknown".to_owned(),
    };
    let Counts { requests, errors, throttled, .. } = total(report);
    let window =
        duration(report.uptime_seconds.clamp(1, (report.timeline.len() as i64 * report.step_seconds as i64).max(1)));
    let requests = format!("{requests} to this replica in {window}, {errors} with 5xx, {throttled} throttled");
    facts.push(("Certificates", certificates));
    for certificate in report.certificates.iter().filter(|it| it.awaits_renewal) {
        let left = duration(certificate.seconds_left);
        facts.push(("Expires soon", format!("{}, in {left}; renew it unless its program does", certificate.name)));
    }
    facts.extend([("Webhooks", webhooks), ("Requests", requests)]);
    if report.pending_deletions > 0 {
        facts.push(("Deletions", format!("{} in progress", report.pending_deletions)));
    }
    facts.extend(report.leftovers.lines().map(|line| ("Left over", line)));
    facts.extend(report.not_covered.iter().map(|what| ("Not covered", what.clone())));
    facts
}

fn describe(store: &StoreState) -> String {
    let health = if store.healthy { "healthy" } else { "failing" };
    let used = store.size_bytes.map_or("size unknown".to_owned(), size);
    let free = store.free_bytes.map_or("disk not checked".to_owned(), |free| format!("{} free", size(free)));
    format!("{}, {health}, {used}, {free}", store.name)
}

pub(super) fn clients(report: &Report) -> Table {
    let row = |client: &ClientTraffic| {
        vec![
            client_name(client),
            client.address.map_or("internal".to_owned(), |address| address.to_string()),
            shortened(&client.typical_request, 28),
            client.counts.requests.to_string(),
            latency(client.counts.total_micros),
        ]
    };
    table(&["Busiest clients", "Address", "Typical request", "Count", "Time"], 3, report.clients.iter().map(row))
}

/// Names a client briefly. A service account's name already tells the program.
fn client_name(client: &ClientTraffic) -> String {
    if let Some(account) = client.user.strip_prefix("system:serviceaccount:") {
        return format!("sa {}", account.replacen(':', "/", 1));
    }
    let user = if client.user.is_empty() { "not authenticated" } else { &client.user };
    with_program(user, &client.user_agent)
}

fn with_program(user: &str, user_agent: &str) -> String {
    match user_agent.split(['/', ' ']).next() {
        None | Some("") => user.to_owned(),
        Some(program) => format!("{user} ({})", shortened(program, 24)),
    }
}

pub(super) fn resources(report: &Report) -> Table {
    let row = |it: &ResourceSize| vec![it.name.clone(), it.objects.to_string(), size(it.bytes)];
    table(&["Largest resources", "Objects", "Size"], 1, report.largest_resources.iter().map(row))
}

pub(super) fn namespaces(report: &Report) -> Table {
    let row = |it: &NamespaceSize| {
        vec![it.name.clone(), it.objects.to_string(), size(it.bytes), it.budget_bytes.map_or("none".to_owned(), size)]
    };
    table(&["Largest namespaces", "Objects", "Size", "Budget"], 1, report.largest_namespaces.iter().map(row))
}

fn table(headings: &[&str], numbers_from: usize, rows: impl Iterator<Item = Vec<String>>) -> Table {
    let headings = headings.iter().map(|heading| (*heading).to_owned()).collect();
    Table { rows: std::iter::once(headings).chain(rows).collect(), numbers_from }
}
