# A web page whose image is built on the node, with or without Docker:
#
#   meshswarm deploy --compose-file examples/build/compose.yaml hello
#   curl http://localhost:8080
services:
  web:
    build:
      context: .
      args:
        BASE: ${BASE:-busybox:1.37}
        GREETING: ${GREETING:-Hello}
    ports: ["${PORT:-8080}:8080"]
    init: true
    deploy:
      replicas: 2
