# No service has depends_on. After its first start, db is slow to listen, and stuck never becomes healthy. The health
# checks of ping and pong call each other, and web calls itself.
x-sleep: 2s

x-shell: &shell
  image: meshswarm-example/shell:1
  init: true
  deploy: {placement: {constraints: [node.hostname == node1]}}

x-server: &server
  <<: *shell
  command: [sh, -c, "echo ok >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"]

services:
  web:
    <<: *shell
    command: [sh, -c, "mkdir /tmp/cgi-bin; cp /page /tmp/cgi-bin; echo me >/tmp/me; exec httpd -f -p 8080 -h /tmp"]
    configs: [{source: page, mode: 0755}]
    deploy: {placement: {constraints: [node.hostname == node2]}}
    x-web: shop.test:8080,http
  db:
    <<: *shell
    command: [sh, -c, "mkdir /data/db || sleep 8; exec nc -ll -p 5432 -e sh -c 'echo hello; read line'"]
    volumes: ["db:/data"]
  stuck:
    <<: *shell
    command: [sh, -c, "mkdir /data/stuck && touch /tmp/well; exec sleep inf"]
    volumes: ["stuck:/data"]
    healthcheck: {test: "test -e /tmp/well", interval: 1s, start_period: 10m, start_interval: 1s}
  ping:
    <<: *server
    healthcheck: {test: "wget -qO- pong:8080", interval: 1s, start_period: 1m, start_interval: 1s}
  pong:
    <<: *server
    healthcheck: {test: "wget -qO- ping:8080", interval: 1s, start_period: 1m, start_interval: 1s}

jobs:
  dump:
    image: meshswarm-example/shell:1
    command: [sh, -c, "echo | nc db 5432 | grep hello"]
    triggers: {schedule: ["0 3 29 2 *"]}

configs:
  page:
    content: |
      #!/bin/sh
      printf '\n%s %s' "$$(wget -qO- web:8080/me)" "$$(echo | nc db 5432)"
      printf ' %s %s' "$$(wget -qO- ping:8080)" "$$(wget -qO- pong:8080)"

volumes:
  db:
  stuck:
