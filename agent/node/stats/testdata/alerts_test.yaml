# For `promtool test rules`: each alert fires for what is wrong, once for two managers, and not for what is well.
rule_files: [../../../../examples/monitoring/alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="MeshswarmMetricsMissing"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'meshswarm_swarm_has_leader{instance="a"}', values: 0x20}
      - {series: 'meshswarm_swarm_has_leader{instance="b"}', values: 0x20}
      - {series: 'meshswarm_node_up{node="gone",instance="a"}', values: 0x20}
      - {series: 'meshswarm_node_up{node="gone",instance="b"}', values: 0x20}
      - {series: 'meshswarm_node_unreached_peers{node="gone",instance="a"}', values: 1x20}
      - {series: 'meshswarm_node_up{node="bad"}', values: 1x20}
      - {series: 'meshswarm_node_engine_up{node="bad"}', values: 0x20}
      - {series: 'meshswarm_node_unreached_peers{node="bad"}', values: 1x20}
      - {series: 'meshswarm_node_memory_used_bytes{node="bad"}', values: 99x20}
      - {series: 'meshswarm_node_memory_size_bytes{node="bad"}', values: 100x20}
      - {series: 'meshswarm_node_disk_free_bytes{node="bad"}', values: 1000x20}
      - {series: 'meshswarm_node_certificate_expiry_timestamp_seconds{node="bad"}', values: 86400x20}
      - {series: 'meshswarm_node_up{node="good"}', values: 1x20}
      - {series: 'meshswarm_node_engine_up{node="good"}', values: 1x20}
      - {series: 'meshswarm_node_unreached_peers{node="good"}', values: 0x20}
      - {series: 'meshswarm_node_memory_used_bytes{node="good"}', values: 50x20}
      - {series: 'meshswarm_node_memory_size_bytes{node="good"}', values: 100x20}
      - {series: 'meshswarm_node_disk_free_bytes{node="good"}', values: 9000000000x20}
      - {series: 'meshswarm_node_certificate_expiry_timestamp_seconds{node="good"}', values: 8640000x20}
      - {series: 'meshswarm_certificate_expiry_timestamp_seconds{host="bad"}', values: 86400x20}
      - {series: 'meshswarm_certificate_expiry_timestamp_seconds{host="good"}', values: 8640000x20}
      - {series: 'meshswarm_certificate_expiry_timestamp_seconds{host="new"}', values: 0x20}
      - {series: 'meshswarm_volume_interval_seconds{volume="v",node="holder"}', values: 60x20}
      - {series: 'meshswarm_volume_copy_timestamp_seconds{volume="v",node="bad",node_id="1"}', values: 1x20}
      - {series: 'meshswarm_volume_copy_timestamp_seconds{volume="v",node="good",node_id="2"}', values: 1+60x20}
      - {series: 'meshswarm_volume_interval_seconds{volume="unused",node="holder"}', values: 0x20}
      - {series: 'meshswarm_volume_copy_timestamp_seconds{volume="unused",node="good",node_id="2"}', values: 1x20}
      - {series: 'meshswarm_service_restarts_total{service="bad",instance="a"}', values: 0x15 1x4}
      - {series: 'meshswarm_service_restarts_total{service="bad",instance="b"}', values: 3x15 4x4}
      - {series: 'meshswarm_service_replicas_desired{service="bad"}', values: 3x20}
      - {series: 'meshswarm_service_replicas_running{service="bad"}', values: 2x20}
      - {series: 'meshswarm_service_update_paused{service="bad"}', values: 1x20}
      - {series: 'meshswarm_service_restarts_total{service="good"}', values: 0 1x19}
      - {series: 'meshswarm_service_replicas_desired{service="good"}', values: 3x20}
      - {series: 'meshswarm_service_replicas_running{service="good"}', values: 3x18 2 2}
      - {series: 'meshswarm_service_update_paused{service="good"}', values: 0x20}
      - {series: 'meshswarm_task_memory_bytes{service="bad"}', values: 95x20}
      - {series: 'meshswarm_task_memory_limit_bytes{service="bad"}', values: 100x20}
      - {series: 'meshswarm_task_memory_bytes{service="good"}', values: 95x20}
      - {series: 'meshswarm_task_memory_limit_bytes{service="good"}', values: 0x20}
      - {series: 'meshswarm_traffic_connections_total{service="bad"}', values: 0+100x20}
      - {series: 'meshswarm_traffic_refusals_total{service="bad"}', values: 0+10x20}
      - {series: 'meshswarm_traffic_retransmissions_total{service="bad"}', values: 0+600x20}
      - {series: 'meshswarm_traffic_sent_bytes_total{service="bad"}', values: 0+1000x20}
      - {series: 'meshswarm_traffic_received_bytes_total{service="bad"}', values: 0+1000x20}
      - {series: 'meshswarm_traffic_connections_total{service="good"}', values: 0x20}
      - {series: 'meshswarm_traffic_refusals_total{service="good"}', values: 0x20}
      - {series: 'meshswarm_traffic_retransmissions_total{service="good"}', values: 0+600x20}
      - {series: 'meshswarm_traffic_sent_bytes_total{service="good"}', values: 0+1000x20}
      - {series: 'meshswarm_traffic_received_bytes_total{service="good"}', values: 0+6000000000x20}
    promql_expr_test:
      - expr: count by (alertname, node, service) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MeshswarmNoLeader"}', value: 1}
          - {labels: '{alertname="MeshswarmNodeDown",node="gone"}', value: 1}
          - {labels: '{alertname="MeshswarmEngineDown",node="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmNodesUnreached",node="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmNodeMemoryLow",node="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmNodeDiskLow",node="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmCertificateExpires",node="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmSiteCertificateExpires"}', value: 1}
          - {labels: '{alertname="MeshswarmCopyLate",node="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmTaskRestarted",service="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmReplicasMissing",service="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmUpdatePaused",service="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmTaskMemoryNearLimit",service="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmConnectionsRefused",service="bad"}', value: 1}
          - {labels: '{alertname="MeshswarmRetransmissions",service="bad"}', value: 1}
    alert_rule_test:
      - alertname: MeshswarmConnectionsRefused
        eval_time: 20m
        exp_alerts:
          - exp_labels: {service: bad, severity: warning}
            exp_annotations:
              summary: bad refuses 10% of the connections of its published ports.
              command: meshswarm service ps bad
