"""A control plane for one test: one process and one temporary directory. Copy this file into your own suite."""

import os
import subprocess
import tempfile
import time

from kubernetes import config


class ControlPlane:
    """Runs `$KUBEBUILDER_ASSETS/kube-apiserver` with extra flags; `client` is its administrator's ApiClient."""

    def __init__(self, *flags):
        self._data = tempfile.TemporaryDirectory()
        binary = os.path.join(os.environ["KUBEBUILDER_ASSETS"], "kube-apiserver")
        command = [binary, f"--data-dir={self._data.name}", "--bind-address=127.0.0.1", "--secure-port=0", *flags]
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        if "ready\n" not in self._process.stdout:
            self.close()
            raise RuntimeError("kube-apiserver exited before it was ready")
        self.client = config.new_client_from_config(os.path.join(self._data.name, "admin.kubeconfig"))

    def fork(self):
        """Starts another control plane with this one's current state."""
        url = self.client.configuration.host + "/debug/storage/fork"
        response = self.client.rest_client.pool_manager.request("POST", url)
        if response.status != 201:
            raise RuntimeError(response.data)
        return ControlPlane(f"--from-snapshot={response.json()['path']}")

    def close(self):
        self._process.kill()
        self._process.communicate()
        self._data.cleanup()


def eventually(condition, timeout=120):
    """Polls until `condition()` is true, and returns whether it became so within `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.02)
    return True
