# Scrapes the API servers of one cluster. Paths are relative to this file; see docs/guides/monitoring.md.
global:
  scrape_interval: 30s
  evaluation_interval: 30s

rule_files:
  - alerts.yaml

scrape_configs:
  # The alerts select this job name.
  - job_name: apiserver
    scheme: https
    authorization:
      credentials_file: token
    tls_config:
      ca_file: ca.crt
    static_configs:
      # List every server, not their load balancer.
      - targets: ["127.0.0.1:6443"]
    # Keeps what the alerts and the dashboard read, and what the guide recommends for alerts of your own. Most other
    # metrics have series for each resource. Add a name here before you query it.
    metric_relabel_configs:
      - action: keep
        source_labels: [__name__]
        regex: "\
          aggregator_request_total|\
          aggregator_unavailable_apiservice|\
          apiserver_admission_webhook_admission_duration_seconds_bucket|\
          apiserver_admission_webhook_fail_open_count|\
          apiserver_admission_webhook_rejection_count|\
          apiserver_admission_webhook_request_total|\
          apiserver_backup_duration_seconds|\
          apiserver_backup_failures_total|\
          apiserver_backup_interval_seconds|\
          apiserver_backup_lag_seconds|\
          apiserver_backup_last_success_timestamp_seconds|\
          apiserver_backup_size_bytes|\
          apiserver_certificate_expiration_timestamp_seconds|\
          apiserver_certificate_lifetime_seconds|\
          apiserver_client_certificate_expiration_seconds_bucket|\
          apiserver_crd_conversion_webhook_duration_seconds_bucket|\
          apiserver_crd_conversion_webhook_duration_seconds_count|\
          apiserver_current_inflight_requests|\
          apiserver_etcd_member_up|\
          apiserver_flowcontrol_current_executing_seats|\
          apiserver_flowcontrol_rejected_requests_total|\
          apiserver_longrunning_requests|\
          apiserver_other_request_total|\
          apiserver_outbound_certificate_expiration_timestamp_seconds|\
          apiserver_outbound_certificate_overdue_timestamp_seconds|\
          apiserver_request_failures_total|\
          apiserver_request_sli_duration_seconds_bucket|\
          apiserver_request_total|\
          apiserver_resource_objects|\
          apiserver_storage_disk_free_bytes|\
          apiserver_storage_full|\
          apiserver_storage_healthy|\
          apiserver_storage_memory_bound_bytes|\
          apiserver_storage_memory_used_bytes|\
          apiserver_storage_size_bytes|\
          authentication_attempts|\
          etcd_request_duration_seconds_bucket|\
          etcd_request_errors_total|\
          etcd_requests_total|\
          kube_apiserver_clusterip_allocator_available_ips|\
          kube_apiserver_nodeport_allocator_available_ports|\
          process_cpu_seconds_total|\
          process_max_fds|\
          process_open_fds|\
          process_resident_memory_bytes"
