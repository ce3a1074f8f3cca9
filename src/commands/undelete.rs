//! The `undelete` subcommand.

use std::{fs, path::Path, time::Duration};

use ::undelete::{Kind, Moment, Order, PATH, Plan};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use apimachinery::{
    codec::scan,
    meta::{TimeForm, Timestamp},
};
use bytes::Bytes;
use flags::{Flag, Parsed, ValueKind};
use http::{Method, StatusCode};
use outbound::{Call, ClusterClient};
use tokio::runtime::Runtime;

use super::{Command, print, question, status};

pub(super) const COMMAND: Command = Command {
    name: "undelete",
    summary: "Bring back a deleted namespace or CRD",
    description: "KIND is namespace or crd. Asks the server of the kubeconfig's context to add the objects that the \
        deletion has taken, with their UIDs and statuses. It changes nothing that exists. It first prints its plan, and \
        on a terminal asks before it goes on. It needs the embedded store.\n\n  \
        kube-apiserver undelete namespace team-a",
    operands: &["KIND", "NAME"],
    flags: OWN,
    run,
};

#[rustfmt::skip]
const OWN: &[Flag] = &[
    status::KUBECONFIG,
    status::CONTEXT,
    status::SERVER,
    Flag::new("from", ValueKind::String, "", "A snapshot, backup or --backup-url to read. Unset: the server's history."),
    Flag::new("identity", ValueKind::StringArray, "", "File with the age private key of the backup. Repeatable."),
    Flag::new("generation", ValueKind::String, "", "With a URL that has branches: the one to use."),
    Flag::new("at", ValueKind::String, "", "The time to bring back. Unset: just before the deletion began."),
    Flag::new("revision", ValueKind::String, "", "The resourceVersion to bring back, in place of --at."),
    Flag::new("revive-access", ValueKind::Bool, "", "Bring back accounts, token Secrets, roles and bindings even if their access may have been withdrawn."),
    Flag::new("allow-lost-volumes", ValueKind::Bool, "", "Bring back claims whose volumes are gone, will be erased or name other claims."),
    Flag::new("dry-run", ValueKind::Bool, "", "Only print the plan."),
];

const CALL: Call = Call { timeout: Duration::from_secs(1800), limit: 256 << 20 };

const TAKE_A_SNAPSHOT: &str = "The server's history lasts only minutes, so take a snapshot now, which keeps it for --from: \
    kubectl get --raw /debug/storage/snapshot >FILE";

/// The server's refusal of an order.
#[derive(Debug, thiserror::Error)]
#[error("{message}. {TAKE_A_SNAPSHOT}")]
struct Refused {
    code: StatusCode,
    message: String,
}

/// An order on its way to the server.
struct Session<'a> {
    runtime: &'a Runtime,
    client: ClusterClient,
    order: Order,
}

fn run(flags: &Parsed) -> Result<()> {
    if let Some((flag, _)) = flags.arguments().find(|(flag, _)| OWN.iter().all(|own| own.name != *flag)) {
        bail!("--{flag} does not apply to undelete, which finds the server by --kubeconfig");
    }
    let (order, runtime) = (order(flags)?, crate::run::runtime()?);
    let client = runtime.block_on(async { status::connect(flags) });
    let done = client.and_then(|client| {
        Session { runtime: &runtime, client: client.with_user_agent("kube-apiserver-undelete"), order }.run(flags)
    });
    assembly::instance::end_runtime(runtime);
    done
}

fn order(flags: &Parsed) -> Result<Order> {
    let kind = match flags.operands[0].to_string_lossy().to_lowercase().as_str() {
        "namespace" | "namespaces" | "ns" => Kind::Namespace,
        "crd" | "crds" | "customresourcedefinition" | "customresourcedefinitions" => Kind::Definition,
        other => bail!("{other:?} is not namespace or crd"),
    };
    // An empty value, as from an unset variable, must not mean the default.
    let [at, revision] = ["at", "revision"].map(|flag| flags.is_given(flag).then(|| flags.text(flag)));
    let moment = match (at, revision) {
        (None, None) => Moment::Default,
        (Some(at), None) => {
            Moment::Time(Timestamp::parse(&at, TimeForm::Seconds).map_err(|why| anyhow!("--at: {why}"))?)
        }
        (None, Some(text)) => Moment::Revision(
            text.parse().ok().with_context(|| format!("--revision: {text:?} is not a resourceVersion"))?,
        ),
        (Some(_), Some(_)) => bail!("--revision cannot be combined with --at"),
    };
    Ok(Order {
        kind,
        name: flags.operands[1].to_string_lossy().into_owned(),
        moment,
        has_snapshot: flags.is_given("from"),
        revives_access: flags.bool("revive-access"),
        allows_lost_volumes: flags.bool("allow-lost-volumes"),
        is_dry_run: true,
    })
}

impl Session<'_> {
    fn run(mut self, flags: &Parsed) -> Result<()> {
        let (source, plan) = self.plan(flags)?;
        print(&plan.text())?;
        if !plan.refusals.is_empty() {
            bail!(Refused { code: StatusCode::CONFLICT, message: plan.refusals.join("; and ") });
        }
        if flags.bool("dry-run") {
            return Ok(());
        }
        ensure!(!question::can_ask() || question::ask("\nBring them back?")?, "nothing was changed. {TAKE_A_SNAPSHOT}");
        (self.order.moment, self.order.is_dry_run) = (Moment::Revision(plan.revision), false);
        let done = self.send(&source)?;
        print(&format!("{}\nBrought back {} objects.\n", done.text_of_losses_since(&plan), done.count()))
    }

    /// Returns the snapshot that the flags name, if any, and the plan for it.
    fn plan(&self, flags: &Parsed) -> Result<(Bytes, Plan)> {
        let name = flags.text("from");
        let file = Path::new(&name);
        #[cfg(feature = "continuous-backup")]
        if name.contains("://") && !file.exists() {
            return self.plan_from_url(flags, &name);
        }
        ensure!(!flags.is_given("generation"), "--generation needs a URL in --from, such as s3://BUCKET/PREFIX");
        #[cfg(feature = "continuous-backup")]
        if continuous_backup::is_encrypted(file) {
            return self.plan_from(continuous_backup::decrypt(&flags.list("identity"), file).context("--from")?.path());
        }
        ensure!(!flags.is_given("identity"), "--identity needs a URL or a readable age file in --from");
        if self.order.has_snapshot { self.plan_from(file) } else { Ok((Bytes::new(), self.send(&Bytes::new())?)) }
    }

    fn plan_from(&self, file: &Path) -> Result<(Bytes, Plan)> {
        let source = fs::read(file).with_context(|| format!("--from: cannot read {}", file.display()))?.into();
        let plan = self.send(&source)?;
        Ok((source, plan))
    }

    /// Tries the chain of the moment, and then earlier ones until one has the deletion.
    #[cfg(feature = "continuous-backup")]
    fn plan_from_url(&self, flags: &Parsed, url: &str) -> Result<(Bytes, Plan)> {
        let remote = continuous_backup::Remote::open(url).context("--from")?.with_history();
        let fetched = super::restore::remote::fetch(flags, &remote).context("--from")?;
        let mut planned = self.plan_from(fetched.file());
        for older in remote.older_than(&fetched) {
            let refused = planned.as_ref().err().and_then(|error| error.downcast_ref::<Refused>());
            if self.order.moment != Moment::Default || refused.is_none_or(|refused| refused.code != StatusCode::GONE) {
                break;
            }
            planned = self.plan_from(older.fetch(&mut super::progress::phases()).context("--from")?.path());
        }
        planned
    }

    fn send(&self, source: &Bytes) -> Result<Plan> {
        let answer = self.runtime.block_on(self.client.send(Method::POST, &self.order.path(), source, CALL));
        let (code, body) = answer.context(match self.order.is_dry_run {
            true => "cannot get the plan",
            false => "the server did not answer, and has brought back either everything or nothing",
        })?;
        match code {
            StatusCode::OK => serde_json::from_slice(&body).context("the server's response is not a plan"),
            StatusCode::NOT_FOUND => {
                bail!(
                    "the server has no {PATH}; it runs on etcd or with --read-only, or is the Go server or an older release"
                )
            }
            code => {
                bail!(Refused { code, message: scan::text(&body, &["message"]).map_or(code.to_string(), Into::into) })
            }
        }
    }
}
