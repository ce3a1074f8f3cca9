# shellcheck shell=bash
# The manual's steps of `kubeadm upgrade`, for a patch release or a minor one. Needs lib.sh.

# The nodes are no whole machines, and the tag of their CoreDNS is no version.
IGNORED=--ignore-preflight-errors=SystemVerification,CoreDNSUnsupportedPlugins,CoreDNSMigration
UPGRADE_OPTIONS=(--patches=/etc/kubernetes/patches --skip-phases=addon/coredns "$IGNORED")

# reports REPLICA VERSION: that replica's /version names this version.
reports() { diff <(echo "$2") <(ask "$1" /version | jq -r .gitVersion); }

run_job() {
    kubectl create job "$1" --image=local.test/busybox:local -- true
    kubectl wait "job/$1" --for=condition=Complete --timeout=180s
}

# prepare_upgrade VERSION: gives kubeadm what it would find in a cluster that it had built alone.
prepare_upgrade() {
    local pause
    declare_external_etcd
    # The nodes cannot pull images. kubeadm wants the Go server's, although the patch replaces it.
    tag cp local.test/kube-apiserver:go "local.test/kube-apiserver:$1"
    pause=$(on cp kubeadm config images list --kubernetes-version="$1" --image-repository=local.test | grep /pause:)
    for n in cp worker; do tag $n local.test/pause:3.10.1 "$pause"; done
}

# plan_upgrade VERSION: kubeadm offers this upgrade.
plan_upgrade() {
    # kubeadm 1.34 allows its own Job 15 seconds, and after a restart the controllers may take longer to watch again.
    run_job before-plan
    on cp kubeadm upgrade plan "$1" "$IGNORED" | tee "$WORK/plan"
    grep -q "kubeadm upgrade apply $1" "$WORK/plan"
}

# apply_upgrade VERSION: upgrades the control plane. Replica 0 must keep this server's image and flags.
apply_upgrade() {
    write_patch "$1"
    on cp kubeadm upgrade apply "$1" --yes "${UPGRADE_OPTIONS[@]}"
    retry runs 0 ours
    reports 0 "$1"
    diff <({ flags_of <"$WORK/kube-apiserver.yaml"; on cp grep -rohP 'value: \K--[^}]*' /etc/kubernetes/patches; } | sort) \
        <(on cp cat /etc/kubernetes/manifests/kube-apiserver.yaml | flags_of | sort)
}
