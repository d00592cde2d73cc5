#!/bin/sh
# The master stays root. Its workers are www-data, and connect to the socket of php.sh.
set -e
case $1 in
add) wget -qO- "http://127.0.0.1/?add=$2" ;;
list) wget -qO- http://127.0.0.1/ ;;
serve)
  mkdir -p /var/lib/nginx
  cat >/etc/nginx.conf <<'END'
daemon off;
user www-data;
error_log /dev/stderr;
events {}
http {
  access_log /dev/stdout;
  server {
    location / {
      fastcgi_pass unix:/run/php/socket;
      fastcgi_param SCRIPT_FILENAME /index.php;
      fastcgi_param REQUEST_METHOD $request_method;
      fastcgi_param QUERY_STRING $query_string;
    }
  }
}
END
  exec nginx -c /etc/nginx.conf
  ;;
esac
