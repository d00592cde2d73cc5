#!/bin/sh
# Changes its user with setpriv.
set -e
case $1 in
add) redis-cli -e rpush t "$2" ;;
list) redis-cli -e lrange t 0 -1 ;;
serve)
  if [ "$(id -u)" = 0 ]; then
    find /data ! -user redis -exec chown redis {} +
    exec /usr/bin/setpriv --reuid redis --regid redis --clear-groups "$0" "$@"
  fi
  umask 077
  exec redis-server --dir /data --appendonly yes --appendfsync always --pidfile /data/pid
  ;;
esac
