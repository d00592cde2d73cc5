#!/bin/sh
# Changes its user with gosu. PostgreSQL refuses to run as root, and checks who owns its directory.
set -e
sql() { psql -h 127.0.0.1 -U postgres -v ON_ERROR_STOP=1 -qAt -c "create table if not exists t (n int)" -c "$1"; }
case $1 in
add) sql "insert into t values ($2)" ;;
list) sql "select n from t order by n" 2>/dev/null ;;
serve)
  if [ "$(id -u)" = 0 ]; then
    mkdir -p /run/postgresql
    chmod 700 /data
    find /data /run/postgresql ! -user postgres -exec chown postgres {} +
    exec gosu postgres "$0" "$@"
  fi
  [ -s /data/PG_VERSION ] || initdb -D /data --auth trust --no-locale --no-sync
  exec postgres -D /data -c unix_socket_directories=/run/postgresql -c shared_buffers=8MB
  ;;
esac
