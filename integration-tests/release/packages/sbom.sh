# shellcheck shell=bash disable=SC2154 # ./run sets the variables.
# What a scanner finds in each package, compared with the bills of materials and the license notices.

# Sets the variables syft and validator. Its first use needs the network.
install_sbom_tools() {
    local version=11.14.0
    syft=$("$root/tools/conda-packages" syft-1.44.0 syft=1.44.0)/syft
    validator=$HOME/.cache/kube-apiserver-tests/cyclonedx-$version
    [ ! -e "$validator/installed" ] || return 0
    python3 -m pip install --quiet --no-compile --no-warn-conflicts --root-user-action=ignore --upgrade \
        --target="$validator" "cyclonedx-python-lib[json-validation]==$version"
    touch "$validator/installed"
}

validate_bills() {
    PYTHONPATH=$validator python3 - "$@" <<'END'
import json, pathlib, sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
for path in sys.argv[1:]:
    text = pathlib.Path(path).read_text()
    if error := JsonStrictValidator(SchemaVersion.from_version(json.loads(text)["specVersion"])).validate_str(text):
        sys.exit(f"{path}: {error.data.message}")
END
}

# scan SOURCE BILL...: fails unless syft finds exactly the bills' crates, once for each bill that has them.
scan() {
    SYFT_CHECK_FOR_APP_UPDATE=false "$syft" scan --output=syft-json=scan.json "$1" 2>log || { cat log >&2; return 1; }
    jq -r '.artifacts[] | select(.type == "rust-crate").purl' scan.json | sort >scanned
    jq -r '(.metadata.component, .components[]).purl | split("?")[0]' "${@:2}" | sort >billed
    diff -U0 billed scanned || { echo "$1 differs from its bill of materials" >&2; return 1; }
    echo "${1##*/}: $(wc -l <scanned) crates"
}

# matches_notices TARBALL BILL...: compares the crates from crates.io, whose URLs have no qualifier. The notices also have
# k8s-openapi, of which the server contains text but no code.
matches_notices() {
    tar -xOf "$1" --wildcards '*/THIRD-PARTY-NOTICES.txt' |
        sed -nE '/^k8s-openapi /d; s/^(\S+ \S+): .*, source at .*/\1/p' | sort >notices
    jq -r '.components[] | select(.purl | contains("?") | not) | "\(.name) \(.version)"' "${@:2}" | sort -u >billed
    diff -U0 billed notices
}

check_sbom() {
    local tarball release bills archive wheel
    local -A tags=([linux-amd64]='manylinux*x86_64' [linux-arm64]='manylinux*aarch64' [darwin-arm64]='macosx*arm64')
    install_sbom_tools
    for tarball in "$packages"/kube-apiserver-*.tar.gz; do
        release=$(basename "${tarball##*/kube-apiserver-}" .tar.gz)
        bills=("$packages"/{kube-apiserver,envtest-etcd}-"$release".cdx.json)
        [ "$(grep -cF -- "-$release.cdx.json" "$packages/SHA256SUMS")" = 2 ]
        validate_bills "${bills[@]}"
        matches_notices "$tarball" "${bills[@]}"
        scan "file:$tarball" "${bills[0]}"
        for archive in "$packages"/envtest-*-"${release#*-}".tar.gz; do scan "file:$archive" "${bills[@]}"; done
        wheel=$(compgen -G "$packages/*-${tags[${release#*-}]}.whl")
        python3 -m zipfile --extract "$wheel" "wheel-$release"
        scan "dir:wheel-$release" "${bills[0]}"
    done

    bills=("$packages"/kube-apiserver-*-"$platform".cdx.json)
    dpkg-deb --extract "$packages"/*.deb deb
    scan dir:deb "${bills[0]}"
    scan "oci-archive:$(echo "$packages"/*.oci.tar)" "${bills[0]}"
    # A scanner looks up glibc's advisories by the distribution.
    jq -er '.artifacts[] | select(.name == "libc6").purl | select(contains("distro="))' scan.json
}
