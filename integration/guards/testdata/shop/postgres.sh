#!/bin/sh
# Runs a new database that admits every client.
set -e
initdb -D /data/db --auth trust --no-locale --no-sync
echo 'host all all all trust' >>/data/db/pg_hba.conf
exec postgres -D /data/db -c listen_addresses='*' -c unix_socket_directories= -c dynamic_shared_memory_type=mmap
