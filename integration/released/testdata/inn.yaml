# A stack for released data: what a project stores since 0.7.
x-small: &small
  image: shared.meshswarm.alt/released/small.alt:1 # no registry is asked for this name
  command: [wait]
  stop_signal: KILL
  deploy: &deploy {update_config: {monitor: 100ms}, restart_policy: {delay: 1s}}
services:
  front:
    <<: *small
    command: [serve]
    extra_hosts: ["host.docker.internal:host-gateway"]
    secrets: [pin]
    x-web:
      - inn.internal:8080,http,allow=192.0.2.0/24
      - inn.internal/api:8080,http
      - inn.internal/hooks:8080,http,public
      - office.internal:8080,http,allow=10.0.0.0/8
      - staff.internal:8080,http,allow=10.232.0.0/13
    volumes: ["/var/cache/front"]
  lobby:
    <<: *small
    command: [serve]
    x-web: lobby.internal:8080,http
  desk:
    <<: *small
    secrets:
      - {source: tls, target: /tls/desk.crt}
      - {source: tls, target: /tls/desk.key, mode: 0400}
    volumes: ["guests:/guests", "/notes", "memory:/memory"]
    x-copies: {count: 0, outside-every: 5s}
  spool:
    <<: *small
    deploy: {<<: *deploy, mode: global}
    secrets: [{source: public, target: /mail.pem}]
    volumes: ["spool:/spool"]
  # It has no restart policy, and counts as a server because it listens.
  clock:
    image: shared.meshswarm.alt/released/small.alt:1
    command: [listen]
    stop_signal: KILL
secrets:
  pin: {file: pin}
  tls: {x-certificate: desk.internal}
  public: {x-certificate: mail.example.org}
volumes:
  guests:
  spool:
  memory: {driver_opts: {type: tmpfs, device: tmpfs, o: size=64k}}
