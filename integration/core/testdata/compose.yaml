services:
  web:
    image: meshswarm-example/web:1
    ports: ["18080:8080"]
    x-web: shop.test:8080
    environment: {VERSION: "${SHOP_VERSION}"}
    healthcheck: {interval: 5s}
    deploy: {replicas: 3}
  redis:
    image: meshswarm-example/counter:1
    volumes: ["visits:/data"]
    healthcheck: {interval: 5s}
  client:
    image: meshswarm-example/probe:1
    environment: {TIMEOUT: 30s}
    secrets: [password]
secrets:
  password: {environment: SHOP_PASSWORD}
volumes:
  visits:
