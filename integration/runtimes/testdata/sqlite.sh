#!/bin/sh
# Changes its user with runuser. Two services run this with one volume.
set -e
if [ "$(id -u)" = 0 ]; then
  case $1 in serve | create) chown worker: /data ;; esac
  exec /sbin/runuser -u worker -- "$0" "$@"
fi
sql() { sqlite3 -bail -cmd '.timeout 120000' /data/db "$@"; }
case $1 in
add) sql "insert into t values ($2)" ;;
list) sql "select n from t order by n" ;;
write) # write NAME OTHER: 300 transactions, of which the second waits until the other writer has the file open, too
  {
    echo "insert into writes values ('$2', 1);"
    echo ".system $0 meet $2 $3"
    for n in $(seq 2 300); do echo "insert into writes values ('$2', $n);"; done
  } | sql
  ;;
meet) touch "/data/$2" && until [ -e "/data/$3" ]; do sleep 0.01; done ;;
create) sql "pragma journal_mode = $2; create table writes (writer, n, primary key (writer, n))" ;;
check) sql "pragma journal_mode; select count(*) from writes; pragma integrity_check" ;;
serve)
  until sql "pragma journal_mode = wal; create table if not exists t (n);
    create table if not exists writes (writer, n, primary key (writer, n))"; do
    sleep 1 # the change of the mode does not wait for the other service
  done
  exec sleep 100000
  ;;
esac
