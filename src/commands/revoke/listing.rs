//! The tables of `revoke --list` and `kubeconfig --list`.

use std::path::Path;

use anyhow::Result;
use apimachinery::meta::{TimeForm, Timestamp};
use generic_server::logging::escaped;
use pki::{ClientCertificate, ISSUED, Issued, Revocations};

use super::Copies;
use crate::commands::{print, restore::warning};

pub(super) fn revoked(list: &Revocations) -> Result<()> {
    let mut rows = vec![["USER", "REVOKED"].map(str::to_owned)];
    for (name, user) in list.users() {
        rows.extend(user.until.map(|until| [name.clone(), format!("all issued up to {}", time(until))]));
        rows.extend(user.certificates.iter().map(|id| [name.clone(), id.clone()]));
    }
    print(&table(&rows))
}

pub(in crate::commands) fn issued(copies: Copies) -> Result<()> {
    let certificates = recorded(&copies.data_dir);
    let (list, now) = (copies.complete()?, Timestamp::now().seconds());
    let mut rows = vec![["ID", "USER", "GROUPS", "ISSUED", "EXPIRES", "STATUS"].map(str::to_owned)];
    for certificate in certificates {
        let status = if list.covers(&certificate) {
            "revoked"
        } else if certificate.not_after < now {
            "expired"
        } else {
            "valid"
        };
        let groups = if certificate.groups.is_empty() { "<none>".to_owned() } else { certificate.groups.join(",") };
        let (issued, expires) = (time(certificate.issued_at()), time(certificate.not_after));
        rows.push([certificate.id, certificate.user, groups, issued, expires, status.to_owned()]);
    }
    print(&table(&rows))
}

/// Returns what can be read of the record, and warns of the rest.
pub(super) fn recorded(data_dir: &Path) -> Vec<ClientCertificate> {
    let issued = Issued::load(data_dir).inspect_err(|error| warning(&error.to_string())).unwrap_or_default();
    if issued.damaged > 0 {
        warning(&format!("{} has damaged lines: {}", data_dir.join(ISSUED).display(), issued.damaged));
    }
    issued.certificates
}

pub(super) fn time(seconds: i64) -> String {
    Timestamp::new(seconds, 0).text(TimeForm::Seconds)
}

fn table<const N: usize>(rows: &[[String; N]]) -> String {
    /// A longer cell does not widen its column.
    const WIDEST: usize = 64;
    let rows: Vec<_> = rows.iter().map(|row| row.each_ref().map(|cell| escaped(cell).to_string())).collect();
    let width = |at: usize| rows.iter().map(|row| row[at].chars().count().min(WIDEST)).max().unwrap_or(0);
    let widths: [usize; N] = std::array::from_fn(width);
    let mut text = String::new();
    for row in &rows {
        let cells: Vec<_> = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
    text
}
