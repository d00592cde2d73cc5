#!/bin/sh
# Changes its user with gosu.
set -e
sql() { mariadb -h "${HOST:-127.0.0.1}" --connect-timeout 5 -N -e "$1"; }
options="--datadir=/data --innodb-log-file-size=8M --innodb-buffer-pool-size=16M --skip-name-resolve"
case $1 in
add) sql "create database if not exists d; create table if not exists d.t (n int); insert into d.t values ($2)" ;;
list) sql "create database if not exists d; create table if not exists d.t (n int); select n from d.t order by n" ;;
stream) # adds rows to another table until a file exists, and prints those that the server has acknowledged
  sql "create table d.stream (n int primary key)"
  n=0
  until [ -e /tmp/enough ]; do
    n=$((n + 1))
    if sql "insert into d.stream values ($n)" 2>/dev/null; then echo $n; fi
    sleep 0.2
  done
  ;;
streamed) sql "select n from d.stream" ;;
serve)
  if [ "$(id -u)" = 0 ]; then
    mkdir -p /run/mysqld
    find /data /run/mysqld ! -user mysql -exec chown mysql: {} +
    exec gosu mysql "$0" "$@"
  fi
  [ -d /data/mysql ] || mariadb-install-db $options --skip-test-db
  exec mariadbd $options --skip-grant-tables --pid-file=/data/pid
  ;;
esac
