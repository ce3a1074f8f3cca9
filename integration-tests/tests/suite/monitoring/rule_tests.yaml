# Unit tests of the alerting rules, for `promtool test rules`. In each, no alert fires before its time, and then exactly
# one does, for the instance "bad". The other instances stay just short of the condition, or meet it only briefly.
rule_files: [../../../../deploy/monitoring/alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - &up {series: 'up{job="apiserver", instance="good"}', values: 1x30}
      - {series: 'up{job="apiserver", instance="bad"}', values: 0x30}
      - {series: 'up{job="apiserver", instance="restarted"}', values: 1 0 1x28}
    promql_expr_test:
      - expr: &firing 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 1m
      - expr: *firing
        eval_time: 3m
        exp_samples: [{labels: '{alertname="APIServerDown", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_request_total{job="apiserver", instance="bad", code="500"}', values: 0+3x30}
      - {series: 'apiserver_other_request_total{job="apiserver", instance="bad", code="503"}', values: 0+3x30}
      - {series: 'apiserver_request_total{job="apiserver", instance="bad", code="200"}', values: 0+94x30}
      - {series: 'apiserver_request_total{job="apiserver", instance="good", code="503"}', values: 0+40x30}
      - {series: 'apiserver_request_failures_total{job="apiserver", instance="bad"}', values: 0+6x30}
      - {series: 'apiserver_request_failures_total{job="apiserver", instance="good"}', values: 0+4x30}
      - {series: 'apiserver_request_total{job="apiserver", instance="good", code="404"}', values: 0+60x30}
      - {series: 'apiserver_request_total{job="apiserver", instance="go", code="500"}', values: 0+6x30}
      - {series: 'apiserver_request_total{job="apiserver", instance="go", code="200"}', values: 0+94x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="APIServerErrors", instance="bad"}', value: 1}
          - {labels: '{alertname="APIServerErrors", instance="go"}', value: 1}

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_request_total{job="apiserver", instance="bad", code="429"}', values: 0+6x30}
      - {series: 'apiserver_request_total{job="apiserver", instance="bad", code="200"}', values: 0+94x30}
      - {series: 'apiserver_request_total{job="apiserver", instance="good", code="429"}', values: 0+4x30}
      - series: 'apiserver_request_total{job="apiserver", instance="good", code="429", subresource="eviction"}'
        values: 0+96x30
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 12m
        exp_samples: [{labels: '{alertname="APIServerThrottling", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - series: 'apiserver_request_sli_duration_seconds_bucket{job="apiserver", instance="bad",
          scope="resource", le="1"}'
        values: 0+95x30
      - series: 'apiserver_request_sli_duration_seconds_bucket{job="apiserver", instance="bad",
          scope="resource", le="2"}'
        values: 0+100x30
      - series: 'apiserver_request_sli_duration_seconds_bucket{job="apiserver", instance="bad",
          scope="resource", le="+Inf"}'
        values: 0+100x30
      - series: 'apiserver_request_sli_duration_seconds_bucket{job="apiserver", instance="good",
          scope="resource", le="1"}'
        values: 0+100x30
      - series: 'apiserver_request_sli_duration_seconds_bucket{job="apiserver", instance="good",
          scope="resource", le="2"}'
        values: 0+100x30
      - series: 'apiserver_request_sli_duration_seconds_bucket{job="apiserver", instance="good",
          scope="resource", le="+Inf"}'
        values: 0+100x30
      - series: 'apiserver_request_sli_duration_seconds_bucket{job="apiserver", instance="good",
          scope="cluster", le="+Inf"}'
        values: 0+50x30
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 12m
        exp_samples: [{labels: '{alertname="APIServerSlow", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'process_open_fds{job="apiserver", instance="bad"}', values: 810x30}
      - {series: 'process_max_fds{job="apiserver", instance="bad"}', values: 1000x30}
      - {series: 'process_open_fds{job="apiserver", instance="good"}', values: 790x30}
      - {series: 'process_max_fds{job="apiserver", instance="good"}', values: 1000x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m}
      - expr: *firing
        eval_time: 11m
        exp_samples: [{labels: '{alertname="APIServerFileDescriptorsLow", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_storage_healthy{job="apiserver", instance="bad"}', values: 0x30}
      - {series: 'apiserver_storage_healthy{job="apiserver", instance="good"}', values: 1 0 1x28}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m}
      - expr: *firing
        eval_time: 3m
        exp_samples: [{labels: '{alertname="StoreUnhealthy", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'etcd_request_errors_total{job="apiserver", instance="bad"}', values: 0+6x30}
      - {series: 'etcd_requests_total{job="apiserver", instance="bad"}', values: 0+100x30}
      - {series: 'etcd_request_errors_total{job="apiserver", instance="good"}', values: 0+4x30}
      - {series: 'etcd_requests_total{job="apiserver", instance="good"}', values: 0+100x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 12m
        exp_samples: [{labels: '{alertname="StoreErrors", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - series: 'etcd_request_duration_seconds_bucket{job="apiserver", instance="bad", operation="update", le="0.4"}'
        values: 0+95x30
      - series: 'etcd_request_duration_seconds_bucket{job="apiserver", instance="bad", operation="update", le="1"}'
        values: 0+100x30
      - series: 'etcd_request_duration_seconds_bucket{job="apiserver", instance="bad", operation="update", le="+Inf"}'
        values: 0+100x30
      - series: 'etcd_request_duration_seconds_bucket{job="apiserver", instance="good", operation="update", le="0.4"}'
        values: 0+100x30
      - series: 'etcd_request_duration_seconds_bucket{job="apiserver", instance="good", operation="update", le="1"}'
        values: 0+100x30
      - series: 'etcd_request_duration_seconds_bucket{job="apiserver", instance="good", operation="update", le="+Inf"}'
        values: 0+100x30
      - series: 'etcd_request_duration_seconds_bucket{job="apiserver", instance="good", operation="list", le="+Inf"}'
        values: 0+50x30
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 12m
        exp_samples: [{labels: '{alertname="StoreSlow", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_storage_disk_free_bytes{job="apiserver", instance="bad"}', values: 2.2e9x30}
      - {series: 'apiserver_storage_size_bytes{job="apiserver", instance="bad"}', values: 1e9x30}
      - {series: 'apiserver_storage_disk_free_bytes{job="apiserver", instance="good"}', values: 2.3e9x30}
      - {series: 'apiserver_storage_size_bytes{job="apiserver", instance="good"}', values: 1e9x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m}
      - expr: *firing
        eval_time: 6m
        exp_samples: [{labels: '{alertname="StoreDiskLow", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_storage_memory_used_bytes{job="apiserver", instance="bad"}', values: 5e8x30}
      - {series: 'apiserver_storage_memory_bound_bytes{job="apiserver", instance="bad"}', values: 5e8x30}
      - {series: 'apiserver_storage_full{job="apiserver", instance="bad"}', values: 1x30}
      - {series: 'apiserver_storage_memory_used_bytes{job="apiserver", instance="good"}', values: 3.9e8x30}
      - {series: 'apiserver_storage_memory_bound_bytes{job="apiserver", instance="good"}', values: 5e8x30}
      - {series: 'apiserver_storage_full{job="apiserver", instance="good"}', values: 1 1 0x28}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: [{labels: '{alertname="StoreMemoryLow", instance="bad"}', value: 1}]
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="StoreFull", instance="bad"}', value: 1}
          - {labels: '{alertname="StoreMemoryLow", instance="bad"}', value: 1}

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_etcd_member_up{job="apiserver", instance="bad", member="a"}', values: 0x30}
      - {series: 'apiserver_etcd_member_up{job="apiserver", instance="bad", member="b"}', values: 1x30}
      - {series: 'apiserver_etcd_member_up{job="apiserver", instance="good", member="a"}', values: 1 0 1x28}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m}
      - expr: *firing
        eval_time: 3m
        exp_samples: [{labels: '{alertname="EtcdMemberDown", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_storage_size_bytes{job="apiserver", instance="bad"}', values: 1.8e9x30}
      - {series: 'apiserver_etcd_member_up{job="apiserver", instance="bad"}', values: 1x30}
      - {series: 'apiserver_storage_size_bytes{job="apiserver", instance="good"}', values: 1.7e9x30}
      - {series: 'apiserver_etcd_member_up{job="apiserver", instance="good"}', values: 1x30}
      - {series: 'apiserver_storage_size_bytes{job="apiserver", instance="embedded"}', values: 9e9x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m}
      - expr: *firing
        eval_time: 11m
        exp_samples: [{labels: '{alertname="EtcdNearQuota", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - series: 'apiserver_admission_webhook_rejection_count{job="apiserver", instance="bad",
          error_type="calling_webhook_error"}'
        values: 0+1x30
      - series: 'apiserver_admission_webhook_rejection_count{job="apiserver", instance="once",
          error_type="calling_webhook_error"}'
        values: 0 0 1x28
      - series: 'apiserver_admission_webhook_rejection_count{job="apiserver", instance="denies",
          error_type="no_error"}'
        values: 0+1x30
    promql_expr_test:
      - {expr: *firing, eval_time: 5m}
      - expr: *firing
        eval_time: 7m
        exp_samples: [{labels: '{alertname="WebhookFailing", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - series: 'apiserver_admission_webhook_request_total{job="apiserver", instance="bad", code="500",
          rejected="true"}'
        values: 0+9x30
      - series: 'apiserver_admission_webhook_request_total{job="apiserver", instance="bad", code="200",
          rejected="false"}'
        values: 50x30
      - series: 'apiserver_admission_webhook_request_total{job="apiserver", instance="strict", code="500",
          rejected="true"}'
        values: 0+9x30
      - series: 'apiserver_admission_webhook_request_total{job="apiserver", instance="strict", code="200",
          rejected="false"}'
        values: 0+1x30
      - series: 'apiserver_admission_webhook_request_total{job="apiserver", instance="once", code="500",
          rejected="true"}'
        values: 0 0 20x28
    promql_expr_test:
      - {expr: *firing, eval_time: 5m}
      - expr: *firing
        eval_time: 7m
        exp_samples: [{labels: '{alertname="WebhookFailing", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_admission_webhook_fail_open_count{job="apiserver", instance="bad"}', values: 0+1x30}
      - {series: 'apiserver_admission_webhook_fail_open_count{job="apiserver", instance="once"}', values: 0 0 1x28}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m}
      - expr: *firing
        eval_time: 7m
        exp_samples: [{labels: '{alertname="WebhookFailingOpen", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - series: 'apiserver_admission_webhook_admission_duration_seconds_bucket{job="apiserver", instance="bad",
          le="1"}'
        values: 0+95x30
      - series: 'apiserver_admission_webhook_admission_duration_seconds_bucket{job="apiserver", instance="bad",
          le="2.5"}'
        values: 0+100x30
      - series: 'apiserver_admission_webhook_admission_duration_seconds_bucket{job="apiserver", instance="bad",
          le="+Inf"}'
        values: 0+100x30
      - series: 'apiserver_admission_webhook_admission_duration_seconds_bucket{job="apiserver", instance="good",
          le="1"}'
        values: 0+100x30
      - series: 'apiserver_admission_webhook_admission_duration_seconds_bucket{job="apiserver", instance="good",
          le="2.5"}'
        values: 0+100x30
      - series: 'apiserver_admission_webhook_admission_duration_seconds_bucket{job="apiserver", instance="good",
          le="+Inf"}'
        values: 0+100x30
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 12m
        exp_samples: [{labels: '{alertname="WebhookSlow", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - series: 'apiserver_crd_conversion_webhook_duration_seconds_count{job="apiserver", instance="bad",
          succeeded="false"}'
        values: 0+1x30
      - series: 'apiserver_crd_conversion_webhook_duration_seconds_count{job="apiserver", instance="once",
          succeeded="false"}'
        values: 0 0 1x28
      - series: 'apiserver_crd_conversion_webhook_duration_seconds_count{job="apiserver", instance="good",
          succeeded="true"}'
        values: 0+1x30
    promql_expr_test:
      - {expr: *firing, eval_time: 5m}
      - expr: *firing
        eval_time: 7m
        exp_samples: [{labels: '{alertname="ConversionWebhookFailing", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'aggregator_unavailable_apiservice{job="apiserver", instance="bad"}', values: 1x30}
      - {series: 'aggregator_unavailable_apiservice{job="apiserver", instance="good"}', values: 0 1 1 0x27}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m}
      - expr: *firing
        eval_time: 6m
        exp_samples: [{labels: '{alertname="APIServiceUnavailable", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'aggregator_request_total{job="apiserver", instance="bad", group="a", code="503"}', values: 0+3x30}
      - {series: 'aggregator_request_total{job="apiserver", instance="bad", group="a", code="401"}', values: 0+3x30}
      - {series: 'aggregator_request_total{job="apiserver", instance="bad", group="a", code="200"}', values: 0+94x30}
      - {series: 'aggregator_request_total{job="apiserver", instance="bad", group="b", code="200"}', values: 0+900x30}
      - {series: 'aggregator_request_total{job="apiserver", instance="good", code="503"}', values: 0+4x30}
      - {series: 'aggregator_request_total{job="apiserver", instance="good", code="404"}', values: 0+96x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 12m
        exp_samples: [{labels: '{alertname="APIServiceErrors", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - series: 'apiserver_certificate_expiration_timestamp_seconds{job="apiserver", instance="bad"}'
        values: 1200000x30
      - series: 'apiserver_certificate_expiration_timestamp_seconds{job="apiserver", instance="good"}'
        values: 1220000x30
      - series: 'apiserver_certificate_expiration_timestamp_seconds{job="apiserver", instance="good", name="six-day"}'
        values: 518400x30
      - series: 'apiserver_certificate_lifetime_seconds{job="apiserver", instance="good", name="six-day"}'
        values: 518400x30
    promql_expr_test:
      - {expr: *firing, eval_time: 9m}
      - expr: *firing
        eval_time: 11m
        exp_samples: [{labels: '{alertname="CertificateExpiring", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - series: 'apiserver_outbound_certificate_overdue_timestamp_seconds{job="apiserver", instance="bad"}'
        values: 0x30
      - series: 'apiserver_outbound_certificate_overdue_timestamp_seconds{job="apiserver", instance="good"}'
        values: 3600x30
    promql_expr_test:
      - {expr: *firing, eval_time: 9m}
      - expr: *firing
        eval_time: 11m
        exp_samples: [{labels: '{alertname="ExtensionCertificateExpiring", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - series: 'apiserver_client_certificate_expiration_seconds_bucket{job="apiserver", instance="bad",
          le="604800.0"}'
        values: 0+1x30
      - series: 'apiserver_client_certificate_expiration_seconds_bucket{job="apiserver", instance="good", le="604800"}'
        values: 0x30
      - series: 'apiserver_client_certificate_expiration_seconds_bucket{job="apiserver", instance="good",
          le="2592000"}'
        values: 0+1x30
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 12m
        exp_samples: [{labels: '{alertname="ClientCertificateExpiring", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_backup_failures_total{job="apiserver", instance="bad"}', values: 0 0 1x28}
      - {series: 'apiserver_backup_failures_total{job="apiserver", instance="good"}', values: 3x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m}
      - expr: *firing
        eval_time: 3m
        exp_samples: [{labels: '{alertname="BackupFailing", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_backup_last_success_timestamp_seconds{job="apiserver", instance="bad"}', values: 0x30}
      - {series: 'apiserver_backup_interval_seconds{job="apiserver", instance="bad"}', values: 300x30}
      - series: 'apiserver_backup_last_success_timestamp_seconds{job="apiserver", instance="good"}'
        values: 0x7 480x7 960x7 1440x7
      - {series: 'apiserver_backup_interval_seconds{job="apiserver", instance="good"}', values: 300x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 25m}
      - expr: *firing
        eval_time: 27m
        exp_samples: [{labels: '{alertname="BackupOverdue", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - *up
      - {series: 'apiserver_backup_lag_seconds{job="apiserver", instance="bad"}', values: 0+60x30}
      - {series: 'apiserver_backup_lag_seconds{job="apiserver", instance="good"}', values: 3 63 123 3x27}
    promql_expr_test:
      - {expr: *firing, eval_time: 3m}
      - expr: *firing
        eval_time: 5m
        exp_samples: [{labels: '{alertname="BackupLagging", instance="bad"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'up{job="other"}', values: 0x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m}
      - expr: *firing
        eval_time: 6m
        exp_samples: [{labels: '{alertname="APIServerMissing"}', value: 1}]
