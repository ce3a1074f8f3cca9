//! The life of one container: waiting, running, exiting and backing off.

use std::time::{Duration, SystemTime};

use apimachinery::{
    Value,
    fields::{flag, int, items},
    go_text::quote,
    meta::{GoDuration, Meta, TimeForm, Timestamp},
    object,
};

use super::{dependencies::Missing, local::Program, spec};
use crate::{annotations::Behavior, controller::time_at, rules::Rules};

/// The exit code of a process that SIGKILL has ended.
pub(super) const KILLED: u8 = 137;
pub(super) const CRASH_LOOP: &str = "CrashLoopBackOff";
/// The longest wait before a restart, as a kubelet's. The first is a second and not ten, for the sake of tests.
const MAX_BACKOFF_SECONDS: i64 = 300;

/// The time of a step.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    pub(super) now: Timestamp,
    /// When the pod's status was last written, if that is known.
    pub(super) written: Option<Timestamp>,
}

impl Clock {
    /// Returns the time since a stored timestamp. That lacks its fraction of a second, so unless the last write
    /// supplies it, the end of the second is assumed: a delay may be longer than was asked for, but never shorter.
    pub(super) fn since(self, stored: Timestamp) -> Duration {
        let exact = self.written.filter(|written| written.seconds() == stored.seconds());
        let then = exact.unwrap_or(stored.plus_seconds(1));
        SystemTime::from(self.now).duration_since(then.into()).unwrap_or_default()
    }

    pub(super) fn text(self) -> String {
        self.now.text(TimeForm::Seconds)
    }
}

/// What a step has to say besides the status.
#[derive(Default)]
pub(super) struct Report {
    /// The reasons and messages of Normal events about what happened in it.
    pub(super) routine: Vec<(&'static str, String)>,
    /// Those of warnings that apply after it.
    pub(super) warnings: Vec<(&'static str, String)>,
    /// When the next step is due, if time alone brings one.
    pub(super) due: Option<Duration>,
}

impl Report {
    /// Returns whether a delay is over, and otherwise asks for a step at its end.
    pub(super) fn is_over(&mut self, delay: Duration, elapsed: Duration) -> bool {
        if elapsed < delay {
            self.wake(delay - elapsed);
        }
        elapsed >= delay
    }

    fn wake(&mut self, after: Duration) {
        self.due = Some(self.due.map_or(after, |due| due.min(after)));
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It ends as soon as it starts.
    Init,
    /// It runs as long as the pod does: a sidecar or an ephemeral container.
    Companion,
    /// It does what the annotations say.
    Main,
}

/// How a container ends by itself.
#[derive(Clone, Copy)]
struct Exit {
    code: u8,
    after: Duration,
    restarts: bool,
}

/// One step in the life of a pod.
pub(super) struct Step<'a> {
    pub(super) pod: &'a Value,
    pub(super) rules: &'a Rules,
    /// That of the pod as a whole.
    pub(super) behavior: Behavior,
    /// The number of attempts that other pods have made at the same work.
    pub(super) earlier_attempts: i64,
    pub(super) missing: &'a Missing,
    /// The local programs that stand in for its containers.
    pub(super) programs: &'a [Program],
    pub(super) clock: Clock,
    pub(super) report: Report,
}

/// Returns the status of a container that has not been looked at.
pub(super) fn untouched(container: &Value, reason: &str) -> Value {
    object! {
        "name" => container.get("name").cloned(), "image" => container.str_at(&["image"]).unwrap_or_default(),
        "imageID" => "", "ready" => false, "started" => false, "restartCount" => 0, "lastState" => object! {},
        "state" => object! { "waiting" => object! { "reason" => reason } },
    }
}

/// Returns whether a container is `waiting`, `running` or `terminated`.
pub(super) fn is(status: &Value, state: &str) -> bool {
    status.at(&["state", state]).is_some()
}

/// Returns whether a container has exited with 0.
pub(super) fn has_completed(status: &Value) -> bool {
    status.at(&["state", "terminated", "exitCode"]).and_then(Value::as_i64) == Some(0)
}

pub(super) fn name(status: &Value) -> &str {
    status.str_at(&["name"]).unwrap_or_default()
}

/// Returns the delay before a restart. Unlike `supervisor::Backoff`, it is in the whole seconds of the API's timestamps.
fn backoff_seconds(status: &Value) -> i64 {
    match int(status, &["restartCount"]) {
        ..=0 => 0,
        restarts => (1 << (restarts - 1).min(30)).min(MAX_BACKOFF_SECONDS),
    }
}

pub(super) fn wait(status: &mut Value, reason: &str, message: String) {
    status.set(&["state"], object! { "waiting" => object! { "reason" => reason, "message" => message } });
}

/// Makes a terminated container's state its last one, to run it again.
pub(super) fn retire(status: &mut Value) {
    let ended = std::mem::replace(status.at_mut(&["state"]), object! { "waiting" => object! {} });
    status.set(&["lastState"], ended);
}

/// Gives a running container what it asks for, so a resize is granted at once.
pub(super) fn grant_resources(container: &Value, status: &mut Value) {
    status.set(&["resources"], container.get("resources").cloned().unwrap_or_else(Value::object));
    if let Some(requests) = container.at(&["resources", "requests"]) {
        status.set(&["allocatedResources"], requests.clone());
    }
}

impl Step<'_> {
    /// Returns whether the pod is meant to end.
    pub(super) fn runs_to_completion(&self) -> bool {
        self.pod.str_at(&["spec", "restartPolicy"]) != Some("Always")
    }

    /// Returns how a container's run after so many restarts ends, if it does.
    fn exit(&self, container: &Value, behavior: &Behavior, role: Role, restarts: i64) -> Option<Exit> {
        let Behavior { crashes, exit_code, init_exit_code, mut run_for, failing_attempts, .. } = *behavior;
        let fails = failing_attempts.map(|count| self.earlier_attempts + restarts < count.into());
        let asked = exit_code.or(crashes.then_some(1));
        let code = match (role, fails) {
            (Role::Companion, _) => return None,
            (Role::Init, _) => {
                let code = if fails == Some(false) { 0 } else { init_exit_code };
                let restarts = code != 0 && self.restarts(container, code);
                return Some(Exit { code, after: Duration::ZERO, restarts });
            }
            (Role::Main, Some(false)) => None,
            (Role::Main, Some(true)) if self.behavior.init_exit_code == 0 => {
                run_for.take_if(|time| *time == Duration::MAX);
                asked.filter(|code| *code != 0).or(Some(1))
            }
            (Role::Main, _) => asked,
        };
        let (exits, code) = (code.is_some() || run_for.is_some() || self.runs_to_completion(), code.unwrap_or(0));
        let restarts = self.restarts(container, code);
        (exits && run_for != Some(Duration::MAX)).then(|| Exit { code, after: run_for.unwrap_or_default(), restarts })
    }

    /// Returns whether a container is restarted after an exit: by one of its rules, by its policy, or by the pod's.
    pub(super) fn restarts(&self, container: &Value, code: u8) -> bool {
        let has_rule = items(container, &["restartPolicyRules"]).iter().any(|rule| {
            let is_listed = items(rule, &["exitCodes", "values"]).iter().any(|it| it.as_i64() == Some(code.into()));
            is_listed == (rule.str_at(&["exitCodes", "operator"]) == Some("In"))
        });
        match container.str_at(&["restartPolicy"]).or(self.pod.str_at(&["spec", "restartPolicy"])) {
            Some("Never") => has_rule,
            Some("OnFailure") => has_rule || code != 0,
            _ => true,
        }
    }

    /// Returns whether a delay that began at a time in a status is over.
    pub(super) fn is_over(&mut self, delay: Duration, status: &Value, since: &[&str]) -> bool {
        let elapsed = time_at(status, since).map_or(Duration::ZERO, |since| self.clock.since(since));
        self.report.is_over(delay, elapsed)
    }

    /// Takes a container as far as it gets now.
    pub(super) fn advance(&mut self, container: &Value, status: &mut Value, role: Role) {
        let behavior = self.rules.behavior(self.pod, &[container]);
        let lacks_image = role == Role::Main && behavior.lacks_image;
        if let Some(program) = self.program_in(status) {
            return self.follow(program, container, status, lacks_image);
        }
        let mut exit = self.exit(container, &behavior, role, int(status, &["restartCount"]));
        if is(status, "running") {
            if status.get("image") != container.get("image") || lacks_image {
                let message = format!("Container {} definition changed, will be restarted", name(status));
                self.report.routine.push(("Killing", message));
                self.terminate(status, 0);
                retire(status);
            } else if let Some(exit) =
                exit.filter(|e| self.is_over(e.after, status, &["state", "running", "startedAt"]))
            {
                self.end(status, exit);
            }
        }
        // The first restart does not wait, so this repeats at most once.
        while is(status, "waiting") && !self.backs_off(status, exit) && !self.is_blocked(container, status, lacks_image)
        {
            self.start(container, status);
            exit = self.exit(container, &behavior, role, int(status, &["restartCount"]));
            match exit {
                Some(exit) if role == Role::Init => self.end(status, exit),
                // A container that fails at once is never seen running, so its pod is never ready.
                Some(exit) if exit.after.is_zero() && (exit.code != 0 || exit.restarts) => self.end(status, exit),
                Some(exit) => self.report.wake(exit.after),
                None => {}
            }
        }
        if is(status, "running") {
            let is_unready = role == Role::Main && behavior.is_unready;
            let [has_started, is_probed] = ["startupProbe", "readinessProbe"].map(|probe| {
                let delay = Duration::from_secs(int(container, &[probe, "initialDelaySeconds"]).unsigned_abs());
                // The start's fraction of a second is forgotten at the next write, which must undo nothing.
                let has_passed = flag(status, &[if probe == "startupProbe" { "started" } else { "ready" }]);
                !behavior.honors_initial_delay
                    || has_passed
                    || self.is_over(delay, status, &["state", "running", "startedAt"])
            });
            status.set(&["started"], has_started);
            status.set(&["ready"], has_started && is_probed && !is_unready);
            if is_unready {
                let message = "Readiness probe failed: the annotation simulation.test/ready is false";
                self.report.warnings.push(("Unhealthy", message.to_owned()));
            }
            self.report.warnings.extend(spec::fail_impossible_probes(container, status));
            grant_resources(container, status);
        } else if role == Role::Init {
            status.set(&["ready"], has_completed(status));
        }
    }

    fn backs_off(&mut self, status: &Value, exit: Option<Exit>) -> bool {
        let has_crashed = status.str_at(&["state", "waiting", "reason"]) == Some(CRASH_LOOP);
        let delay = Duration::from_secs(backoff_seconds(status).unsigned_abs());
        let backs_off = has_crashed
            && exit.is_some_and(|exit| exit.restarts)
            && !self.is_over(delay, status, &["lastState", "terminated", "finishedAt"]);
        if backs_off {
            let message = format!("Back-off restarting failed container {} in pod {}", name(status), self.pod_name());
            self.report.warnings.push(("BackOff", message));
        }
        backs_off
    }

    /// Returns whether a container lacks its image or its environment, and says so in its status.
    pub(super) fn is_blocked(&mut self, container: &Value, status: &mut Value, lacks_image: bool) -> bool {
        if lacks_image {
            let image = container.str_at(&["image"]).unwrap_or_default();
            let why = format!(
                "Failed to pull image {}: the annotation simulation.test/image-pull-error is true",
                quote(image)
            );
            if matches!(status.str_at(&["state", "waiting", "reason"]), Some("ErrImagePull" | "ImagePullBackOff")) {
                wait(
                    status,
                    "ImagePullBackOff",
                    format!("Back-off pulling image {}: ErrImagePull: {why}", quote(image)),
                );
                self.report.warnings.push(("Failed", "Error: ImagePullBackOff".to_owned()));
            } else {
                wait(status, "ErrImagePull", why.clone());
                self.report.warnings.extend([("Failed", why), ("Failed", "Error: ErrImagePull".to_owned())]);
                self.report.wake(Duration::ZERO);
            }
            return true;
        }
        let Some((reason, why)) = self.missing.containers.get(name(status)) else { return false };
        wait(status, reason, why.clone());
        if *reason == spec::INVALID_IMAGE {
            self.report.warnings.extend([("InspectFailed", why.clone()), ("Failed", format!("Error: {reason}"))]);
        } else {
            self.report.warnings.push(("Failed", format!("Error: {why}")));
        }
        true
    }

    pub(super) fn start(&mut self, container: &Value, status: &mut Value) {
        let restarts = int(status, &["restartCount"]) + i64::from(status.at(&["lastState", "terminated"]).is_some());
        let image = container.str_at(&["image"]).unwrap_or_default();
        let id = format!("simulated://{}-{}-{restarts}", Meta::of(self.pod).uid(), name(status));
        status.set(&["containerID"], id);
        status.set(&["image"], image);
        status.set(&["imageID"], format!("simulated://{image}"));
        status.set(&["restartCount"], restarts);
        status.set(&["state"], object! { "running" => object! { "startedAt" => self.clock.text() } });
        self.report.routine.extend([
            ("Pulled", format!("Container image {} already present on machine", quote(image))),
            ("Created", "Container created".to_owned()),
            ("Started", "Container started".to_owned()),
        ]);
    }

    fn end(&mut self, status: &mut Value, exit: Exit) {
        self.terminate(status, exit.code);
        if exit.restarts {
            retire(status);
            let delay = GoDuration::from_secs(backoff_seconds(status));
            let message =
                format!("back-off {delay} restarting failed container={} pod={}", name(status), self.pod_name());
            wait(status, CRASH_LOOP, message);
            // Its times are this step's, whatever an earlier write in the same second says.
            self.clock.written = Some(self.clock.now);
        }
    }

    /// Ends a running container with an exit code.
    pub(super) fn terminate(&self, status: &mut Value, code: u8) {
        let terminated = object! {
            "exitCode" => i32::from(code), "reason" => if code == 0 { "Completed" } else { "Error" },
            "startedAt" => status.at(&["state", "running", "startedAt"]).cloned(), "finishedAt" => self.clock.text(),
            "containerID" => status.get("containerID").cloned(),
        };
        status.set(&["state"], object! { "terminated" => terminated });
        status.set(&["ready"], false);
        status.set(&["started"], false);
    }

    /// Ends a container because its pod ends. One that never ran stays as it is.
    pub(super) fn stop(&mut self, status: &mut Value, code: u8) {
        if is(status, "running") {
            self.report.routine.push(("Killing", format!("Stopping container {}", name(status))));
            let code = self.program_exit_code(status).unwrap_or(code);
            self.terminate(status, code);
        } else if is(status, "waiting") && status.at(&["lastState", "terminated"]).is_some() {
            let last = std::mem::replace(status.at_mut(&["lastState"]), Value::object());
            status.set(&["state"], last);
        }
    }

    fn pod_name(&self) -> String {
        let meta = Meta::of(self.pod);
        format!("{}_{}({})", meta.name(), meta.namespace(), meta.uid())
    }
}
