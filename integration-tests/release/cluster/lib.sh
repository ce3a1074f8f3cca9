# shellcheck shell=bash
# Functions for the cluster's setup and for the commands that run in it.

# retry COMMAND...: repeats a command until it succeeds, for about three minutes.
retry() {
    local deadline=$((SECONDS + 180))
    while ((SECONDS < deadline)); do
        "$@" &>/dev/null && return
        sleep 1
    done
    "$@"
}

# confine NODE: moves this shell into a node's cgroups.
confine() { for c in $CGROUPS; do echo $BASHPID >"$c/$1/cgroup.procs"; done; }

# on cp|worker COMMAND...: runs a command on a node.
on() (
    confine "$1"
    exec nsenter -t "$(<"$WORK/$1/pid")" -m -n -p -u -i -C env -i PATH=/mnt/bin:/usr/sbin:/usr/bin "${@:2}"
)

# net COMMAND...: runs a command of this machine in the control plane's network.
net() { nsenter -t "$(<"$WORK/cp/pid")" -n "$@"; }

# image NAME CONFIG [SOURCE:TARGET...]: loads local.test/NAME into $NODES: busybox, the files and their libraries.
image() (
    set -e
    d=$(mktemp -d -p "$WORK")
    r=$d/root
    mkdir -p "$r"/{bin,etc}
    mkdir -m 1777 "$r/tmp"
    echo root:x:0:0::/:/bin/sh >"$r/etc/passwd"
    echo root:x:0: >"$r/etc/group"
    cp /bin/busybox "$r/bin"
    "$r/bin/busybox" --install "$r/bin"
    for f in /bin/true:/bin/true "${@:3}"; do # true brings the loader, which ldd omits for Go programs
        mkdir -p "$(dirname "$r${f#*:}")"
        cp -rLT --remove-destination "${f%:*}" "$r${f#*:}"
        { ldd "${f%:*}" 2>/dev/null || true; } | sed -nE 's,.*\s(/\S+) .*,\1,p' | xargs -r cp -L --parents -t "$r"
    done
    cd "$d"
    tar -C root -cf layer.tar .
    jq -n --arg id "sha256:$(sha256sum layer.tar | cut -c-64)" --arg arch "$(dpkg --print-architecture)" \
        "{os: \"linux\", architecture: \$arch, rootfs: {type: \"layers\", diff_ids: [\$id]},
          config: ({Env: [\"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin\"]} + $2)}" >config.json
    jq -n --arg name "local.test/$1" '[{Config: "config.json", RepoTags: [$name], Layers: ["layer.tar"]}]' >manifest.json
    tar -cf image.tar ./*.json layer.tar
    for n in ${NODES:-cp worker}; do retry on "$n" ctr -n k8s.io images import "/mnt/${d##*/}/image.tar"; done
    rm -rf "$d"
)

# load_components DIRECTORY VERSION: loads the images of a release's kube-proxy, controller manager and scheduler.
load_components() {
    local xtables p
    xtables=$(echo /usr/lib/*/xtables)
    image "kube-proxy:$2" {} "$1/kube-proxy:/usr/local/bin/kube-proxy" "$xtables:$xtables" \
        "$xtables/libxt_statistic.so:$xtables/libxt_statistic.so" \
        /usr/sbin/xtables-nft-multi:/usr/sbin/ip{,6}tables{,-save,-restore}
    for p in kube-controller-manager kube-scheduler; do NODES="cp" image "$p:$2" {} "$1/$p:/usr/local/bin/$p"; done
}

# address REPLICA: prints the address of replica 0, 1 or 2.
address() { echo "192.0.2.$(($1 + 1))0"; }

# install_manifest NAME: atomically makes the standard input a static pod of the control plane.
install_manifest() { on cp sh -c "cd /etc/kubernetes/manifests && cat >.new && mv .new $1.yaml"; }

# write_manifest REPLICA go|ours: installs kubeadm's static pod with this image. With etcd, nothing else changes for
# replica 0. The others get their own names and addresses.
write_manifest() {
    local name=kube-apiserver image=$OUR_IMAGE edits=() minor
    [ "$2" = ours ] || image=local.test/kube-apiserver:go
    [ "$STORE" = etcd ] || edits=(
        -e 's,--etcd-servers=.*,--data-dir=/data,; /--etcd-/d'
        -e '/volumeMounts:/a\    - {name: data, mountPath: /data}'
        -e '/ volumes:/a\  - {name: data, hostPath: {path: /var/lib/kube-apiserver}}'
    )
    # Without the flag, an empty store would get the newest version, and the Go server's store 1.36. Serve the cluster's
    # release, or else the oldest one that this server imitates exactly.
    minor=$(cut -d. -f2 <<<"$VERSION")
    [ "$2" != ours ] || edits+=(-e "/^    - kube-apiserver$/a\    - --emulated-version=1.$((minor > 36 ? minor : 36))")
    if [ "$1" != 0 ]; then
        name+=-$1
        edits+=(-e "s,192\.0\.2\.10,$(address "$1"),; s,^  name: kube-apiserver$,  name: $name,")
        # The kubelet rejects two pods that declare one port, although they bind different addresses.
        edits+=(-e "s,containerPort: 6443,containerPort: 700$1,; s,port: probe-port,port: 6443,")
    fi
    sed -e "s,image: .*,image: $image," "${edits[@]}" "$WORK/kube-apiserver.yaml" | install_manifest "$name"
}

# ask REPLICA PATH: gets a public path from one replica.
ask() { net curl --insecure --silent --fail --max-time 5 "https://$(address "$1"):6443$2"; }

is_ready() { ask "$1" /readyz; }

# runs REPLICA go|ours: whether that server is the one that answers, and is ready.
runs() {
    local answer found=ours
    answer=$(ask "$1" /version) || return
    [[ $answer = *rustc* ]] || found=go
    [ "$found" = "$2" ] && is_ready "$1"
}

# replica REPLICA go|ours: starts or replaces a replica, and waits until it is ready.
replica() {
    write_manifest "$1" "$2"
    retry runs "$1" "$2"
}

# server_pid REPLICA: prints the ID that a replica's process has on the node.
server_pid() { on cp pgrep -f "^kube-apiserver .*--bind-address=$(address "$1")"; }

is_gone() { ! server_pid "$1"; }

# flags_of: prints the flags in the manifest on the standard input.
flags_of() { sed -n 's/^ *- --/--/p'; }

# tag NODE IMAGE NAME: gives an image another name.
tag() { [ "$2" = "$3" ] || on "$1" ctr -n k8s.io images tag --force "$2" "$3"; }

# declare_external_etcd: tells kubeadm that it does not run etcd's members, although it has made their certificates.
declare_external_etcd() {
    kubectl -n kube-system get configmap kubeadm-config -o json | jq --arg pki /etc/kubernetes/pki '
        {endpoints: ["https://127.0.0.1:2079"], caFile: "\($pki)/etcd/ca.crt",
         certFile: "\($pki)/apiserver-etcd-client.crt", keyFile: "\($pki)/apiserver-etcd-client.key"} as $external |
        .data.ClusterConfiguration |= sub("local:\n +dataDir: [^\n]*"; "external: \($external)")' | kubectl replace -f -
}

# manual_block TEXT: prints the installation guide's code block that contains a text.
manual_block() {
    awk -v text="$1" '!/^```/ { block = block $0 "\n"; next }
        $0 == "```" && index(block, text) { printf "%s", block; found++ } { block = "" } END { exit found != 1 }' \
        "$(dirname "${BASH_SOURCE[0]}")/../../../docs/guides/install.md"
}

# from_manual TEXT: runs that block on the control plane node.
from_manual() {
    local commands
    commands=$(manual_block "$1")
    on cp timeout 240 bash -ec "$commands"
}

# write_patch VERSION: tags this server's image with a version, and saves the guide's patch for that version.
write_patch() {
    local release=${1%.*}
    tag cp "$OUR_IMAGE" "localhost/kube-apiserver:$1"
    on cp mkdir -p /etc/kubernetes/patches
    manual_block 'op: replace' | sed -E "s/v1\.[0-9.]+/$1/; s/=1\.[0-9]+/=${release#v}/" |
        on cp tee /etc/kubernetes/patches/kube-apiserver+json.yaml >/dev/null
}

mirror_hash() {
    kubectl -n kube-system get pod kube-apiserver-cp -o 'jsonpath={.metadata.annotations.kubernetes\.io/config\.hash}'
}

# has_new_mirror_pod HASH: the API shows a static pod other than that one.
has_new_mirror_pod() {
    local hash
    hash=$(mirror_hash) && [ -n "$hash" ] && [ "$hash" != "$1" ]
}

# swap go|ours [FILE]: replaces replica 0 by new.yaml or that file in /etc/kubernetes, with deploy/kubeadm-swap.
swap() {
    local previous
    retry mirror_hash
    previous=$(mirror_hash)
    on cp timeout 240 bash -c "$(<"$(dirname "${BASH_SOURCE[0]}")/../../../deploy/kubeadm-swap")" - "${2:-new.yaml}"
    runs 0 "$1" >/dev/null || { echo "the script ended before the new pod was ready" >&2; return 1; }
    retry has_new_mirror_pod "$previous"
}
