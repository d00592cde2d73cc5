# docker: docker ignores network_mode with a warning
# The networks that every machine has of its own.
services:
  agent: {image: a, network_mode: host, ports: ["9100:9100"]}
  hub: {image: a, network_mode: host, ports: ["80:8123", "127.0.0.1:9000-9001:7000-7001", "5353:5353/udp"]}
  old: {image: a, network_mode: bridge, ports: ["8080:80"]}
  alone: {image: a, network_mode: none}
  both: {image: a, network_mode: host, networks: [default]}
