"""The built-in kinds of this family, from `built_in.yaml`."""

from pathlib import Path

import yaml

from .version import Version

KINDS = yaml.load(Path(__file__).with_suffix(".yaml").read_text(), yaml.CSafeLoader)


def versions(plural: str) -> list[Version]:
    """Returns the versions in which a resource is served, in any group."""
    found = [Version(**{"plural": plural, "directory": plural} | it) for it in KINDS[plural]]
    for version in found:
        version.foreign = {
            path: it for other in found for path, it in other.fields.items() if path not in version.fields
        }
    return found
