"""Compares the verdicts of `kube-apiserver validate` with those of `kubectl apply` on the stock Go server."""
