# Prometheus alerting rules for the job "apiserver". docs/guides/monitoring.md says what to do about each.
groups:
  - name: apiserver-requests
    rules:
      - alert: APIServerDown
        expr: up{job="apiserver"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape the API server {{ $labels.instance }}.
      - alert: APIServerMissing
        expr: absent(up{job="apiserver"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no API server to scrape.
      - alert: APIServerErrors
        # Status codes also count clients' mistakes, so they judge only Go replicas and older releases.
        expr: |
          (sum by (instance) (rate(apiserver_request_failures_total{job="apiserver"}[5m]))
            or sum by (instance) (
              rate(apiserver_request_total{job="apiserver", code=~"5.."}[5m])
                or rate(apiserver_other_request_total{job="apiserver", code=~"5.."}[5m])))
          / sum by (instance) (
            rate(apiserver_request_total{job="apiserver"}[5m])
              or rate(apiserver_other_request_total{job="apiserver"}[5m])) > 0.05
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} fails {{ $value | humanizePercentage }} of requests."
      - alert: APIServerThrottling
        # Evictions get 429 from disruption budgets, not from overload.
        expr: |
          sum by (instance) (rate(apiserver_request_total{job="apiserver", code="429", subresource!="eviction"}[5m]))
            / sum by (instance) (rate(apiserver_request_total{job="apiserver"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanizePercentage }} of requests with status 429."
      - alert: APIServerSlow
        # Kubernetes' latency objective for requests about one object. It excludes webhooks and queuing.
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (rate(apiserver_request_sli_duration_seconds_bucket{
            job="apiserver", scope="resource", subresource!~"attach|exec|log|portforward|proxy"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}.
      - alert: APIServerFileDescriptorsLow
        expr: process_open_fds{job="apiserver"} / process_max_fds{job="apiserver"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open file limit."

  - name: apiserver-store
    rules:
      - alert: StoreUnhealthy
        expr: apiserver_storage_healthy{job="apiserver"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The embedded store of {{ $labels.instance }} has a fault, or no etcd member answers it.
      - alert: StoreErrors
        expr: |
          sum by (instance) (rate(etcd_request_errors_total{job="apiserver", reason!="Conflict"}[5m]))
            / sum by (instance) (rate(etcd_requests_total{job="apiserver"}[5m])) > 0.05
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the storage operations of {{ $labels.instance }} fail."
      - alert: StoreSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (
            rate(etcd_request_duration_seconds_bucket{job="apiserver", operation=~"create|update|delete"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile write latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}.
      - alert: StoreDiskLow
        # Defragmentation writes a copy of the database.
        expr: |
          apiserver_storage_disk_free_bytes{job="apiserver"}
            < 2 * apiserver_storage_size_bytes{job="apiserver"} + 256 * 1024^2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The data directory of {{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left.
      - alert: StoreMemoryLow
        # It does not wait longer than StoreFull, so it comes first however fast the store grows.
        expr: |
          apiserver_storage_memory_used_bytes{job="apiserver"}
            > 0.8 * apiserver_storage_memory_bound_bytes{job="apiserver"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} nears the memory at which it refuses creates. Delete objects, or raise its memory limit."
      - alert: StoreFull
        expr: apiserver_storage_full{job="apiserver"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The embedded store of {{ $labels.instance }} refuses creates. Delete objects, or add memory or disk space.
      - alert: EtcdMemberDown
        expr: apiserver_etcd_member_up{job="apiserver"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the etcd member {{ $labels.member }}."
      - alert: EtcdNearQuota
        # 2 GiB is the default of etcd's --quota-backend-bytes.
        expr: |
          apiserver_storage_size_bytes{job="apiserver"} > 0.8 * 2 * 1024^3
            and on (instance, storage_cluster_id) apiserver_etcd_member_up{job="apiserver"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The etcd database behind {{ $labels.instance }} has grown to {{ $value | humanize1024 }}B.

  - name: apiserver-extensions
    rules:
      - alert: WebhookFailing
        # A webhook that has crashed may still answer, and deny every write with code 500.
        expr: |
          sum by (instance, name) (rate(apiserver_admission_webhook_rejection_count{
            job="apiserver", error_type="calling_webhook_error"}[5m])) > 0
          or sum by (instance, name) (
            sum by (instance, name, operation) (increase(apiserver_admission_webhook_request_total{
              job="apiserver", code=~"5..", rejected="true"}[5m])) > 5
            unless sum by (instance, name, operation) (increase(apiserver_admission_webhook_request_total{
              job="apiserver", code!~"5.."}[5m])) > 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Calls to the admission webhook {{ $labels.name }} fail, so writes are rejected.
      - alert: WebhookFailingOpen
        expr: sum by (instance, name) (rate(apiserver_admission_webhook_fail_open_count{job="apiserver"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Calls to the admission webhook {{ $labels.name }} fail, so writes bypass it.
      - alert: WebhookSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, name, le) (
            rate(apiserver_admission_webhook_admission_duration_seconds_bucket{job="apiserver"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile latency of the webhook {{ $labels.name }} is {{ $value | humanizeDuration }}.
      - alert: ConversionWebhookFailing
        expr: |
          sum by (instance, crd_name) (
            rate(apiserver_crd_conversion_webhook_duration_seconds_count{job="apiserver", succeeded="false"}[5m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The conversion webhook of {{ $labels.crd_name }} fails.
      - alert: APIServiceUnavailable
        expr: aggregator_unavailable_apiservice{job="apiserver"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The APIService {{ $labels.name }} is unavailable.
      - alert: APIServiceErrors
        # With 401, the aggregated server refuses this server's credentials.
        expr: |
          sum by (instance, group, version) (rate(aggregator_request_total{job="apiserver", code=~"5..|401"}[5m]))
            / sum by (instance, group, version) (rate(aggregator_request_total{job="apiserver"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of requests for {{ $labels.group }}/{{ $labels.version }} fail."

  - name: apiserver-certificates
    rules:
      - alert: CertificateExpiring
        # A short-lived certificate is due only in the last quarter of its lifetime.
        expr: |
          apiserver_certificate_expiration_timestamp_seconds{job="apiserver"} - time() < 14 * 86400
            unless apiserver_certificate_expiration_timestamp_seconds{job="apiserver"} - time()
              >= apiserver_certificate_lifetime_seconds{job="apiserver"} / 4
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The certificate {{ $labels.name }} of {{ $labels.instance }} has less than 14 days left.
      - alert: ExtensionCertificateExpiring
        expr: apiserver_outbound_certificate_overdue_timestamp_seconds{job="apiserver"} < time()
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The certificate of {{ $labels.host }} is overdue for renewal.
      - alert: ClientCertificateExpiring
        # Prometheus 3 stores the bucket's bound as 604800.0.
        expr: |
          sum by (instance) (
            rate(apiserver_client_certificate_expiration_seconds_bucket{job="apiserver", le=~"604800(.0)?"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A client of {{ $labels.instance }} uses a certificate that has less than 7 days left.

  - name: apiserver-backups
    rules:
      - alert: BackupFailing
        expr: increase(apiserver_backup_failures_total{job="apiserver"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A scheduled backup of {{ $labels.instance }} failed in the last hour.
      - alert: BackupOverdue
        expr: |
          time() - apiserver_backup_last_success_timestamp_seconds{job="apiserver"}
            > 2 * apiserver_backup_interval_seconds{job="apiserver"}
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has made no backup for two intervals."
      - alert: BackupLagging
        expr: apiserver_backup_lag_seconds{job="apiserver"} > 90
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The continuous backup of {{ $labels.instance }} lacks the writes of the last minutes.
