# Prometheus as a service finds its own replicas, and all that a swarm has, through a manager's socket.
global: {scrape_interval: 1s}
scrape_configs:
  - job_name: tasks
    dockerswarm_sd_configs: [{host: "unix:///run/swarm.sock", role: tasks, port: 9090, refresh_interval: 2s}]
    relabel_configs:
      - {source_labels: [__meta_dockerswarm_task_desired_state], regex: running, action: keep}
      - {source_labels: [__meta_dockerswarm_service_label_job], regex: prometheus, action: keep}
      - {source_labels: [__meta_dockerswarm_network_name], regex: watch, action: keep}
      - {source_labels: [__meta_dockerswarm_node_hostname], target_label: node}
      # Prometheus takes the published port, which only the nodes have.
      - {source_labels: [__address__], regex: "(.*):.*", target_label: __address__, replacement: "$1:9090"}
  - job_name: services
    dockerswarm_sd_configs: [{host: "unix:///run/swarm.sock", role: services, port: 9090, refresh_interval: 2s}]
    relabel_configs:
      - {source_labels: [__meta_dockerswarm_network_name], regex: watch, action: keep}
      - {source_labels: [__meta_dockerswarm_service_name], target_label: service}
      - {source_labels: [__address__], regex: "(.*):.*", target_label: __address__, replacement: "$1:9090"}
  - job_name: nodes
    dockerswarm_sd_configs: [{host: "unix:///run/swarm.sock", role: nodes, port: 9191, refresh_interval: 2s}]
    relabel_configs:
      - {source_labels: [__meta_dockerswarm_node_hostname], target_label: node}
      # The addresses of a lab's nodes mean another machine inside a task.
      - {target_label: __address__, replacement: "127.0.0.1:9090"}
