#!/bin/sh
# The master stays root. It gives the socket to www-data, and starts the workers as that user.
set -e
chown www-data: /data
cat >/etc/php-fpm.conf <<END
error_log = /proc/self/fd/2
[www]
user = www-data
group = www-data
listen = /run/php/socket
listen.owner = www-data
listen.group = www-data
listen.mode = 0660
pm = static
pm.max_children = 2
END
cat >/index.php <<'END'
<?php
file_put_contents("/data/t", isset($_GET["add"]) ? $_GET["add"] . "\n" : "", FILE_APPEND);
readfile("/data/t");
END
exec /usr/sbin/php-fpm* --nodaemonize --fpm-config /etc/php-fpm.conf
