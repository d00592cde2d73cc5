# env: TOKEN=sesame
# The swarm gets no secret that only builds use, and one that cannot be read matters only for a build.
services:
  web:
    image: web
    secrets: [both]
    build:
      context: .
      secrets: [both, {source: token, target: npm}]
      additional_contexts: {assets: ./sub, base: "docker-image://alpine:3", api: "service:api"}
      ulimits: {nofile: {soft: 100, hard: 200}}
      provenance: false
  api:
    image: api
    build:
      context: .
      secrets: [unset, theirs, unknown, {source: token, uid: "1"}]
      no_cache_filter: [deps]
      sbom: true
secrets:
  both: {environment: TOKEN}
  token: {environment: TOKEN}
  unset: {environment: NOT_SET}
  theirs: {external: true}
