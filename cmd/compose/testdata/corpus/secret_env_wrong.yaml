# docker: docker never reads an x-env
services:
  db:
    image: a
    secrets:
      - {source: theirs, x-env: true}
secrets:
  theirs: {external: true}
