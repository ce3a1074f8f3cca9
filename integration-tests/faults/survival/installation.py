"""A server, its clock and destination, and a spare machine for restores and copies."""

import base64
import json
import re
import shutil
import time
from collections import Counter
from dataclasses import dataclass
from random import Random

from testbed.processes import write_server_files

from .clock import Clock
from .destinations import Bucket, Directory
from .machine import MAPS, Machine, printed_flags
from .model import Model, Moment, State, Write

SECRETS = "/api/v1/namespaces/default/secrets"
GENERATION = r"[0-9a-f]{8}-\d+-[0-9a-f]{8}"


@dataclass
class Restore:
    """The outcome of `restore`. It has no state if it refused."""

    output: str
    state: State | None = None
    generation: str = ""
    revision: str = ""


class Installation:
    """Keeps the model up to date with what it does to the server."""

    def __init__(self, machine: Machine, destination: Bucket | Directory, random: Random) -> None:
        self.machine, self.destination, self.random = machine, destination, random
        self.clock, self.model = Clock(machine.directory), Model(retention=random.choice([6, 3600, 3600]))
        self.counts: Counter[str] = Counter()
        self.key = 1
        self._states: dict[tuple[str, ...], State] = {}
        machine.url = destination.url
        self.spare = machine.spare()
        machine.environment |= self.clock.environment
        write_server_files(machine.directory)
        self.set_keys(self.key)
        machine.flags = [flag for flag in machine.flags if not flag.startswith("--backup-url=")]
        machine.flags += [
            f"--backup-url={machine.url}",
            "--backup-url-interval=200ms",
            f"--backup-url-retention={self.model.retention}s",
            f"--token-auth-file={machine.directory}/tokens.csv",
            f"--encryption-provider-config={machine.directory}/keys.json",
            "--encryption-provider-config-automatic-reload",
            # Generating an RSA key would cost more than many steps.
            f"--service-account-key-file={machine.directory}/tls.crt",
            f"--service-account-signing-key-file={machine.directory}/tls.key",
            "--service-account-issuer=https://issuer.test",
        ]

    def set_keys(self, *numbers: int) -> None:
        """Replaces the encryption configuration. The first key encrypts."""
        keys = [{"name": f"key{n}", "secret": base64.b64encode(bytes([n]) * 32).decode()} for n in numbers]
        resources = [{"resources": ["secrets"], "providers": [{"aesgcm": {"keys": keys}}]}]
        config = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources}
        draft = self.machine.directory / "keys.new"
        draft.write_text(json.dumps(config))
        draft.rename(draft.with_suffix(".json"))

    def put(self, path: str) -> None:
        """Gives an object a value that none has had."""
        collection, _, name = path.rpartition("/")
        # This is also valid base64.
        value, start = f"value{len(self.model.writes):07}", time.monotonic()
        method, target = ("PUT", path) if path in self.model.state else ("POST", collection)
        self.machine.request(method, target, {"metadata": {"name": name}, "data": {"value": value}})
        self.model.writes.append(Write(start, time.monotonic(), self.model.state | {path: value}))

    def write(self) -> None:
        """Creates or updates an object, and sometimes deletes one first."""
        state, start = dict(self.model.state), time.monotonic()
        if len(state) > 3 and self.random.random() < 0.5:
            path = self.random.choice(sorted(state))
            self.machine.request("DELETE", path)
            del state[path]
            self.model.writes.append(Write(start, time.monotonic(), state))
        self.put(f"{self.random.choice([MAPS, SECRETS])}/object{self.random.randrange(4)}")

    def note_moment(self) -> None:
        """Adds the present to the model, well apart from any write."""
        time.sleep(0.25)
        self.model.moments.append(Moment(self.clock.now(), self.model.elapsed(), self.model.state))
        time.sleep(0.25)

    def settle(self) -> None:
        """Waits for the upload if the destination works, and else for an attempt."""
        time.sleep(0.4)
        if self.destination.condition == "working":
            self.machine.wait_for_upload()

    def own_branch(self, output: str) -> list[str]:
        """Returns the flag for the server's branch, if `restore` has offered it."""
        position = (self.machine.directory / "data/store/backup-position").read_text(errors="replace")
        stores = [generation[:8] for generation in re.findall(GENERATION, position)[:1]]
        offers = sorted(re.findall(f"--generation=({GENERATION})", output))
        return [f"--generation={offer}" for offer in offers if offer[:8] in stores][-1:]

    def restore(self, *flags: str) -> Restore:
        """Restores onto the emptied spare machine. A server reads the result, once for each revision and its keys."""
        data = self.spare.directory / "data"
        shutil.rmtree(data, ignore_errors=True)
        succeeded, output = self.spare.restore(*flags)
        if not succeeded:
            return Restore(output)
        generation, revision = re.findall(rf"generation ({GENERATION}).*resourceVersion (\d+)", output)[0]
        self.spare.flags = printed_flags(output)
        identity = generation, revision, next(data.rglob("*keys.json")).read_text()
        if identity not in self._states:
            # Such a server would not become ready.
            if "unreadable" in output:
                return Restore(output, {SECRETS: "unreadable"})
            self.spare.start()
            self._states[identity] = read_state(self.spare)
            self.spare.server.end()
        return Restore(output, self._states[identity], generation, revision)

    def restore_own(self, *flags: str) -> Restore:
        """Like `restore`, and picks the server's branch if asked."""
        restored = self.restore(*flags)
        if restored.state is None and (branch := self.own_branch(restored.output)):
            return self.restore(*flags, *branch)
        return restored


def read_state(machine: Machine) -> State:
    """Lists a server's objects."""
    return {f"{path}/{name}": value for path in (MAPS, SECRETS) for name, value in machine.values(path).items()}
