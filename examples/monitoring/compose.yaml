# Prometheus, which scrapes the swarm's metrics from the manager that it runs on, and evaluates the alert rules.
#
#     go run ./integration/internal/images/load meshswarm-example/prometheus:1     # Debian's Prometheus as an image
#     meshswarm swarm update --metrics 9465
#     meshswarm deploy -c examples/monitoring/compose.yaml monitoring
#
# The alerts are at http://127.0.0.1:9090/classic/alerts on each node. Prometheus has no login, so its port is not
# published to other machines. docs/guides/monitoring.md says more.
version: "3.8"

services:
  prometheus:
    image: meshswarm-example/prometheus:1
    entrypoint: [/usr/bin/prometheus]
    command:
      - --config.file=/etc/prometheus/prometheus.yaml
      - --storage.tsdb.path=/data
      - --storage.tsdb.retention.size=1GB
    configs:
      - {source: prometheus, target: /etc/prometheus/prometheus.yaml}
      - {source: alerts, target: /etc/prometheus/alerts.yaml}
    extra_hosts: ["manager:host-gateway"]
    volumes: ["data:/data"]
    ports: ["127.0.0.1:9090:9090"]
    deploy:
      placement:
        constraints: [node.role == manager]

configs:
  prometheus: {file: ./prometheus.yaml}
  alerts: {file: ./alerts.yaml}

volumes:
  data:
