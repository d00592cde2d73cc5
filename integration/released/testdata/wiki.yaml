# A stack for released data: what deploys store since 0.4. The node is on the machine that deploys, and so has the
# project's paths itself. x-mount has them treated as in a deploy from a laptop.
services:
  app:
    image: released/small:1
    command: [listen]
    stop_signal: KILL
    pre_start:
      - command: [cat, "${HOOK_READS:-/etc/app.conf}"]
    configs: [{source: motd, target: /etc/motd}]
    volumes:
      - {type: bind, source: ./app.conf, target: /etc/app.conf, read_only: true, x-mount: send}
      - {type: bind, source: ./pages, target: /pages, read_only: true, x-mount: send}
      - /cache
    x-web: ["app.example.org:8080,dns,hsts,compress", "*.apps.example.org:8080"]
    deploy: {update_config: {monitor: 100ms}, restart_policy: {delay: 1s}}
  db:
    image: released/small:1
    command: [wait]
    stop_signal: KILL
    volumes:
      - {type: bind, source: ./data, target: /store, x-mount: volume}
    x-copies: {outside: outside, every: 24h, outside-every: 48h, outside-keep: "daily=14,monthly=12"}
    deploy: {update_config: {monitor: 100ms}, restart_policy: {delay: 1s}}
configs:
  motd: {file: motd}
secrets:
  outside: {file: outside.conf}
