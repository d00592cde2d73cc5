# A shop with default settings. Each request to /cgi-bin/order writes its query string to the database.
x-app: &app
  image: meshswarm-example/postgres:1
  init: true
  environment: {PGHOST: db, PGUSER: postgres, PGCONNECT_TIMEOUT: 3}

services:
  db:
    image: meshswarm-example/postgres:1
    user: postgres
    stop_signal: SIGINT
    command:
      - sh
      - -ec
      - |
        [ -s /data/db/PG_VERSION ] || initdb --no-sync --no-locale --wal-segsize=1 /data/db
        echo 'host all all all trust' >/data/db/pg_hba.conf
        exec postgres -D /data/db -h '*' -k /tmp -c shared_buffers=16MB
    volumes: [data:/data]
    x-copies: {count: 1, every: 10s, failover: 30s}

  web:
    <<: *app
    labels: {version: "${VERSION}"}
    command:
      - sh
      - -ec
      - |
        busybox mkdir -p /tmp/www/cgi-bin && cd /tmp/www
        busybox cat >cgi-bin/order <<'END'
        #!/bin/sh
        printf 'Content-Type: text/plain\r\n\r\n'
        exec psql -c "INSERT INTO orders VALUES ($$QUERY_STRING) ON CONFLICT DO NOTHING"
        END
        busybox chmod +x cgi-bin/order
        sleep 3
        exec busybox httpd -f -p 8080
    healthcheck: {test: "busybox nc 127.0.0.1 8080 </dev/null", interval: 10s, start_period: 1m, start_interval: 1s}
    pre_start:
      - command:
          - sh
          - -c
          - sleep 4; until psql -c 'CREATE TABLE IF NOT EXISTS orders (n bigint PRIMARY KEY)'; do sleep 1; done
    deploy: {replicas: 2}
    x-web: ["shop.test:8080,http"]

  worker:
    <<: *app
    command: [sh, -c, "while sleep 5; do psql -qAtc 'SELECT count(*) FROM orders'; done"]

  monitor:
    <<: *app
    command: [sleep, infinity]
    deploy: {mode: global}

jobs:
  dump:
    <<: *app
    command: [sh, -c, "busybox ls /data && sleep 6"]
    volumes: [data:/data:ro]
    triggers:
      schedule: [{cron: "*/10 * * * * *", concurrency: queue}]

volumes:
  data:
