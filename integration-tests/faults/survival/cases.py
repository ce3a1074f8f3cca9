"""What only a real bucket shows, each on a machine of its own."""

import base64
import os
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from testbed.client import SNAPSHOT_PATH, until

from . import bucket
from .bucket import KEY_ID, SECRET, Proxy
from .machine import MAPS, TIMEOUT, Machine

OFTEN = "--backup-url-interval=100ms"


def idle_server_only_lists(machine: Machine) -> None:
    """It renews its lease and compacts its log, with one listing in 60 intervals. The next write needs no base."""

    def leases() -> object:
        return machine.request("GET", "/apis/coordination.k8s.io/v1/leases").body["items"]

    def only_lists() -> bool:
        start, before, earlier = time.monotonic(), leases(), len(machine.proxy.requests)
        assert until(lambda: leases() != before, TIMEOUT, 0.5), "no lease is renewed"
        machine.wait_for_upload()
        requests = machine.proxy.requests[earlier:]
        # One may have been under way at the start.
        return all("list-type" in each for each in requests) and len(requests) <= (time.monotonic() - start) / 6 + 2

    machine.start(OFTEN, "--etcd-compaction-interval=3s")
    machine.wait_for_upload()
    time.sleep(2)
    # On a busy machine, the first period may still have the work of the start.
    assert only_lists() or only_lists(), machine.proxy.requests[-4:]
    bases = bucket.objects(machine.prefix, "base_")
    machine.write()
    machine.wait_for_upload()
    assert bucket.objects(machine.prefix, "base_") == bases


def credentials_stay_secret(machine: Machine) -> None:
    """`check` tries them, a server starts and writes with wrong ones, and their file can be replaced."""
    file = machine.directory / "credentials"
    machine.environment |= {
        "AWS_ACCESS_KEY_ID": "",
        "AWS_SECRET_ACCESS_KEY": "",
        "AWS_SHARED_CREDENTIALS_FILE": str(file),
    }
    right = f"[default]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}"
    file.write_text(right + "0")
    passes, report = machine.run("check", *machine.flags)
    assert not passes, report
    assert re.search("--backup-url.*403", report), report
    machine.start(OFTEN, "-v=10")
    machine.write()
    assert until(lambda: machine.metric("upload_failures_total"), TIMEOUT, 0.3)
    file.write_text(right)
    machine.wait_for_upload()
    passes, later = machine.run("check", "--data-dir=data")
    assert passes, later
    assert not bucket.objects(machine.prefix, "check")
    files = [(machine.directory / name).read_text() for name in ("server.log", "data/flags.json")]
    for text in [report, machine.request("GET", "/flagz").content.decode(), *files]:
        assert not re.search(f"{KEY_ID}|{SECRET}", text), text


def bucket_may_be_in_the_host(machine: Machine) -> None:
    """A store that refuses the bucket in the path takes a backup, and gives it back. The proxy stands in for DNS."""
    host = f"{bucket.DOMAIN}:{bucket.PORT}"
    own = f" http://{bucket.BUCKET}.{host}"
    machine.proxy.refusal = lambda line, _: None if own in line else (403, "SecondLevelDomainForbidden")
    machine.environment |= {"AWS_ENDPOINT_URL": f"http://{host}", "HTTP_PROXY": machine.proxy.url}
    passes, report = machine.run("check", *machine.flags)
    assert not passes, report
    assert "SecondLevelDomainForbidden" in report, report
    passes, report = machine.run("check", *machine.flags, AWS_S3_ADDRESSING_STYLE="host")
    assert not passes, report
    assert "must be auto, path or virtual" in report, report
    machine.environment["AWS_S3_ADDRESSING_STYLE"] = "virtual"
    passes, report = machine.run("check", *machine.flags)
    assert passes, report
    machine.start(OFTEN)
    machine.write("kept")
    machine.wait_for_upload()
    assert bucket.objects(machine.prefix, "base_")
    values = machine.values()
    machine.lose()
    machine.start_restored(machine.restore())
    assert machine.values() == values


def retention_spares_a_running_restore(machine: Machine) -> None:
    """A chain expires between the listing and the download. It is deleted only after its grace period."""

    def write_until(text: str, *, exists: bool) -> None:
        deadline = time.monotonic() + TIMEOUT
        while bool(bucket.objects(machine.prefix, text)) != exists:
            assert time.monotonic() < deadline, text
            machine.write()
            time.sleep(0.6)

    machine.start(OFTEN, "--backup-url-retention=1s")
    machine.write()
    machine.wait_for_upload()
    slow, expired = Proxy(), threading.Event()
    slow.fault = lambda request: None if "base_" not in request or expired.wait(TIMEOUT) else "error"
    with ThreadPoolExecutor() as pool:
        restoring = pool.submit(lambda: machine.restore("--verify-only", AWS_ENDPOINT_URL=slow.url))
        assert until(lambda: "base_" in str(slow.requests), TIMEOUT)
        chain = re.findall(r"(v1/\S+)/base_", slow.requests[-1])[0]
        write_until(f"{chain}/expired_", exists=True)
        expired.set()
        assert restoring.result()[0], restoring.result()[1]
    assert all(request.startswith("GET") for request in slow.requests), "a restore needs no permission to write"
    bucket.request("PUT", f"/{machine.prefix}/{chain}/expired_20010101T000000.000000Z.age")
    write_until(chain, exists=False)


def strict_bucket_works(machine: Machine) -> None:
    """It has Object Lock, no bulk delete and a stranger's odd keys, and later an object that it cannot read."""
    machine.proxy.refusal = _strict_refusal
    for key in "logs//today", "v1//a", "v1/../a", "v1/&#x1;":
        fields = f"<Key>{machine.prefix}/{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>"
        machine.proxy.strangers += f"<Contents>{fields}</Contents>".encode()
    machine.start(OFTEN)
    for _ in range(3):
        machine.write()
        machine.wait_for_upload()
    machine.server.end()
    for passes, output in machine.run("check", "--data-dir=data"), machine.restore("--verify-only"):
        assert passes, output
    last = bucket.objects(machine.prefix, "segment_")[-1]
    machine.proxy.refusal = lambda request, _: (403, "InvalidObjectState") if last in request else None
    passes, output = machine.restore("--verify-only")
    assert not passes and "InvalidObjectState: The proxy refuses [hidden]." in output, output
    offers = re.findall(r"--at=\S+Z", output)
    assert offers and machine.restore("--verify-only", offers[0])[0], output


def _strict_refusal(request: str, headers: str) -> tuple[int, str] | None:
    if request.startswith("PUT") and not re.search("(?im)^(content-md5|x-amz-checksum-)", headers):
        return 400, "InvalidRequest"
    return (501, "NotImplemented") if "?delete" in request else None


def large_commit_with_object_lock(machine: Machine) -> None:
    """Each part of an upload has a checksum."""
    machine.proxy.refusal = _strict_refusal
    large_commit_is_whole_or_absent(machine)


def large_commit_is_whole_or_absent(machine: Machine) -> None:
    """A live restore bypasses the journal and spans segments. Its base is uploaded in parts."""
    machine.start("--backup-url=")
    for _ in range(12):
        machine.write(base64.b64encode(os.urandom(750_000)).decode())
    values, snapshot = machine.values(), machine.request("GET", SNAPSHOT_PATH).content
    machine.request("DELETE", MAPS)
    machine.server.end()
    machine.start(OFTEN)
    machine.wait_for_upload()
    assert any("partNumber=2" in request for request in machine.proxy.requests)
    machine.request("PUT", SNAPSHOT_PATH, snapshot)
    machine.wait_for_upload()
    machine.lose()
    machine.start_restored(machine.restore())
    assert machine.values() == values
    machine.lose()
    segments = bucket.objects(machine.prefix, "segment_")
    first = next(key for key in segments if len(bucket.request("GET", f"/{key}")[1]) > 1 << 20)
    for key in segments[segments.index(first) + 1 :]:
        bucket.request("DELETE", f"/{key}")
    machine.start_restored(machine.restore())
    assert not machine.values()


QUICK = [idle_server_only_lists, credentials_stay_secret, retention_spares_a_running_restore, strict_bucket_works]
QUICK += [bucket_may_be_in_the_host]
# A debug build encrypts slowly.
SLOW = [large_commit_is_whole_or_absent, large_commit_with_object_lock]
