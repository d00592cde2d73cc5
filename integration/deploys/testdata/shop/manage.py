#!/bin/sh
export PGPASSWORD="$POSTGRES_PASSWORD"
case $1 in
migrate) sql='CREATE TABLE sessions (id int)' ;;
clearsessions) sql='DELETE FROM sessions' ;;
*) sql=$2 ;;
esac
exec psql -h db -U postgres -Atc "$sql"
