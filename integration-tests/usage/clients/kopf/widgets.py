"""An operator written with kopf, which serves and registers its own webhooks. tests/suite/kopf.rs runs it."""

from typing import Any

import kopf


@kopf.on.startup()
def configure(settings: kopf.OperatorSettings, **_: Any) -> None:
    settings.admission.server = kopf.WebhookServer(
        addr="127.0.0.1", cafile="ca.pem", certfile="webhook.pem", pkeyfile="webhook.key"
    )
    settings.admission.managed = "widgets.example.com"


@kopf.on.mutate("widgets", operations=["CREATE"])
def defaults(spec: kopf.Spec, patch: kopf.Patch, userinfo: kopf.UserInfo, dryrun: bool, **_: Any) -> None:
    patch.metadata.annotations["example.com/creator"] = f"{userinfo['username']}, dry run: {dryrun}"
    if "size" not in spec:
        patch.spec["size"] = 1


@kopf.on.validate("widgets", operations=["CREATE", "UPDATE"])
def limits(spec: kopf.Spec, warnings: list[str], **review: Any) -> None:
    old = review["old"]
    if old and spec["size"] < old["spec"]["size"]:
        raise kopf.AdmissionError("a widget cannot shrink", code=422)
    if spec["size"] == 13:
        raise ValueError("a bug in the handler")
    if spec["size"] > 5:
        warnings.append('this is "large"')


@kopf.on.create("widgets")
@kopf.on.update("widgets")
def reconcile(body: kopf.Body, spec: kopf.Spec, patch: kopf.Patch, **_: Any) -> None:
    patch.status["size"] = spec["size"]
    kopf.info(body, reason="Resized", message=f"size {spec['size']}")


@kopf.on.delete("widgets")
def finalize(body: kopf.Body, **_: Any) -> None:
    kopf.info(body, reason="Finalized", message="finalized")
