services:
  web:
    image: shop:2
    depends_on: [dump]
    pre_start:
      - command: ./migrate
        per_replica: true
        volumes: [/tmp:/tmp]
    post_start:
      - command: ./warm-cache
        privileged: true
jobs:
  dump:
    image: busybox
    networks: [nowhere]
    triggers: {manual: true}
