#!/bin/sh
# Makes its user from PUID and PGID, and changes to it with su, which asks PAM. /config is root's in the image.
set -e
if [ "$(id -u)" = 0 ]; then
  if [ "$1" = serve ]; then
    echo "abc:x:$PGID:" >>/etc/group
    echo "abc:*:$PUID:$PGID::/config:/bin/sh" >>/etc/passwd
    chown -R abc:abc /config
    chmod 700 /config
    # su would give the program only two seconds after a signal.
    trap 'kill "$(cat /config/pid)"' TERM
    /bin/su abc -c "$0 $*" &
    while [ -d "/proc/$!" ]; do sleep 0.5; done
    exit
  fi
  exec /bin/su abc -c "$0 $*"
fi
is="$(id -u):$(id -g) $(id -G) $(stat -c %u:%g /config)"
[ "$is" = "$PUID:$PGID $PGID $PUID:$PGID" ] || { echo "the user, its groups, and the owner of /config: $is"; exit 1; }
case $1 in
add) echo "$2" >>/config/t ;;
list) [ -e /tmp/serving ] && cat /config/t ;;
serve)
  trap 'rm /config/pid; exit' TERM
  echo $$ >/config/pid
  touch /config/t /tmp/serving
  while :; do sleep 0.5; done
  ;;
esac
