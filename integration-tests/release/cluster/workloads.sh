# shellcheck shell=bash
# Workloads, a load of writes, and the checks that both survive a change of the control plane. Needs lib.sh.
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
KINDS=deployments,replicasets,daemonsets,statefulsets,controllerrevisions,jobs,cronjobs,services,pdb,ingresses,pvc,pv,widgets
checks=0

deploy() {
    for n in 0 1 2; do
        kubectl apply -f - <<END
{apiVersion: v1, kind: PersistentVolume, metadata: {name: volume-$n}, spec: {
  accessModes: [ReadWriteOnce], capacity: {storage: 1Mi}, hostPath: {path: /var/lib/volume-$n, type: DirectoryOrCreate},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [
    {key: kubernetes.io/hostname, operator: In, values: [worker]}]}]}}}}
END
    done
    kubectl apply -f "$here/workloads.yaml" -f "$here/../../../deploy/examples/widgets-crd.yaml"
    retry kubectl apply -f "$here/../../../deploy/examples/widget.yaml"
    OWNER=$(kubectl get widgets -o json | jq -c '.items[0] | {apiVersion, kind} + (.metadata | {name, uid})')
    for w in deployment/web daemonset/agent statefulset/{queue,db}; do kubectl rollout status "$w" --timeout=180s; done
    kubectl wait job/once --for=condition=Complete --timeout=180s
    steady_pods >"$WORK/steady"
    : >"$WORK/acknowledged"
}

steady_pods() {
    kubectl get pods -l steady -o json |
        jq -c '.items[] | [.metadata | .name, .uid, .deletionTimestamp] + [.status.containerStatuses[].containerID]'
}

rolled_out() { kubectl rollout status statefulset/db --timeout=180s; }

# check TITLE REPLICA...: the steady pods are untouched, everything can be edited, and no data is lost.
check() {
    checks=$((checks + 1))
    echo "== check $checks: $1 ($SECONDS s)"
    retry kubectl get widgets
    kubectl label "$KINDS" --all --overwrite check="$checks" >/dev/null
    kubectl apply -f "$here/workloads.yaml" >/dev/null
    retry kubectl exec db-0 -- touch "/data/$checks"
    kubectl rollout restart statefulset/db
    rolled_out
    for replicas in 2 1; do
        kubectl scale statefulset/db --replicas=$replicas
        rolled_out
    done
    diff <(seq "$checks") <(kubectl exec db-0 -- ls /data | sort -n)
    retry kubectl exec deploy/web -- curl -fm 3 web
    # shellcheck disable=SC2016 # The pod's shell expands this.
    retry kubectl exec deploy/web -- sh -c 'cd /var/run/secrets/*/serviceaccount &&
        curl -fm 3 --cacert ca.crt -H "Authorization: Bearer $(cat token)" https://kubernetes.default.svc/api'
    [ "$(kubectl logs deploy/web 2>/dev/null)" = hello ]
    diff "$WORK/steady" <(steady_pods)
    for n in "${@:2}"; do has_all_writes "$n"; done
}

# has_all_writes REPLICA: it lists every acknowledged write. A get, which asks the store, shows where one was lost.
has_all_writes() {
    local server missing
    server=--server=https://$(address "$1"):6443
    missing=$(comm -23 <(sort "$WORK/acknowledged") <(kubectl "$server" get configmaps -o name | sort))
    [ -z "$missing" ] && return
    echo "replica $1 does not list: $missing" >&2
    xargs kubectl "$server" get <<<"$missing"
    return 1
}

# under_load COMMAND...: runs a command while kubectl creates dependents of a custom resource through the balancer.
under_load() {
    local document writer deadline=$((SECONDS + 1800))
    document=$(jq -nc --argjson owner "$OWNER" \
        '{apiVersion: "v1", kind: "ConfigMap", metadata: {generateName: "load-", ownerReferences: [$owner]}}')
    touch "$WORK/loading"
    while [ -e "$WORK/loading" ] && ((SECONDS < deadline)) && sleep 0.2; do echo "$document"; done |
        kubectl create --validate=false --request-timeout=10s -o name -f - >>"$WORK/acknowledged" 2>"$WORK/failed" &
    writer=$!
    sleep 2
    "$@"
    kill -0 $writer || { echo "the load ended early" >&2; return 1; }
    rm "$WORK/loading"
    wait $writer || true
    echo "$(wc -l <"$WORK/acknowledged") writes acknowledged so far; $(wc -l <"$WORK/failed") failed during: $*"
}
