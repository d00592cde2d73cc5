global:
  scrape_interval: 5s
  scrape_timeout: 5s

scrape_configs:
  - job_name: machines
    static_configs:
      - targets: ["10.88.0.1:9100", "10.88.0.2:9100"]
