# shellcheck shell=bash disable=SC2154 # ./run sets the variables.
# The Debian package's life cycle, in a container that runs systemd.

# Starts the container on an overlay of the minimal Debian. It shares the test's network.
boot() {
    mkdir root upper scratch
    mount -t overlay -o "lowerdir=$base,upperdir=upper,workdir=scratch" overlay root
    (
        # A new cpuset has no CPUs, and systemd does not need one.
        for c in $CGROUPS; do [[ $c = */cpuset/* ]] || { mkdir -p "$c" && echo $BASHPID >"$c/cgroup.procs"; }; done
        exec systemd-nspawn --quiet --boot --directory=root --register=no --keep-unit --console=pipe --link-journal=no
    ) </dev/null &>boot.log &
    retry pgrep -P $! -x systemd || { cat boot.log; return 1; }
    init=$(pgrep -P $! -x systemd)
    retry inside systemctl is-active multi-user.target
}

inside() { nsenter --target="$init" --all env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"; }
service_property() { inside systemctl show kube-apiserver --value --property="$1"; }
has_backup() { compgen -G 'root/var/backups/kube-apiserver/kube-apiserver-*.tar'; }

# With Type=notify, the server is ready when dpkg or systemctl returns, so no request here is retried.
new_installation() {
    inside dpkg --install /package.deb
    inside systemd-analyze verify --man=no kube-apiserver.service
    [ "$(inside stat -c %U:%a /var/lib/kube-apiserver)" = _kube-apiserver:700 ]
    inside systemctl is-enabled kube-apiserver
    cp root/var/lib/kube-apiserver/admin.kubeconfig .
    kubectl create configmap kept
    has_rbac
}

upgrade() {
    local before
    before=$(service_property MainPID)
    echo 'KUBE_APISERVER_ARGS=--backup-dir=/var/backups/kube-apiserver' >>root/etc/default/kube-apiserver
    inside dpkg --install /package.deb
    [ "$(service_property MainPID)" != "$before" ]
    retry has_backup
    kubectl get configmap kept
}

purge() {
    inside dpkg --remove kube-apiserver
    [ "$(service_property ActiveState)" = inactive ]
    inside dpkg --purge kube-apiserver | grep 'Keeping the objects and keys in /var/lib/kube-apiserver\.'
    inside dpkg --install /package.deb
    kubectl get configmap kept
    inside dpkg --purge kube-apiserver
    has_backup
    rm -r root/var/{lib,backups}/kube-apiserver
    inside userdel _kube-apiserver
}

# Earlier releases had a unit with a dynamic user, whose data is in /var/lib/private.
over_dynamic_user() {
    dpkg-deb --extract root/package.deb extracted
    cp extracted/usr/bin/kube-apiserver root/usr/local/bin
    cat >root/etc/systemd/system/kube-apiserver.service <<'END'
[Service]
EnvironmentFile=-/etc/default/kube-apiserver
ExecStart=/usr/local/bin/kube-apiserver --data-dir=/var/lib/kube-apiserver $KUBE_APISERVER_ARGS
DynamicUser=yes
StateDirectory=kube-apiserver
StateDirectoryMode=0700
UMask=0077
[Install]
WantedBy=multi-user.target
END
    inside systemctl daemon-reload
    inside systemctl enable --now kube-apiserver
    retry cp root/var/lib/private/kube-apiserver/admin.kubeconfig .
    retry kubectl create configmap older
    inside dpkg --install /package.deb | grep "overrides this package's unit"
    inside systemctl restart kube-apiserver
    retry has_rbac
    rm root/etc/systemd/system/kube-apiserver.service
    inside sh -c 'systemctl daemon-reload && systemctl reenable kube-apiserver && systemctl restart kube-apiserver'
    [ "$(service_property User)" = _kube-apiserver ]
    kubectl get configmap older
    has_rbac
}

# The tarball's unit, installed as docs/guides/install.md says, serves the same data.
from_tarball() {
    inside dpkg --purge kube-apiserver
    inside userdel _kube-apiserver
    tar -xf "$packages"/kube-apiserver-*-"$platform".tar.gz -C root/usr/local --strip-components=1
    inside cp -n /usr/local/share/doc/kube-apiserver/deploy/systemd/kube-apiserver.default /etc/default/kube-apiserver
    inside sh -c 'systemd-sysusers && systemctl daemon-reload && systemctl enable --now kube-apiserver'
    kubectl get configmap older
    has_rbac
}

check_deb() {
    export KUBECONFIG=$PWD/admin.kubeconfig
    lintian --fail-on=error,warning "$packages"/*.deb
    boot
    cp "$packages"/*.deb root/package.deb
    new_installation
    tour_in "$PWD/root" /usr/bin/kube-apiserver
    upgrade
    instances
    purge
    over_dynamic_user
    from_tarball
    inside systemctl start --no-block poweroff.target
    wait
}
