# shellcheck shell=bash disable=SC2154 # ./run and deb.sh set the variables.
# The template units, in the container of deb.sh, as docs/guides/many-control-planes.md uses them.

instance_property() { inside systemctl show "kube-apiserver@$1.service" --value --property="$2"; }
is_asleep() { [ "$(instance_property "$1" ActiveState):$(instance_property "$1" Result)" = inactive:success ]; }
has_failed() { [ "$(instance_property "$1" Result)" = exit-code ]; }

# add_instance PORT NAME: writes PORT.kubeconfig for its administrator, and NAME.kubeconfig for the way through HAProxy.
add_instance() {
    local data=/var/lib/kube-apiserver-instances/$1
    echo "KUBE_APISERVER_ARGS=\"--external-hostname=$2.example.com:443 --idle-exit=3s\"" \
        >"root/etc/default/kube-apiserver@$1"
    inside systemctl enable --now "kube-apiserver@$1.socket"
    is_asleep "$1"
    inside systemctl start "kube-apiserver@$1.service"
    inside cat "$data/admin.kubeconfig" >"$1.kubeconfig"
    inside kube-apiserver kubeconfig --data-dir="$data" --user="$2" --group=system:masters >"$2.kubeconfig"
    grep -q "server: https://$2.example.com:443" "$2.kubeconfig"
    echo "$2.example.com $1" >>control-planes.map
}

# No request here is retried: each must be answered by the start that it causes.
sleep_and_wake() {
    kubectl --kubeconfig=7001.kubeconfig create configmap kept
    retry is_asleep 7001
    kubectl --kubeconfig=7001.kubeconfig get configmap kept
    KUBECONFIG=7001.kubeconfig has_rbac

    # This is the lock that `backup` holds while it reads a sleeping instance.
    retry is_asleep 7001
    exec {lock}<root/var/lib/private/kube-apiserver-instances/7001
    flock --shared "$lock"
    kubectl --kubeconfig=7001.kubeconfig get configmap kept {lock}<&- &
    retry has_failed 7001
    exec {lock}<&-
    wait $!
}

isolation() {
    local owners
    owners=$(stat -c %u root/var/lib/private/kube-apiserver-instances/{7001,7002} | sort -u | grep -cvx 0)
    [ "$owners" = 2 ]
    [ "$(instance_property 7001 MemoryMax)" = $((768 << 20)) ]
    [ -z "$(kubectl --kubeconfig=7002.kubeconfig get configmap kept --ignore-not-found)" ]
    kubectl --kubeconfig=7001.kubeconfig --server=https://127.0.0.1:7002 get configmaps 2>refused && return 1
    grep -q 'certificate signed by unknown authority' refused
    kubectl --kubeconfig=7001.kubeconfig --server=https://127.0.0.1:7002 --insecure-skip-tls-verify get configmaps \
        2>refused && return 1
    grep -q 'logged in' refused
}

# by_name KUBECONFIG NAME ARGUMENT...: runs kubectl through HAProxy, as if DNS had the name.
by_name() { kubectl --kubeconfig="$1.kubeconfig" --server=https://127.0.0.1:443 --tls-server-name="$2" "${@:3}"; }

through_haproxy() {
    sed "s,/etc/haproxy,$PWD," "$root/deploy/examples/haproxy.cfg" >haproxy.cfg
    haproxy -D -p haproxy.pid -f haproxy.cfg
    retry is_asleep 7001
    retry is_asleep 7002
    by_name red localhost get --raw /version 2>/dev/null && return 1
    by_name red red.example.com get configmap kept
    is_asleep 7002
    [ -z "$(by_name blue blue.example.com get configmap kept --ignore-not-found)" ]
    retry is_asleep 7001
    kill "$(cat haproxy.pid)"
}

# An upgrade restarts the instances that are awake, and a removal closes the sockets.
package_changes() {
    local before
    sed -i s/=3s/=1h/ root/etc/default/kube-apiserver@7001
    retry is_asleep 7001
    retry is_asleep 7002
    kubectl --kubeconfig=7001.kubeconfig get configmap kept
    before=$(instance_property 7001 MainPID)
    inside dpkg --install /package.deb
    kubectl --kubeconfig=7001.kubeconfig get configmap kept
    [ "$(instance_property 7001 MainPID)" != "$before" ]
    is_asleep 7002
    inside dpkg --remove kube-apiserver
    [ -z "$(inside systemctl list-units --state=active --no-legend 'kube-apiserver@*')" ]
    inside dpkg --install /package.deb
}

instances() {
    inside systemd-analyze verify --man=no kube-apiserver@7001.socket kube-apiserver@7001.service
    add_instance 7001 red
    add_instance 7002 blue
    sleep_and_wake
    isolation
    through_haproxy
    package_changes
    inside systemctl disable kube-apiserver@{7001,7002}.socket
}
