//! The `revoke` subcommand.

mod copies;
pub(super) mod listing;
mod lockouts;
mod origins;

use std::{fs, path::Path, thread::sleep, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use apimachinery::{codec::base64, meta::Timestamp};
use configuration::record;
pub(super) use copies::Copies;
use flags::{Flag, Parsed, ValueKind};
use generic_server::config_files::plain_io_error;
use pki::ClientCertificate;

use super::{Command, backup::say, question, restore::warning};

pub(super) const COMMAND: Command = Command {
    name: "revoke",
    summary: "Revoke a user's client certificates, or a single one",
    description: "Adds to the list of revoked certificates in --data-dir, and in etcd if the server uses it. The server \
        may be running or not. Within five seconds, a revoked certificate gets 401, and its watches and streams end. \
        Only a later --except undoes this, and only for a certificate that --user revoked. A new certificate for the \
        same user works. If the certificate in admin.kubeconfig is revoked, the server replaces it.\n\n\
        If --kubeconfig comes with another target, or --except leaves out a certificate that the previous revocation \
        spared, the command warns of whom that locks out. On a terminal, it then asks before it revokes anything.\n\n\
        Tokens and role bindings are not affected. The Go server and earlier releases ignore the list.",
    operands: &[],
    flags: &[
        Flag::new("user", ValueKind::StringArray, "", "Revoke every certificate that this user has now. Repeatable."),
        Flag::new(
            "kubeconfig",
            ValueKind::StringArray,
            "",
            "Revoke the certificate of this file's current context. It is not used to connect. Repeatable.",
        ),
        Flag::new(
            "certificate",
            ValueKind::StringArray,
            "",
            "Revoke the first certificate in this PEM file. Repeatable.",
        ),
        Flag::new(
            "id",
            ValueKind::StringArray,
            "",
            "Revoke the certificate with this ID in kubeconfig --list. Repeatable.",
        ),
        Flag::new(
            "except",
            ValueKind::StringArray,
            "",
            "With --user: a kubeconfig or certificate that stays valid. Repeat it for each one, including those that an earlier call spared.",
        ),
        Flag::new("dry-run", ValueKind::Bool, "", "Print what would be revoked, and change nothing."),
        Flag::new("list", ValueKind::Bool, "", "List what is revoked."),
    ],
    run,
};

/// The flags that say what to revoke.
const TARGETS: [&str; 4] = ["user", "kubeconfig", "certificate", "id"];
/// The pause before the command ends. Certificates have whole seconds, so one that is issued afterward is then later
/// than the revocation. A running server has also read the file by then.
pub(super) const SETTLE: Duration = Duration::from_secs(1);

fn run(flags: &Parsed) -> Result<()> {
    let flags = &record::complete(flags);
    let has_target = TARGETS.iter().any(|flag| flags.is_given(flag));
    if flags.bool("list") {
        ensure!(!has_target && !flags.is_given("except"), "--list cannot be combined with what to revoke");
        return listing::revoked(&Copies::load(flags)?.complete()?);
    }
    ensure!(has_target, "pass --user, --kubeconfig, --certificate or --id; see kube-apiserver revoke --help");
    for flag in TARGETS.into_iter().filter(|flag| flags.is_given(flag)) {
        let values = flags.list(flag);
        ensure!(!values.is_empty() && values.iter().all(|value| !value.is_empty()), "--{flag} must not be empty");
    }
    let mut planned = plan(flags)?;
    planned.warnings.iter().chain(&planned.lockouts).for_each(|line| warning(line));
    if flags.bool("dry-run") {
        return planned.preview();
    }
    if !planned.lockouts.is_empty() && question::can_ask() {
        ensure!(question::ask("Revoke anyway?")?, "nothing was revoked");
        // The answer may have taken long, and `--user` also covers what was issued meanwhile.
        let confirmed = std::mem::replace(&mut planned, plan(flags)?).lockouts;
        ensure!(planned.lockouts == confirmed, "the certificates have changed meanwhile, so nothing was revoked");
    }
    planned.save()
}

/// A revocation that is not saved yet.
struct Plan {
    /// With the changed list.
    copies: Copies,
    /// What the flags name, each as the object of a sentence.
    targets: Vec<String>,
    /// The certificates on record that `--user` takes away.
    affected: Vec<ClientCertificate>,
    /// The revoked certificates that `--except` makes valid again.
    revived: Vec<ClientCertificate>,
    revoked_admin: Option<ClientCertificate>,
    warnings: Vec<String>,
    /// The warnings that need a confirmation.
    lockouts: Vec<String>,
}

impl Plan {
    fn preview(self) -> Result<()> {
        self.targets.iter().for_each(|target| say(&format!("Would revoke {target}.")));
        for certificate in &self.affected {
            say(&format!("That includes the certificate {} of {:?}.", certificate.id, certificate.user));
        }
        for ClientCertificate { id, user, .. } in &self.revived {
            say(&format!("Would make the revoked certificate {id} of {user:?} valid again."));
        }
        if self.revoked_admin.is_some() {
            say("The server would replace admin.kubeconfig, and copies of it would stop working.");
        }
        say("Nothing was changed (--dry-run).");
        self.copies.complete().map(drop).context("this preview may be incomplete")
    }

    fn save(self) -> Result<()> {
        let kubeconfig = self.copies.data_dir.join("admin.kubeconfig");
        self.copies.save()?;
        sleep(SETTLE);
        self.targets.iter().for_each(|target| say(&format!("Revoked {target}.")));
        for ClientCertificate { id, user, .. } in &self.revived {
            say(&format!("Made the revoked certificate {id} of {user:?} valid again."));
        }
        if let Some(admin) = self.revoked_admin {
            await_replacement(&kubeconfig, &admin);
        }
        Ok(())
    }
}

fn plan(flags: &Parsed) -> Result<Plan> {
    let mut copies = Copies::load(flags)?;
    let (before, mut known) = (copies.list.clone(), listing::recorded(&copies.data_dir));
    let admin = read_certificate(&copies.data_dir.join("pki/admin.crt")).ok();
    known.extend(admin.clone());

    let (mut targets, mut warnings) = (Vec::new(), Vec::new());
    let mut single = [certificates(flags, "kubeconfig")?, certificates(flags, "certificate")?].concat();
    for id in flags.list("id") {
        let found = known.iter().find(|certificate| certificate.id == id).cloned();
        single.push(found.with_context(|| format!("--id: {id:?} is not in `kube-apiserver kubeconfig --list`"))?);
    }
    for certificate in &single {
        copies.list.revoke(certificate);
        targets.push(format!("the certificate {} of {:?}", certificate.id, certificate.user));
    }
    targets.extend(revoke_users(flags, &mut copies, &known, &mut warnings)?);
    let mut revived = certificates(flags, "except")?;
    for certificate in known.iter().chain(&single).chain(&revived).chain(&generated(&copies.data_dir)) {
        copies.list.identify(certificate);
    }
    warnings.extend(origins::warnings(flags, &copies.data_dir)?);
    revived.retain(|certificate| before.covers(certificate));

    let revoked_admin = admin.filter(|admin| copies.list.covers(admin));
    if revoked_admin.is_some() {
        let key = copies.data_dir.join("pki/ca.key");
        ensure!(key.exists(), "{} is missing, so the administrator's certificate could not be replaced", key.display());
    }
    let (users, lockouts) = (flags.list("user"), lockouts::find(flags, &before, &copies.list)?);
    known.retain(|it| users.contains(&it.user) && copies.list.covers(it) && !before.covers(it));
    Ok(Plan { copies, targets, affected: known, revived, revoked_admin, warnings, lockouts })
}

/// Applies `--user` and `--except`, and returns what is revoked of each user.
fn revoke_users(
    flags: &Parsed,
    copies: &mut Copies,
    known: &[ClientCertificate],
    warnings: &mut Vec<String>,
) -> Result<Vec<String>> {
    let (users, spared) = (flags.list("user"), certificates(flags, "except")?);
    let (clock, mut report) = (Timestamp::now().seconds(), Vec::new());
    let now = clock.max(last_change(&copies.data_dir));
    for user in &users {
        let cutoff = copies.list.revoke_user(user, now);
        let is_meant = |it: &&ClientCertificate| it.user == *user && spared.iter().all(|spared| spared.id != it.id);
        let own: Vec<_> = known.iter().filter(is_meant).collect();
        // The dates of these do not show that they exist already: the clock was ahead, or they are generated.
        for certificate in own.iter().filter(|it| it.issued_at() > cutoff || it.not_before == 0) {
            copies.list.revoke(certificate);
        }
        let (time, count) = (listing::time(cutoff), own.len());
        report.push(format!("the certificates of {user:?} that were issued up to {time} ({count} on record)"));
        if own.is_empty() && spared.iter().all(|spared| spared.user != *user) {
            warnings.push(format!("no certificate of {user:?} is on record; check that the name is spelled correctly"));
        }
        if cutoff > clock + 1 {
            warnings.push(format!("the clock was set back; until {time}, only `kubeconfig` can issue to {user:?}"));
        }
    }
    for certificate in &spared {
        ensure!(users.contains(&certificate.user), "--except needs --user={:?}", certificate.user);
        copies.list.exempt(certificate);
        ensure!(!copies.list.covers(certificate), "--except: the certificate {} itself is revoked", certificate.id);
    }
    Ok(report)
}

/// Returns the certificates that the server has generated for itself, such as the one for kubelets.
fn generated(data_dir: &Path) -> Vec<ClientCertificate> {
    let paths = fs::read_dir(data_dir.join("pki")).into_iter().flatten().flatten().map(|entry| entry.path());
    let paths = paths.filter(|path| path.extension().is_some_and(|extension| extension == "crt"));
    paths.filter_map(|path| read_certificate(&path).ok()).collect()
}

/// Returns a time that has been reached, even if the clock has been set back since.
fn last_change(data_dir: &Path) -> i64 {
    use std::os::unix::fs::MetadataExt as _;
    ["pki", "store"].iter().filter_map(|name| Some(data_dir.join(name).metadata().ok()?.mtime())).max().unwrap_or(0)
}

/// Gives a running server some seconds to rewrite `admin.kubeconfig`, so that the next command can use it.
fn await_replacement(kubeconfig: &Path, old: &ClientCertificate) {
    for _ in 0..30 {
        if read_certificate(kubeconfig).is_ok_and(|new| new.id != old.id) {
            sleep(SETTLE);
            return say(&format!("{} has a new certificate; replace your copies of it.", kubeconfig.display()));
        }
        sleep(Duration::from_millis(100));
    }
    say(&format!("The server writes a new {} when it runs.", kubeconfig.display()));
}

fn certificates(flags: &Parsed, flag: &str) -> Result<Vec<ClientCertificate>> {
    let read = |path: &String| read_certificate(path.as_ref()).with_context(|| format!("--{flag}: {path}"));
    flags.list(flag).iter().map(read).collect()
}

/// Returns the certificates of a PEM file or a kubeconfig.
fn read_pem(path: &Path) -> Result<Vec<u8>> {
    let content = fs::read(path).map_err(|error| anyhow!("{}", plain_io_error(&error)))?;
    if ClientCertificate::from_pem(&content).is_some() {
        return Ok(content);
    }
    Ok(current_certificate(path, &content).unwrap_or_default())
}

/// Reads a PEM file or a kubeconfig.
fn read_certificate(path: &Path) -> Result<ClientCertificate> {
    let Some(certificate) = ClientCertificate::from_pem(&read_pem(path)?) else {
        bail!("it is neither a PEM certificate nor a kubeconfig whose current context has a readable one");
    };
    ensure!(
        !certificate.is_ca,
        "it is the certificate of a CA; to stop trusting that, remove it from --client-ca-file"
    );
    Ok(certificate)
}

/// Returns the certificate of a kubeconfig's current context. Unlike a client, this needs no key and no cluster.
fn current_certificate(path: &Path, content: &[u8]) -> Option<Vec<u8>> {
    let document = apimachinery::config::read_document(content).ok()?;
    let entry =
        |list: &str, name: &str| document.get(list)?.as_array()?.iter().find(|it| it.str_at(&["name"]) == Some(name));
    let context = entry("contexts", document.str_at(&["current-context"])?)?;
    let user = entry("users", context.str_at(&["context", "user"])?)?.get("user")?;
    match user.str_at(&["client-certificate-data"]) {
        Some(data) => base64::decode(data).ok(),
        None => fs::read(path.parent()?.join(user.str_at(&["client-certificate"])?)).ok(),
    }
}
