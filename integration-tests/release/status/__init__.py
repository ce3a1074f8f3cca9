"""Checks of `kube-apiserver status` that CI leaves out: its page in a browser, and its cost."""
