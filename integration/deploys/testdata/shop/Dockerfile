# Stands in for the README's application.
FROM meshswarm-example/postgres:1
COPY --chmod=755 manage.py /app/
WORKDIR /app
STOPSIGNAL SIGKILL
CMD ["busybox", "httpd", "-f", "-p", "8080"]
