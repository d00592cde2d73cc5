# A stack for released data: what a project stores since 0.6. Git tracks ./menu/tracked, but not ./menu/untracked.
services:
  app:
    build: .
    command: [listen]
    stop_signal: KILL
    environment: {FIRST: "${FIRST:-}"}
    deploy: {update_config: {monitor: 100ms}, restart_policy: {delay: 1s}}
    pre_start:
      - command: [cat, /built]
    devices: ["/dev/null:/dev/stick"]
    ports: ["18100-18119:8070-8089"]
    x-egress: ["0.0.0.0/0:18091", example.org]
    x-web: ["cafe.internal:8080,rate=2/h"]
    volumes:
      - {type: bind, source: ./menu, target: /menu, x-mount: copy}
      - orders:/orders
      - recipes:/recipes:ro
volumes:
  orders:
  recipes:
