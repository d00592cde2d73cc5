# A stack for released data: what Compose files bring into the store.
services:
  api:
    image: meshswarm-example/tools:1
    command: [sleep, 1d]
    environment: {COLOR: blue}
    labels: {from: compose}
    networks: {inner: {aliases: [backend]}}
    ports: ["18081:8080", {target: 8443, published: 18443, protocol: tcp, mode: host}]
    secrets: [{source: token, target: /run/token, mode: 0400}]
    configs: [{source: motd, target: /etc/motd}]
    volumes: ["files:/files"]
    healthcheck: {test: [CMD-SHELL, "true"], interval: 2s, retries: 20}
    deploy:
      replicas: 1 # replicas share the node of their volume, which has one host port
      labels: {team: shop}
      update_config: {parallelism: 1, order: start-first, monitor: 100ms}
      resources: {limits: {memory: 64M}, reservations: {memory: 8M}}
      restart_policy: {condition: any, delay: 1s}
  front:
    image: meshswarm-example/tools:1
    command: [sleep, 1d]
    depends_on: [api]
    networks: [inner]
networks:
  inner: {attachable: true, ipam: {config: [{subnet: 10.62.0.0/24}]}}
secrets:
  token: {environment: SHOP_TOKEN}
configs:
  motd: {content: welcome}
volumes:
  files: {name: released-files}
