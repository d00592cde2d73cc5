# Alert rules for the metrics of `meshswarm swarm update --metrics`. Each takes the maximum over the scraped managers.
groups:
  - name: meshswarm
    rules:
      - alert: MeshswarmMetricsMissing
        expr: absent(meshswarm_swarm_has_leader)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No manager's metrics are scraped.
          command: meshswarm status

      - alert: MeshswarmNoLeader
        expr: max by (job) (meshswarm_swarm_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The swarm has no leader, and accepts no changes.
          command: meshswarm status

      - alert: MeshswarmNodeDown
        expr: max without (instance) (meshswarm_node_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} is down."
          command: "meshswarm node inspect --pretty {{ $labels.node_id }}"

      - alert: MeshswarmEngineDown
        expr: max without (instance) (meshswarm_node_engine_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The container engine of node {{ $labels.node }} does not answer."
          command: "meshswarm node logs {{ $labels.node_id }}"

      - alert: MeshswarmNodesUnreached
        expr: max without (instance) (meshswarm_node_unreached_peers and meshswarm_node_up == 1) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} has no path to {{ $value }} other nodes."
          command: meshswarm doctor network

      - alert: MeshswarmNodeMemoryLow
        expr: max without (instance) (meshswarm_node_memory_used_bytes / meshswarm_node_memory_size_bytes) > 0.95
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} uses {{ $value | humanizePercentage }} of its memory."
          command: "meshswarm node ps {{ $labels.node_id }}"

      - alert: MeshswarmNodeDiskLow
        expr: max without (instance) (meshswarm_node_disk_free_bytes) < 2 ^ 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} has {{ $value | humanize1024 }}B left for its data."
          command: meshswarm doctor

      # Three days suit the default --cert-expiry of 90 days.
      - alert: MeshswarmCertificateExpires
        expr: max without (instance) (meshswarm_node_certificate_expiry_timestamp_seconds > 0) - time() < 3 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} has not renewed its certificate."
          command: "meshswarm node logs {{ $labels.node_id }}"

      # A week suits certificates that last a month or more: those are renewed before.
      - alert: MeshswarmSiteCertificateExpires
        expr: max without (instance) (meshswarm_certificate_expiry_timestamp_seconds > 0) - time() < 7 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.host }} has not been renewed."
          command: meshswarm web ls

      # Older than two intervals and a minute, as in `meshswarm status`, or not made at all.
      - alert: MeshswarmCopyLate
        expr: >-
          max without (instance) (
            time() - meshswarm_volume_copy_timestamp_seconds
              > ignoring (node, node_id) group_left () 2 * (meshswarm_volume_interval_seconds > 0) + 60
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The copy of {{ $labels.volume }} on {{ $labels.node }} is late."
          command: meshswarm status

      - alert: MeshswarmTaskRestarted
        expr: max without (instance) (increase(meshswarm_service_restarts_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A task of {{ $labels.service }} has failed or was killed."
          command: "meshswarm service ps {{ $labels.service }}"

      - alert: MeshswarmReplicasMissing
        expr: max without (instance) (meshswarm_service_replicas_desired - meshswarm_service_replicas_running) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.service }} lacks {{ $value }} of its tasks."
          command: "meshswarm service explain {{ $labels.service }}"

      - alert: MeshswarmUpdatePaused
        expr: max without (instance) (meshswarm_service_update_paused) == 1
        labels: {severity: warning}
        annotations:
          summary: "The update of {{ $labels.service }} is paused."
          command: "meshswarm service ps {{ $labels.service }}"

      - alert: MeshswarmTaskMemoryNearLimit
        expr: max without (instance) (meshswarm_task_memory_bytes / (meshswarm_task_memory_limit_bytes > 0)) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.task }} uses {{ $value | humanizePercentage }} of its limit of memory."
          command: "meshswarm service stats {{ $labels.service }}"

      - alert: MeshswarmConnectionsRefused
        expr: >-
          max without (instance) (
            rate(meshswarm_traffic_refusals_total[5m]) / rate(meshswarm_traffic_connections_total[5m])
          ) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.service }} refuses {{ $value | humanizePercentage }} of the connections of
            {{ or $labels.client "its published ports" }}.
          command: "meshswarm service ps {{ $labels.service }}"

      # More than one retransmission a second, and more than one for each 100 kB.
      - alert: MeshswarmRetransmissions
        expr: >-
          max without (instance) (
            rate(meshswarm_traffic_retransmissions_total[5m]) > 1
            and
            rate(meshswarm_traffic_retransmissions_total[5m]) * 1e5
              > rate(meshswarm_traffic_sent_bytes_total[5m]) + rate(meshswarm_traffic_received_bytes_total[5m])
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Packets between {{ or $labels.client "published ports" }} and {{ $labels.service }} get lost.
          command: meshswarm doctor network
