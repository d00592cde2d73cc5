# A project as it was written for 0.6. The tests edit it as its owner would.
name: shop

x-placed: &placed
  placement: {constraints: [node.hostname == node2]}

x-server: &server
  - node
  - --eval
  - |
    process.on("SIGTERM", () => process.exit());
    require("http").createServer((request, response) => {
      const user = request.headers["x-auth-request-user"] ?? "nobody";
      response.end(request.url + " for " + user + ", you are " + request.socket.remoteAddress);
    }).listen(8080);

services:
  app:
    image: meshswarm-example/servers:1
    command: *server
    deploy: *placed
    x-web:
      - crm.test:8080,auth-url=http://login:4180/,auth-header=X-Auth-Request-User
      - crm.test/api:8080
      - crm.test/hooks:8080

  # It has a file of passwords, so that a login needs no identity provider.
  login:
    image: meshswarm-example/shell:1
    command:
      - /oauth2-proxy
      - --http-address=0.0.0.0:4180
      - --reverse-proxy
      - --upstream=static://202
      - --set-xauthrequest
      - --provider=github
      - --client-id=shop
      - --email-domain=*
      - --htpasswd-file=/htpasswd
    environment:
      OAUTH2_PROXY_CLIENT_SECRET: unused
      OAUTH2_PROXY_COOKIE_SECRET: 0123456789abcdef0123456789abcdef
    configs: [htpasswd]
    volumes: ["${OAUTH2_PROXY}:/oauth2-proxy:ro"]
    deploy: *placed
    x-web: crm.test/oauth2:4180

  mail:
    image: meshswarm-example/servers:1
    command: [sh, /postfix]
    configs: [{source: main.cf, target: /etc/postfix/main.cf}]
    ports: ["25:25"]
    deploy: *placed

  newsletter:
    image: meshswarm-example/servers:1
    command: [sh, /repeat.sh, smtp-source, -M, shop.example.org, -f, news@example.org, -t, ada@example.net, "mail:25"]
    configs: [repeat.sh]
    deploy: *placed

  # Its database is on the machine of node2.
  reports:
    image: meshswarm-example/postgres:1
    command: [sh, /repeat.sh, psql, --host=10.88.0.2, --username=postgres, --command=select pg_sleep(1)]
    configs: [repeat.sh]
    deploy: *placed

  prometheus:
    image: meshswarm-example/prometheus:1
    command: [--config.file=/prometheus.yaml, --storage.tsdb.path=/data]
    configs: [prometheus.yaml]
    deploy: *placed
    x-web: prometheus.internal:9090

  db:
    image: meshswarm-example/postgres:1
    command: [sh, /postgres.sh]
    user: postgres
    configs: [postgres.sh]
    ports: ["15432:5432"]
    deploy: *placed

  nginx:
    image: meshswarm-example/nginx:1
    ports: ["8081:80"]
    deploy: *placed

  node:
    image: meshswarm-example/servers:1
    command: *server
    ports: ["8082:8080"]
    deploy: *placed

configs:
  htpasswd: {file: ./htpasswd}
  main.cf: {file: ./main.cf}
  postgres.sh: {file: ./postgres.sh}
  prometheus.yaml: {file: ./prometheus.yaml}
  repeat.sh: {file: ./repeat.sh}
