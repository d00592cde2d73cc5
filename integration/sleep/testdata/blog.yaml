# Both servers are slow to listen, and have no health check. The database speaks first.
x-sleep: 2s

x-shell: &shell
  image: meshswarm-example/shell:1
  init: true
  deploy: {placement: {constraints: [node.hostname == node1]}}

services:
  db:
    <<: *shell
    command: [sh, -c, "sleep 0.5; exec nc -ll -p 5432 -e sh -c 'echo hello; read line'"]
    ports: ["15432:5432"]
  web:
    <<: *shell
    command:
      - sh
      - -c
      - mkdir -p /tmp/cgi-bin && cp /post /tmp/cgi-bin && exec httpd -f -p 8080 -h /tmp
    configs: [{source: post, mode: 0755}]
    depends_on: [db]
    volumes: ["posts:/data"]
    x-web: ["blog.test:8080,http,public", "private.test:8080,http,allow=192.0.2.1"]
    networks: [default, shared]

configs:
  post:
    content: |
      #!/bin/sh
      read -r text
      echo "$$text" >>/data/posts
      printf '\n%s %s' "$$(echo | nc db 5432)" "$$text"

networks:
  shared: {external: true}

volumes:
  posts:
