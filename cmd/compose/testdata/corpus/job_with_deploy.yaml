jobs:
  dump:
    image: a
    triggers: {manual: true}
    deploy: {placement: {constraints: [node.role==worker]}}
