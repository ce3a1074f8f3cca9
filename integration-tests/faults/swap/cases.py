"""What can go wrong in a swap. Each case starts from kubeadm's own manifest, and ends with no swap under way."""

from testbed.client import until

from .node import TIMEOUT
from .script import Run, Script


def there_and_back(script: Script) -> set[int]:
    """Swaps and goes back. Returns the lines of an undisturbed swap."""
    run = Run(script)
    assert run.status() == 0, "the swap failed"
    script.node.check_finished(script.node.our_image)
    script.node.prepare()
    assert Run(script, "old.yaml").status() == 0, "going back failed"
    script.node.check_finished(script.node.go_image)
    return run.trace()


def hung_up(script: Script, line: int) -> None:
    """A swap that has begun finishes by itself."""
    node = script.node
    run = Run(script, stop_at=line)
    run.await_stop()
    run.hang_up()
    assert until(lambda: not node.is_swapping(), 3 * TIMEOUT), "the swap does not end"
    if node.manifest.read_text() == node.original:
        node.check_finished(node.go_image)
    else:
        node.check_finished(node.our_image)


def killed(script: Script, line: int) -> None:
    """A server answers without the new pod's help, unless the script has waited for that pod."""
    kubelet = script.node.kubelet
    kubelet.replaces = False
    run = Run(script, stop_at=line)
    assert until(lambda: run.is_stopped() or script.line_of("last=$now") in run.trace(), TIMEOUT), "no progress"
    kubelet.replaces = not run.is_stopped()
    run.await_stop()
    run.kill("bash")
    script.node.await_answer()
    kubelet.replaces = True
    _finish(script)


def killed_with_server(script: Script, line: int) -> None:
    """The temporary server dies too, as when systemd ends a session."""
    run = Run(script, stop_at=line)
    run.await_stop()
    run.kill("bash", "kube-apiserver")
    script.node.await_answer()
    _finish(script)


def missing_image(script: Script) -> set[int]:
    """The previous server returns. Returns the lines that ran."""
    _lose_image(script)
    run = Run(script, expires=True)
    assert run.status() == 1, "the swap did not fail"
    script.node.check_finished(script.node.go_image)
    return run.trace()


def killed_while_restoring(script: Script, line: int) -> None:
    """A second run with a corrected manifest finishes the swap."""
    _lose_image(script)
    run = Run(script, stop_at=line, expires=True)
    run.await_stop()
    run.kill("bash")
    script.node.await_answer()
    script.node.prepare()
    _finish(script)


def refused_manifest(script: Script) -> None:
    """An old pod that the kubelet restarts does not count as the new one."""
    node = script.node
    node.kubelet.reset((node.files / "old.yaml").read_text())
    node.await_answer()
    node.kubelet.accepts = False
    assert Run(script).status() == 1, "the swap did not fail"
    node.check_finished(node.go_image)


def wrong_flag(script: Script) -> None:
    """The old server is not touched."""
    node = script.node
    before = node.listeners()
    new = node.files / "new.yaml"
    new.write_text(new.read_text().replace("--emulated-version=", "--emulated-verison="))
    assert Run(script).status() != 0, "the swap did not fail"
    assert node.listeners() == before, "the old server was stopped"
    node.check_finished(node.go_image)


def _lose_image(script: Script) -> None:
    new = script.node.files / "new.yaml"
    new.write_text(new.read_text().replace(script.node.our_image, "localhost/kube-apiserver:missing"))


def _finish(script: Script) -> None:
    assert Run(script).status() == 0, "the second run failed"
    script.node.check_finished(script.node.our_image)
