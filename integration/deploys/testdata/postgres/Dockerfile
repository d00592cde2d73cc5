# Stands in for postgres:17: it creates its database at the first start, and only then listens.
FROM meshswarm-example/postgres:1
RUN busybox mkdir -p /var/lib/postgresql/data && busybox chown postgres /var/lib/postgresql/data
COPY start /start
USER postgres
STOPSIGNAL SIGINT
CMD ["sh", "-e", "/start"]
