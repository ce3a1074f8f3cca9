//! The report as one page, which has no script and loads nothing.

use std::cmp::Reverse;

use apimachinery::go_text::escape_html;
use generic_server::metrics::RefusedRequests;

use super::{
    plot::plots,
    summary::{self, Table},
};
use crate::report::{ChainServer, Problem, Report};

/// The number of a server's groups that show before the reader unfolds the rest.
const UNFOLDED: usize = 6;

/// Renders a report as a self-contained HTML page.
pub fn to_html(report: &Report) -> String {
    let mut findings: Vec<_> = report.problems.iter().map(problem).collect();
    findings.extend(summary::omitted(report).map(|line| format!("<li><b></b><p>{}</p></li>", text(&line))));
    let unchecked = |what: &String| format!("<li class=unchecked><b>Not checked</b><p>{}</p></li>", text(what));
    findings.extend(report.unchecked.iter().map(unchecked));
    findings.extend(report.refused_requests.iter().map(refusal));
    findings.extend(summary::omitted_refusals(report).map(|line| format!("<li><b></b><p>{line}</p></li>")));
    let fact = |(name, value): (&str, String)| format!("<dt>{name}</dt><dd>{}</dd>", text(&value));
    format!(
        include_str!("page.html"),
        style = include_str!("page.css"),
        host = text(&report.host),
        time = text(&report.time),
        state = if report.is_healthy() { "good" } else { "bad" },
        verdict = summary::verdict(report),
        findings = findings.concat(),
        plots = plots(report),
        servers = report.servers.iter().map(server).collect::<String>(),
        clients = table(&summary::clients(report)),
        facts = summary::facts(report).into_iter().map(fact).collect::<String>(),
        resources = table(&summary::resources(report)),
        namespaces = namespaces(report),
    )
}

fn namespaces(report: &Report) -> String {
    if report.largest_namespaces.is_empty() {
        return String::new();
    }
    let rows = table(&summary::namespaces(report));
    format!("<h2>Namespaces</h2>\n<section class=\"card wide\"><table>{rows}</table></section>")
}

/// Escapes the content of an element. No text of a report goes into an attribute.
fn text(raw: &str) -> String {
    escape_html(&generic_server::logging::escaped(raw))
}

fn problem(problem @ Problem { kind, message, next_step, .. }: &Problem) -> String {
    let [kind, subject, message, next_step] =
        [kind, &summary::subjects(problem), message, next_step].map(|raw| text(raw));
    format!("<li><b>{kind}</b><div><h3>{subject}</h3><p>{message}</p><p class=next>Next: {next_step}</p></div></li>\n")
}

fn refusal(entry: &RefusedRequests) -> String {
    let [request, count, answer] = summary::refusal(entry).map(|raw| text(&raw));
    format!(
        "<li class=refused><b>Refused requests</b><div><h3>{request}</h3><p>{count}</p><p class=next>{answer}</p></div></li>\n"
    )
}

fn server(server: &ChainServer) -> String {
    let mut groups: Vec<_> = server.groups.iter().collect();
    groups.sort_by_key(|(_, resources)| Reverse(**resources));
    let groups = groups.into_iter().map(|(name, resources)| format!("<li>{} <b>{resources}</b></li>", text(name)));
    let proxied = server.proxied.iter().map(|(name, is_available)| {
        let (class, state) = if *is_available { ("good", "available") } else { ("bad", "unavailable") };
        format!("<li class={class}>{} <b>{state}</b></li>", text(name))
    });
    let items: Vec<_> = groups.chain(proxied).collect();
    let (first, rest) = items.split_at(items.len().min(UNFOLDED));
    let more = match rest.len() {
        0 => String::new(),
        number => format!("<details><summary>{number} more</summary><ul>{}</ul></details>", rest.concat()),
    };
    let (name, role) = (text(&server.name), text(&server.role));
    format!("<article class=card><h3>{name}</h3><p>{role}</p><ul>{}</ul>{more}</article>\n", first.concat())
}

fn table(Table { rows, numbers_from }: &Table) -> String {
    let mut html = String::new();
    for (index, row) in rows.iter().enumerate() {
        let tag = if index == 0 { "th" } else { "td" };
        html += "<tr>";
        for (column, cell) in row.iter().enumerate() {
            let class = if column < *numbers_from { "" } else { " class=number" };
            html += &format!("<{tag}{class}>{}</{tag}>", text(cell));
        }
        html += "</tr>\n";
    }
    html
}
