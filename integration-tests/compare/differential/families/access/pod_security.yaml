# A pod that every version of `restricted` allows. `container` is its container, and `init` changes a copy of that.
pod:
  metadata: {labels: {app: a}}
  spec:
    automountServiceAccountToken: false
    securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  container:
    name: a
    image: a
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}

# Merge patches that the releases from 1.33 on judge differently. They are drawn more often than the others.
recent changes:
- container: {livenessProbe: {httpGet: {host: a.test, port: 80}}}
- container: {readinessProbe: {tcpSocket: {host: a.test, port: 80}}}
- init: {restartPolicy: Always, startupProbe: {httpGet: {host: b.test, port: 80}}}
- container: {lifecycle: {preStop: {httpGet: {host: a.test, port: 80}}, postStart: {tcpSocket: {host: b.test, port: 80}}}}
- spec: {hostUsers: false, securityContext: {runAsNonRoot: null}}
- spec: {hostUsers: false, securityContext: {runAsUser: 0}}
- {spec: {hostUsers: false}, container: {securityContext: {runAsNonRoot: false, runAsUser: 0}}}
- {spec: {hostUsers: false}, container: {securityContext: {procMount: Unmasked}}}
- spec: {volumes: [{name: a, image: {reference: a}}]}

changes:
- spec: {hostNetwork: true}
- spec: {hostPID: true, hostIPC: true}
- spec: {hostUsers: true, securityContext: {runAsUser: 0}}
- spec: {securityContext: {runAsNonRoot: false}}
- spec: {securityContext: {runAsNonRoot: null}}
- spec: {securityContext: {runAsUser: 1000}}
- spec: {securityContext: {seccompProfile: null}}
- spec: {securityContext: {seccompProfile: {type: Unconfined}}}
- spec: {securityContext: {appArmorProfile: {type: Unconfined}}}
- spec: {securityContext: {seLinuxOptions: {type: container_engine_t}}}
- spec: {securityContext: {seLinuxOptions: {type: spc_t, user: a, role: a}}}
- spec: {securityContext: {sysctls: [{name: kernel.shm_rmid_forced, value: "1"}]}}
- spec: {securityContext: {sysctls: [{name: net.ipv4.ip_local_reserved_ports, value: "1"}]}}
- spec: {securityContext: {sysctls: [{name: net.ipv4.tcp_keepalive_time, value: "1"}]}}
- spec: {securityContext: {sysctls: [{name: net.ipv4.tcp_rmem, value: "1"}, {name: net.ipv4.tcp_wmem, value: "1"}]}}
- spec: {securityContext: {sysctls: [{name: net.ipv4.tcp_slow_start_after_idle, value: "1"}, {name: kernel.msgmax, value: "1"}]}}
- spec: {hostNetwork: true, securityContext: {windowsOptions: {hostProcess: true}}}
- {spec: {os: {name: windows}, securityContext: {seccompProfile: null}}, container: {securityContext: null}}
- spec: {os: {name: linux}}
- spec: {runtimeClassName: sandbox}
- spec: {volumes: [{name: a, hostPath: {path: /a}}, {name: b, hostPath: {path: /b}}]}
- spec: {volumes: [{name: a, nfs: {server: a.test, path: /a}}, {name: b, gitRepo: {repository: a}}]}
- spec: {volumes: [{name: a, emptyDir: {}}, {name: b, csi: {driver: a}}, {name: c, secret: {secretName: a}}]}
- metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/a: unconfined}}
- metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/a: localhost/a}}
- {metadata: {annotations: {seccomp.security.alpha.kubernetes.io/pod: unconfined}}, spec: {securityContext: {seccompProfile: null}}}
- metadata: {annotations: {container.seccomp.security.alpha.kubernetes.io/a: unconfined}}
- container: {ports: [{containerPort: 80, hostPort: 80}]}
- container: {securityContext: null}
- container: {securityContext: {privileged: true, allowPrivilegeEscalation: null}}
- container: {securityContext: {allowPrivilegeEscalation: true}}
- container: {securityContext: {capabilities: {add: [NET_BIND_SERVICE]}}}
- container: {securityContext: {capabilities: {add: [CHOWN]}}}
- container: {securityContext: {capabilities: {add: [NET_ADMIN, NET_RAW], drop: [all]}}}
- container: {securityContext: {procMount: Unmasked}}
- container: {securityContext: {runAsUser: 0}}
- container: {securityContext: {seccompProfile: {type: Unconfined}}}
- container: {securityContext: {seccompProfile: {type: Localhost, localhostProfile: a}}}
- container: {securityContext: {seLinuxOptions: {type: container_init_t, level: s0}}}
- {spec: {securityContext: null}, container: {securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}}}
- init: {}
- init: {securityContext: {runAsNonRoot: false, capabilities: {add: [SYS_TIME]}}}
- init: {ports: [{containerPort: 81, hostPort: 81}], securityContext: {appArmorProfile: {type: Unconfined}}}

# Merge patches of a stored pod. Only some have it checked again.
updates:
- metadata: {labels: {a: b}}
- metadata: {annotations: {seccomp.security.alpha.kubernetes.io/pod: runtime/default}}
- spec: {activeDeadlineSeconds: 5}
- spec: {containers: [{name: a, image: b, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]}

bad labels:
- {pod-security.kubernetes.io/enforce: strict}
- {pod-security.kubernetes.io/warn-version: "1.30"}
- {pod-security.kubernetes.io/audit-version: v2.0}
- {pod-security.kubernetes.io/other: baseline}

# The place of the template, the other members of the object, and a merge patch of the pod.
workloads:
  podtemplates: {template: template}
  replicationcontrollers: {template: spec.template}
  deployments: &selecting {template: spec.template, members: {spec: {selector: {matchLabels: {app: a}}}}}
  replicasets: *selecting
  daemonsets: *selecting
  statefulsets: *selecting
  jobs: {template: spec.template, pod: &once {spec: {restartPolicy: Never}}}
  cronjobs: {template: spec.jobTemplate.spec.template, pod: *once, members: {spec: {schedule: "@daily"}}}
