#!/bin/sh
# Like Docker Hub's nginx: a welcome page on port 80, and the access log on standard output.
set -e
root=/usr/share/nginx/html
busybox mkdir -p $root
[ -e $root/index.html ] || echo '<title>Welcome to nginx!</title>' >$root/index.html
cat >/etc/nginx/nginx.conf <<'END'
user www-data;
pid /run/nginx.pid;
error_log /dev/stderr;
events {}
http {
  access_log /dev/stdout;
  server { listen 80; root /usr/share/nginx/html; }
}
END
exec /usr/sbin/nginx -g 'daemon off;'
