//! Tests how feature gates affect writes, with each gate on and off.

use apimachinery::{Value, codec::json, schema::decode};
use auth::User;
use registry::{
    features::{FeatureGate, Features},
    resource::{Resource, WriteContext},
};

/// Returns the default features with one gate overridden.
fn features(gate: FeatureGate, on: bool) -> Features {
    let default = Features::default();
    let is_on = |other: &FeatureGate| if *other == gate { on } else { default.enabled(*other) };
    FeatureGate::ALL.iter().copied().filter(is_on).map(FeatureGate::name).collect()
}

fn row(api_version: &str, plural: &str) -> Resource {
    let rows = kube_core::resources();
    let found = rows.into_iter().find(|row| row.api_version() == api_version && row.plural == plural);
    found.unwrap_or_else(|| panic!("{api_version} {plural}"))
}

fn read(text: &str) -> Value {
    json::decode(text.as_bytes()).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Returns the object that results from a create, and its validation errors.
fn create(features: &Features, row: &Resource, object: &str) -> (Value, Vec<String>) {
    let (mut object, _) = decode(&row.schema, read(object)).expect("the shape of the kind");
    let strategy = row.strategy.with_features(features).unwrap_or_else(|| row.strategy.clone());
    let user = User::default();
    let cx = WriteContext {
        group: &row.group,
        version: &row.version,
        namespace: "n",
        subresource: "",
        user: &user,
        features,
    };
    strategy.default(&mut object);
    strategy.prepare_create(&cx, &mut object);
    let errors = strategy.validate(&cx, &object).iter().map(ToString::to_string).collect();
    (object, errors)
}

/// Builds a single-container pod with extra spec and container fields.
fn pod(spec: &str, container: &str) -> String {
    format!(r#"{{"metadata":{{"name":"p"}},"spec":{{"containers":[{{"name":"c","image":"i"{container}}}]{spec}}}}}"#)
}

/// Builds a job with extra spec fields.
fn job(spec: &str) -> String {
    format!(
        r#"{{"metadata":{{"name":"j","uid":"u"}},"spec":{{"template":{{"spec":{{"containers":[{{"name":"c","image":"i"}}],"restartPolicy":
        "Never"}}}}{spec}}}}}"#
    )
}

#[test]
fn what_a_feature_allows_is_refused_without_it() {
    let check = |gate: FeatureGate, row: &Resource, object: &str, expect: &str| {
        let (_, errors) = create(&features(gate, true), row, object);
        assert_eq!(errors, [""; 0], "{gate} is on");
        let (_, errors) = create(&features(gate, false), row, object);
        assert_eq!(errors, [expect], "{gate} is off");
    };
    let pods = row("v1", "pods");
    let toleration = r#","tolerations":[{"key":"k","operator":"Gt","value":"7","effect":"NoSchedule"}]"#;
    check(
        FeatureGate::TaintTolerationComparisonOperators,
        &pods,
        &pod(toleration, ""),
        "spec.tolerations[0].operator: Unsupported value: \"Gt\": supported values: \"Equal\", \"Exists\", \"Lt\", \"Gt\"",
    );
    check(
        FeatureGate::SELinuxMount,
        &pods,
        &pod(r#","securityContext":{"seLinuxChangePolicy":"MountOption"}"#, ""),
        "spec.securityContext.seLinuxChangePolicy: Unsupported value: \"MountOption\": supported values: \"Recursive\"",
    );
    check(
        FeatureGate::UserNamespacesHostNetworkSupport,
        &pods,
        &pod(r#","hostUsers":false,"hostNetwork":true"#, ""),
        "spec.hostNetwork: Forbidden: when `hostUsers` is false",
    );
    let rule = r#","restartPolicy":"Never","restartPolicyRules":[{"action":"RestartAllContainers","exitCodes":{"operator":"In","values":[42]}}]"#;
    check(
        FeatureGate::RestartAllContainersOnContainerExits,
        &pods,
        &pod("", rule),
        "spec.containers[0].restartPolicyRules[0].action: Unsupported value: \"RestartAllContainers\": supported values: \
         \"Restart\"",
    );
    let autoscaler = r#"{"metadata":{"name":"a"},"spec":{"minReplicas":0,"maxReplicas":3,"scaleTargetRef":
        {"apiVersion":"apps/v1","kind":"Deployment","name":"d"},"metrics":[{"type":"External","external":
        {"metric":{"name":"m"},"target":{"type":"Value","value":"1"}}}]}}"#;
    check(
        FeatureGate::HPAScaleToZero,
        &row("autoscaling/v2", "horizontalpodautoscalers"),
        autoscaler,
        "spec.minReplicas: Invalid value: 0: must be greater than or equal to 1",
    );
    let service = r#"{"metadata":{"name":"s"},"spec":{"ports":[{"port":80}],"trafficDistribution":"PreferSameNode"}}"#;
    check(
        FeatureGate::PreferSameTrafficDistribution,
        &row("v1", "services"),
        service,
        "spec.trafficDistribution: Unsupported value: \"PreferSameNode\": supported values: \"PreferClose\"",
    );
    check(
        FeatureGate::PodLifecycleSleepActionAllowZero,
        &pods,
        &pod("", r#","lifecycle":{"preStop":{"sleep":{"seconds":0}}}"#),
        "spec.containers[0].lifecycle.preStop.sleep: Invalid value: 0: must be greater than 0 and less than \
         terminationGracePeriodSeconds (30). Enable AllowPodLifecycleSleepActionZeroValue feature gate for zero sleep.",
    );
    check(
        FeatureGate::RelaxedDNSSearchValidation,
        &pods,
        &pod(r#","dnsConfig":{"searches":["_a.b"]}"#, ""),
        "spec.dnsConfig.searches[0]: Invalid value: \"_a.b\": a lowercase RFC 1123 subdomain must consist of lower case \
         alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', \
         regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')",
    );
    check(
        FeatureGate::RelaxedEnvironmentVariableValidation,
        &pods,
        &pod("", r#","env":[{"name":"1a b","value":"x"}]"#),
        "spec.containers[0].env[0].name: Invalid value: \"1a b\": a valid environment variable name must consist of \
         alphabetic characters, digits, '_', '-', or '.', and must not start with a digit (e.g. 'my.env-name',  or \
         'MY_ENV.NAME',  or 'MyEnvName1', regex used for validation is '[-._a-zA-Z][-._a-zA-Z0-9]*')",
    );
    let older_label = "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic \
                       character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for \
                       validation is '[a-z]([-a-z0-9]*[a-z0-9])?')";
    check(
        FeatureGate::RelaxedServiceNameValidation,
        &row("networking.k8s.io/v1", "ingresses"),
        &ingress("1a"),
        &format!("spec.rules[0].http.paths[0].backend.service.name: Invalid value: \"1a\": {older_label}"),
    );
}

#[test]
fn what_is_left_of_a_feature_is_what_was_there_before_it() {
    let after = |gate: FeatureGate, row: &Resource, object: &str, path: &[&str]| {
        let (object, errors) = create(&features(gate, false), row, object);
        assert_eq!(errors, [""; 0], "{gate}");
        let first = |value: &Value| value.as_array().map_or_else(|| value.clone(), |items| items[0].clone());
        let found = path.iter().try_fold(object, |value, step| value.get(step).map(first)).expect("it is there");
        String::from_utf8(json::encode(&found)).expect("text")
    };
    let pods = row("v1", "pods");
    let mount = pod(r#","hostUsers":false"#, r#","securityContext":{"procMount":"Unmasked"}"#);
    assert_eq!(
        after(FeatureGate::ProcMountType, &pods, &mount, &["spec", "containers", "securityContext", "procMount"]),
        "\"Default\""
    );
    // In a template, a volume left without a source is an emptyDir. Mounts of dropped volumes are dropped too.
    let volumes = r#","volumes":[{"name":"v","image":{"reference":"r"}},{"name":"e","emptyDir":{}}]"#;
    let mounted = pod(volumes, r#","volumeMounts":[{"name":"v","mountPath":"/v"},{"name":"e","mountPath":"/e"}]"#);
    assert_eq!(after(FeatureGate::ImageVolume, &pods, &mounted, &["spec", "volumes", "name"]), "\"e\"");
    assert_eq!(
        after(FeatureGate::ImageVolume, &pods, &mounted, &["spec", "containers", "volumeMounts", "name"]),
        "\"e\""
    );
    let claims = pod(
        r#","resourceClaims":[{"name":"r","resourceClaimName":"x"}]"#,
        r#","resources":{"claims":[{"name":"r"}],"limits":{"cpu":"1"}}"#,
    );
    let path = ["spec", "containers", "resources"];
    let left = r#"{"limits":{"cpu":"1"},"requests":{"cpu":"1"}}"#;
    assert_eq!(after(FeatureGate::DynamicResourceAllocation, &pods, &claims, &path), left);
    let hints = r#"{"metadata":{"name":"e"},"addressType":"IPv4","endpoints":[{"addresses":["1.2.3.4"],"hints":{"forNodes":[{"name":"n"}]}}]}"#;
    let slices = row("discovery.k8s.io/v1", "endpointslices");
    assert_eq!(after(FeatureGate::PreferSameTrafficDistribution, &slices, hints, &["endpoints", "hints"]), "{}");
}

#[test]
fn what_a_feature_forbids_is_allowed_without_it() {
    let gate = FeatureGate::InPlacePodVerticalScaling;
    let pods = row("v1", "pods");
    let text = pod(
        r#","initContainers":[{"name":"i","image":"i","resizePolicy":[{"resourceName":"cpu","restartPolicy":"RestartContainer"}]}]"#,
        "",
    );
    assert_eq!(
        create(&features(gate, true), &pods, &text).1,
        [
            "spec.initContainers[0].resizePolicy[0].restartPolicy: Invalid value: \"RestartContainer\": must not be set to \
          'RestartContainer' for non-sidecar initContainers"
        ]
    );
    assert_eq!(create(&features(gate, false), &pods, &text).1, [""; 0]);
    let text = pod("", "")
        .replace(r#""name":"p""#, r#""name":"p","annotations":{"controller.kubernetes.io/pod-deletion-cost":"x"}"#);
    let gate = FeatureGate::PodDeletionCost;
    let (_, errors) = create(&features(gate, true), &pods, &text);
    assert_eq!(
        errors,
        ["metadata.annotations[controller.kubernetes.io/pod-deletion-cost]: Invalid value: \"x\": must be a 32bit \
          integer"]
    );
    assert_eq!(create(&features(gate, false), &pods, &text).1, [""; 0]);

    let services = row("v1", "services");
    let service = r#"{"metadata":{"name":"s"},"spec":{"ports":[{"port":80}],"externalIPs":["010.2.3.4"]}}"#;
    let gate = FeatureGate::StrictIPCIDRValidation;
    let (_, errors) = create(&features(gate, true), &services, service);
    assert_eq!(errors, ["spec.externalIPs[0]: Invalid value: \"010.2.3.4\": must not have leading 0s"]);
    assert_eq!(create(&features(gate, false), &services, service).1, [""; 0]);
}

/// Builds an ingress with the named backend.
fn ingress(service: &str) -> String {
    format!(
        r#"{{"metadata":{{"name":"i"}},"spec":{{"rules":[{{"http":{{"paths":[{{"path":"/","pathType":"Exact","backend":
        {{"service":{{"name":"{service}","port":{{"number":80}}}}}}}}]}}}}]}}}}"#
    )
}

#[test]
fn services_and_their_ingresses_are_called_by_older_labels_without_the_feature() {
    let gate = FeatureGate::RelaxedServiceNameValidation;
    let services = row("v1", "services");
    let older = services.strategy.with_features(&features(gate, false)).expect("other rules");
    assert!(!(older.traits().names)("1a", false).is_empty() && (older.traits().names)("a1", false).is_empty());
    assert!(services.strategy.with_features(&features(gate, true)).is_none());
    assert!((services.strategy.traits().names)("1a", false).is_empty());

    let ingresses = row("networking.k8s.io/v1", "ingresses");
    let features = features(gate, false);
    let user = User::default();
    let cx = WriteContext {
        group: &ingresses.group,
        version: &ingresses.version,
        namespace: "n",
        subresource: "",
        user: &user,
        features: &features,
    };
    let errors = |new: &str, old: &str| {
        ingresses.strategy.validate_update(&cx, &read(&ingress(new)), &read(&ingress(old))).len()
    };
    assert_eq!(errors("1a", "a"), 1);
    assert_eq!(errors("2a", "1a"), 0, "it had such a name before");
}

#[test]
fn a_status_that_comes_with_a_range_stays_without_the_feature() {
    let ranges = row("networking.k8s.io/v1", "servicecidrs");
    let text = r#"{"metadata":{"name":"r"},"spec":{"cidrs":["10.0.0.0/24"]},"status":{"conditions":
        [{"type":"Ready","status":"True","reason":"r","message":"","lastTransitionTime":"2026-01-01T00:00:00Z"}]}}"#;
    let conditions = |on: bool| {
        let (object, _) = create(&features(FeatureGate::ServiceCIDRStatusFieldWiping, on), &ranges, text);
        object.at(&["status", "conditions"]).and_then(Value::as_array).map_or(0, <[_]>::len)
    };
    assert_eq!((conditions(true), conditions(false)), (0, 1));
}

#[test]
fn discovery_does_not_say_what_is_stored_without_the_feature() {
    let mut pods = row("v1", "pods");
    pods.show_hash(&features(FeatureGate::StorageVersionHash, true));
    assert_eq!(pods.storage_version_hash.as_deref(), Some("xPOwRZ+Yhw8="));
    pods.show_hash(&features(FeatureGate::StorageVersionHash, false));
    assert!(pods.is_stored() && pods.storage_version_hash.as_deref() == Some(""));
}

#[test]
fn members_of_a_feature_are_dropped_without_it() {
    let check = |gate: FeatureGate, row: &Resource, object: &str, path: &[&str]| {
        let member = |on: bool| {
            let (object, errors) = create(&features(gate, on), row, object);
            assert_eq!(errors, [""; 0], "{gate} {on}");
            let first = |value: &Value| value.as_array().map_or_else(|| value.clone(), |items| items[0].clone());
            path.iter().try_fold(object, |value, step| value.get(step).map(first))
        };
        assert!(member(true).is_some(), "{gate} is on");
        assert_eq!(member(false), None, "{gate} is off");
    };
    let pods = row("v1", "pods");
    let signal = pod(r#","os":{"name":"linux"}"#, r#","lifecycle":{"stopSignal":"SIGUSR1"}"#);
    check(FeatureGate::ContainerStopSignals, &pods, &signal, &["spec", "containers", "lifecycle"]);
    let restart = pod("", r#","restartPolicy":"OnFailure""#);
    check(FeatureGate::ContainerRestartRules, &pods, &restart, &["spec", "containers", "restartPolicy"]);
    check(
        FeatureGate::CrossNamespaceVolumeDataSource,
        &row("v1", "persistentvolumeclaims"),
        r#"{"metadata":{"name":"c"},"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}},
            "dataSourceRef":{"apiGroup":"snapshot.storage.k8s.io","kind":"VolumeSnapshot","name":"s","namespace":"o"}}}"#,
        &["spec", "dataSourceRef"],
    );
    check(
        FeatureGate::DynamicResourceAllocation,
        &pods,
        &pod(
            r#","resourceClaims":[{"name":"r","resourceClaimName":"x"}]"#,
            r#","resources":{"claims":[{"name":"r"}]}"#,
        ),
        &["spec", "resourceClaims"],
    );
    let image = r#","volumes":[{"name":"v","image":{"reference":"r"}}]"#;
    let mount = r#","volumeMounts":[{"name":"v","mountPath":"/m"}]"#;
    check(FeatureGate::ImageVolume, &pods, &pod(image, mount), &["spec", "volumes"]);
    check(FeatureGate::ImageVolume, &pods, &pod(image, mount), &["spec", "containers", "volumeMounts"]);
    let resize = r#","resizePolicy":[{"resourceName":"cpu","restartPolicy":"NotRequired"}]"#;
    check(FeatureGate::InPlacePodVerticalScaling, &pods, &pod("", resize), &["spec", "containers", "resizePolicy"]);
    let sleep = pod("", r#","lifecycle":{"preStop":{"sleep":{"seconds":5}}}"#);
    check(FeatureGate::PodLifecycleSleepAction, &pods, &sleep, &["spec", "containers", "lifecycle"]);
    let recursive = r#","securityContext":{"seLinuxChangePolicy":"Recursive"}"#;
    check(
        FeatureGate::SELinuxChangePolicy,
        &pods,
        &pod(recursive, ""),
        &["spec", "securityContext", "seLinuxChangePolicy"],
    );
    let strict = r#","securityContext":{"supplementalGroupsPolicy":"Strict"}"#;
    check(
        FeatureGate::SupplementalGroupsPolicy,
        &pods,
        &pod(strict, ""),
        &["spec", "securityContext", "supplementalGroupsPolicy"],
    );
    check(FeatureGate::UserNamespacesSupport, &pods, &pod(r#","hostUsers":false"#, ""), &["spec", "hostUsers"]);
    let jobs = row("batch/v1", "jobs");
    check(FeatureGate::JobManagedBy, &jobs, &job(r#","managedBy":"example.com/x""#), &["spec", "managedBy"]);
    check(
        FeatureGate::JobPodReplacementPolicy,
        &jobs,
        &job(r#","podReplacementPolicy":"Failed""#),
        &["spec", "podReplacementPolicy"],
    );
    let claims = row("v1", "persistentvolumeclaims");
    let claim = r#"{"metadata":{"name":"c"},"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}},
        "volumeAttributesClassName":"v"}}"#;
    check(FeatureGate::VolumeAttributesClass, &claims, claim, &["spec", "volumeAttributesClassName"]);
    let drivers = row("storage.k8s.io/v1", "csidrivers");
    let driver = r#"{"metadata":{"name":"d"},"spec":{"nodeAllocatableUpdatePeriodSeconds":30}}"#;
    check(
        FeatureGate::MutableCSINodeAllocatableCount,
        &drivers,
        driver,
        &["spec", "nodeAllocatableUpdatePeriodSeconds"],
    );
    check(
        FeatureGate::PreferSameTrafficDistribution,
        &row("discovery.k8s.io/v1", "endpointslices"),
        r#"{"metadata":{"name":"e"},"addressType":"IPv4","endpoints":[{"addresses":["1.2.3.4"],"hints":{"forNodes":[{"name":"n"}]}}]}"#,
        &["endpoints", "hints", "forNodes"],
    );
    // The feature's defaults are not applied while it is disabled.
    check(
        FeatureGate::SELinuxMountReadWriteOncePod,
        &drivers,
        r#"{"metadata":{"name":"d"},"spec":{}}"#,
        &["spec", "seLinuxMount"],
    );
    check(
        FeatureGate::MaxUnavailableStatefulSet,
        &row("apps/v1", "statefulsets"),
        r#"{"metadata":{"name":"s"},"spec":{"selector":{"matchLabels":{"a":"b"}},"template":{"metadata":{"labels":{"a":"b"}},
            "spec":{"containers":[{"name":"c","image":"i"}]}}}}"#,
        &["spec", "updateStrategy", "rollingUpdate", "maxUnavailable"],
    );
    check(
        FeatureGate::VolumeLimitScaling,
        &row("storage.k8s.io/v1", "csidrivers"),
        r#"{"metadata":{"name":"d"},"spec":{}}"#,
        &["spec", "preventPodSchedulingIfMissing"],
    );
}

#[test]
fn numbers_that_tolerations_compare_are_written_as_people_write_them() {
    let pods = row("v1", "pods");
    let check = |value: &str, expect: &[&str]| {
        let toleration = format!(r#","tolerations":[{{"key":"k","operator":"Lt","value":"{value}"}}]"#);
        let (_, errors) =
            create(&features(FeatureGate::TaintTolerationComparisonOperators, true), &pods, &pod(&toleration, ""));
        let expect: Vec<String> =
            expect.iter().map(|why| format!("spec.tolerations[0].value: Invalid value: \"{value}\": {why}")).collect();
        assert_eq!(errors, expect);
    };
    let odd = "must be a valid decimal integer in canonical form";
    for value in ["0", "-5", "1000"] {
        check(value, &[]);
    }
    check("007", &[odd]);
    check("-0", &[odd]);
    check("x", &[odd, "strconv.ParseInt: parsing \"x\": invalid syntax"]);
    check("", &["must be non-empty", "strconv.ParseInt: parsing \"\": invalid syntax"]);
    check("9223372036854775808", &["strconv.ParseInt: parsing \"9223372036854775808\": value out of range"]);
}

#[test]
fn pods_and_slices_may_have_irregular_addresses_without_strict_validation() {
    let errors = |row: &Resource, object: &str| {
        [true, false].map(|on| create(&features(FeatureGate::StrictIPCIDRValidation, on), row, object).1.len())
    };
    let spec = r#","dnsConfig":{"nameservers":["01.1.1.1"]},"hostAliases":[{"ip":"01.1.1.1","hostnames":["a"]}]"#;
    assert_eq!(errors(&row("v1", "pods"), &pod(spec, "")), [2, 0]);
    let slices = row("discovery.k8s.io/v1", "endpointslices");
    let slice = r#"{"metadata":{"name":"e"},"addressType":"IPv4","endpoints":[{"addresses":["01.1.1.1"]}]}"#;
    assert_eq!(errors(&slices, slice), [1, 0]);
    assert_eq!(
        slices.strategy.warnings(&read(slice), None),
        [r#"endpoints[0].addresses[0]: non-standard IP address "01.1.1.1" is invalid: use "1.1.1.1""#]
    );
}

#[test]
fn file_keys_are_suggested_only_with_their_feature() {
    let text = pod("", r#","env":[{"name":"a","valueFrom":{}}]"#);
    for on in [true, false] {
        let (_, errors) = create(&features(FeatureGate::EnvFiles, on), &row("v1", "pods"), &text);
        assert_eq!(errors[0].contains("fileKeyRef"), on, "{errors:?}");
    }
}

#[test]
fn device_selectors_have_includes_only_with_list_attributes() {
    let classes = row("resource.k8s.io/v1", "deviceclasses");
    let class = r#"{"metadata":{"name":"c"},"spec":{"selectors":[{"cel":
        {"expression":"device.attributes['a'].b.includes(1)"}}]}}"#;
    let errors =
        [true, false].map(|on| create(&features(FeatureGate::DRAListTypeAttributes, on), &classes, class).1.len());
    assert_eq!(errors, [0, 1]);
}
