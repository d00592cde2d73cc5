# The stack of TestApplications. Each application answers `/app add N` and `/app list`.
x-app: &app
  environment: {ROUND: "${ROUND}"}
  stop_grace_period: 2m
  deploy: &deploy
    restart_policy: {delay: 1s}
    update_config: {order: stop-first, monitor: 1ms}

# The new server starts while the old one has the files. Its health check makes both run for some seconds. If the old
# one takes more than 30 s to end, the new one gives up, and is replaced.
x-mariadb: &mariadb
  <<: *app
  image: meshswarm-test/runtimes-mariadb:1
  healthcheck: {test: [CMD, "true"], interval: 3s, timeout: 2m}
  deploy:
    <<: *deploy
    update_config: {order: start-first, monitor: 1ms, failure_action: continue}

services:
  postgres-volume: {<<: *app, image: "meshswarm-test/runtimes-postgres:1", volumes: ["postgres:/data"]}
  postgres-bind: {<<: *app, image: "meshswarm-test/runtimes-postgres:1", volumes: ["./postgres-bind:/data"]}
  mariadb-volume: {<<: *mariadb, volumes: ["mariadb:/data"]}
  mariadb-bind: {<<: *mariadb, volumes: ["./mariadb-bind:/data"]}
  redis-volume: {<<: *app, image: "meshswarm-test/runtimes-redis:1", volumes: ["redis:/data"]}
  redis-bind: {<<: *app, image: "meshswarm-test/runtimes-redis:1", volumes: ["./redis-bind:/data"]}
  php: {<<: *app, image: "meshswarm-test/runtimes-php:1", volumes: ["socket:/run/php", "php:/data"]}
  nginx: {<<: *app, image: "meshswarm-test/runtimes-nginx:1", volumes: ["socket:/run/php"]}
  puid-volume: &puid
    <<: *app
    image: meshswarm-test/runtimes-puid:1
    environment: {ROUND: "${ROUND}", PUID: 1234, PGID: 2345}
    volumes: ["puid:/config"]
  puid-bind: {<<: *puid, volumes: ["./puid-bind:/config"]}
  sqlite-a: {<<: *app, image: "meshswarm-test/runtimes-sqlite:1", volumes: ["sqlite:/data"]}
  sqlite-b: {<<: *app, image: "meshswarm-test/runtimes-sqlite:1", volumes: ["sqlite:/data"]}
  # No update changes this one.
  client: {image: "meshswarm-test/runtimes-mariadb:1", entrypoint: [sleep, "100000"], stop_grace_period: 0s}

volumes: {postgres: {}, mariadb: {}, redis: {}, socket: {}, php: {}, puid: {}, sqlite: {}}
