# TestNoValueLeaves replaces each "hush" with a secret of its own. See keys_test.go for the keys that have none.
version: hush
x-anything: hush

services:
  # Most keys. The task cannot start, and its error quotes some of them.
  all:
    image: &image meshswarm-example/tools:1
    entrypoint: [/hush]
    command: [hush]
    environment: {PASSWORD: hush, FROM_DOT_ENV: "${DOT_ENV}"}
    env_file: [{path: values.env}]
    label_file: [values.env]
    labels: {hush: hush}
    annotations: {note: hush}
    hostname: hush
    domainname: hush
    user: "1:1"
    working_dir: /hush
    dns_opt: [hush]
    dns_search: [hush.test]
    extra_hosts: ["hush.test:192.0.2.1"]
    external_links: [hush]
    cgroup_parent: hush
    devices: [{source: /dev/hush/../null, target: /dev/hush, permissions: rw}]
    healthcheck: {test: [CMD, hush]}
    networks: {app: {interface_name: hush}}
    ports: [{target: 80, published: "18762", host_ip: 0.0.0.0, app_protocol: hush}]
    secrets: [{source: key, x-env: hush}, from_file]
    configs: [settings]
    volumes:
      - {type: volume, source: data, target: /data, volume: {labels: {of_mount: hush}}}
    x-anything: hush
    x-web:
      - host: all.test
        port: 80
        http: true
        headers: {X-Note: hush}
        request_headers: {Authorization: hush}
        auth_url: http://all:80/hush?key=hush
        auth_headers: [X-hush]
    deploy:
      labels: {note: hush, meshswarm.owner: "1:1"}
      restart_policy: &once {condition: on-failure, delay: 1h}

  # The scheduler quotes the constraint. Keys that depend on the engine are here, because this fits no node.
  nowhere:
    image: *image
    user: hush
    group_add: [hush]
    secrets: [from_plugin]
    sysctls: {kernel.domainname: hush}
    security_opt: ["label=type:hush"]
    logging: {driver: json-file, options: {tag: hush}}
    volumes:
      - {type: volume, source: options, target: /data, volume: {subpath: hush}}
      - {type: bind, source: /tmp/hush, target: /files, x-mount: node}
      - shared:/shared
    deploy:
      resources: {reservations: {generic_resources: [{discrete_resource_spec: {kind: hush, value: 1}}]}}
      placement:
        constraints: [node.labels.zone==hush]
        preferences: [{spread: node.labels.hush}]

  # The engine quotes the program.
  missing:
    image: *image
    entrypoint: [/hush]
    deploy: {restart_policy: *once}

  # Health checks and hooks print their secrets.
  sick:
    <<: &sleeps {image: *image, init: true, command: [busybox, sleep, "999"], deploy: {restart_policy: *once}}
    healthcheck: {test: "echo hush; exit 4", interval: 200ms, retries: 1}
    deploy: {restart_policy: *once, labels: {meshswarm-stack.habits: names}} # without the slow start
  slow:
    <<: *sleeps
    healthcheck: {test: "echo hush; exit 5", interval: 200ms, retries: 1}
  migrates:
    <<: *sleeps
    profiles: [first] # its failure ends a deploy
    pre_start:
      - {entrypoint: [/hush], command: [hush], environment: {PASSWORD: hush}, working_dir: /hush}
      - {command: [hush], user: hush}
  starts:
    <<: *sleeps
    post_start:
      - {command: [sh, -c, "echo hush $$PASSWORD; exit 6"], environment: {PASSWORD: hush}}
      - {command: [hush], user: hush, working_dir: /hush}
  stops:
    <<: *sleeps
    pre_stop:
      - {command: [sh, -c, "echo hush $$PASSWORD; exit 7"], environment: {PASSWORD: hush}}
      - {command: [hush], user: hush, working_dir: /hush}
  dumps:
    <<: *sleeps
    volumes: [dumps:/data]
    x-copies: {count: 1, every: 5s, before: "sh -c 'echo hush >&2; exit 8'", keepers: node.labels.zone!=hush}

jobs:
  report:
    image: *image
    entrypoint: [/hush]
    triggers: {manual: true}
    x-deploy: {labels: {note: hush}}

networks:
  app:
    labels: {note: hush}
    driver_opts: {note: hush}
    ipam: {options: {note: hush}}

volumes:
  data: {labels: {note: hush}}
  dumps: {}
  shared:
    driver: none.test
    x-cluster-spec:
      access_mode: {scope: single, sharing: all, mount_volume: {fs_type: hush, mount_flags: [hush]}}
      accessibility_requirements: {requisite: [{segments: {zone: hush}}]}
  options: {driver_opts: {type: cifs, device: //192.0.2.1/hush, o: password=hush}}

secrets:
  key: {environment: DOT_ENV, labels: {note: hush}}
  from_plugin: {driver: none.test, driver_opts: {token: hush}}
  from_file: {file: values.env}

configs:
  settings: {content: hush, labels: {note: hush}}
