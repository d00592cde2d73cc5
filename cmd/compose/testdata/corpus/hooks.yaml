# env: LEVEL=debug
services:
  web:
    image: shop:2
    pre_start:
      - command: sh -c "./migrate > /dev/null"
        environment: [LEVEL, UNSET, DIRECTION=up]
      - image: busybox
        entrypoint: [chown]
        command: [-R, "1000", /data]
        user: root
        working_dir: /
        per_replica: false
    post_start:
      - command: ./warm-cache
        user: app
    pre_stop:
      - command: [./deregister]
        environment: {REASON: stop}
