# docker: docker ignores x-env, and its tasks lack the variables
services:
  db:
    image: a
    secrets:
      - {source: password, x-env: POSTGRES_PASSWORD}
      - {source: theirs, target: /etc/key, x-env: KEY}
secrets:
  password: {file: sub/password.txt}
  theirs: {external: true}
