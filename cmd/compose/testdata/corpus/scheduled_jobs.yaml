services:
  db:
    image: postgres:17
    volumes: [data:/var/lib/postgresql/data]
jobs:
  dump:
    image: postgres:17
    command: sh -c "pg_dump -h db > /data/dump.sql"
    volumes: [data:/data]
    environment: [PGUSER=app]
    triggers:
      manual: false
      schedule:
        - "0 3 * * *"
        - cron: 30 12 * * mon-fri
          timezone: Europe/Berlin
          concurrency: queue
          missed_fires: skip
    x-timeout: 30m
  prune:
    image: docker:cli
    triggers: {manual: true}
    x-deploy:
      mode: global-job
      labels: [team=ops]
      placement: {constraints: [node.role==worker]}
      resources: {limits: {memory: 64M, cpus: 0.5}}
      restart_policy: {condition: on-failure, max_attempts: 2}
  debug:
    image: busybox
    profiles: [debug]
    triggers: {manual: true}
volumes:
  data:
