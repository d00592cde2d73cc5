#!/bin/sh
# The cases of TestSeveralOwners. Each begins as its kind of image does. BusyBox's shell prefers its own programs, so
# those of Debian have their paths.
# shellcheck disable=SC2016 # other shells expand these
set -e
await() { for _ in $(seq 500); do "$@" >/dev/null 2>&1 && return; sleep 0.3; done; echo "never: $*"; exit 1; }
show() { for file; do await test -s "$file"; cat "$file"; done; }
as() { user=$1; shift; su "$user" -c "$*"; }

# serve_ssh prepares sshd, with a key for the user $1.
serve_ssh() {
  mkdir -p /run/sshd /etc/ssh /data/.ssh
  ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
  ssh-keygen -q -t ed25519 -N '' -f /tmp/key
  cp /tmp/key.pub /data/.ssh/authorized_keys
  chown -R "$1" /data/.ssh /tmp/key
  printf '%s\n' 'Subsystem sftp internal-sftp' 'KexAlgorithms curve25519-sha256' >/etc/ssh/sshd_config
  printf '%s\n' 'StrictHostKeyChecking no' 'IdentityFile /tmp/key' 'LogLevel error' >/data/.ssh/config
  chown "$1" /data/.ssh/config
}

case $1 in
nextcloud) # its job also checks who owns the installation
  echo '* * * * * echo $(id -u) $(stat -c %u /var/www/html) >/tmp/job' >/var/spool/cron/crontabs/www-data
  busybox crond -f &
  show /tmp/job
  ;;
linuxserver)
  chown "$PUID:$PUID" /data
  echo '* * * * * id -u >/tmp/job' >/var/spool/cron/crontabs/root
  mkdir -p /run/service/cron /run/service/app
  printf '#!/bin/sh\nexec busybox crond -f\n' >/run/service/cron/run
  printf '#!/bin/sh\nsu git -c "stat -c %%u /data >/tmp/app; exec sleep 600"\n' >/run/service/app/run
  chmod +x /run/service/*/run
  s6-svscan /run/service &
  show /tmp/job /tmp/app
  ;;
supervisord)
  echo '@reboot www-data echo job of $(id -un) >/var/www/html/index.html' >/etc/cron.d/job
  cat >/etc/nginx.conf <<END
daemon off; user www-data; pid /run/nginx.pid; events {}
http { access_log off; server { root /var/www/html; } }
END
  cat >/etc/supervisord.conf <<END
[supervisord]
nodaemon=true
[program:cron]
command=/usr/sbin/cron -f
[program:nginx]
command=/usr/sbin/nginx -e stderr -c /etc/nginx.conf
END
  mkdir -p /var/lib/nginx
  supervisord -c /etc/supervisord.conf >&2 &
  await test -s /var/www/html/index.html
  await wget -O- http://127.0.0.1/
  wget -qO- http://127.0.0.1/
  ;;
gitea)
  chown git:git /data
  serve_ssh git
  mkdir -p /run/service/sshd
  printf '#!/bin/sh\nexec /usr/sbin/sshd -De 2>/tmp/sshd.log\n' >/run/service/sshd/run
  chmod +x /run/service/sshd/run
  s6-svscan /run/service &
  await as git ssh 127.0.0.1 true
  mkdir -p /usr/share/git-core/templates
  as git 'cd && git init -qb main --bare r.git && git init -qb main work && cd work && echo pushed >file && git add file &&
    git -c user.name=a -c user.email=a@example.com commit -qm first && git push -q 127.0.0.1:r.git main &&
    git clone -q 127.0.0.1:r.git ../copy && git -C ../copy worktree add -q ../tree && cd ../tree &&
    git update-index -q --refresh && git diff-index --quiet HEAD && cat file' 2>&1
  ;;
sftp) # only root may own the directory to which a user is confined
  serve_ssh git
  mkdir -p /data/upload
  chown git /data/upload
  printf '%s\n' 'ChrootDirectory %h' 'ForceCommand internal-sftp' >>/etc/ssh/sshd_config
  /usr/sbin/sshd
  echo uploaded >/tmp/file
  await as git 'echo put /tmp/file upload | sftp -b - 127.0.0.1'
  cat /data/upload/file
  ;;
crash) # sshd is the first process, and each login gives up root
  serve_ssh git
  { await as git ssh 127.0.0.1 true && as git ssh 127.0.0.1 stat -c files-of-%u /run/sshd; } &
  exec /usr/sbin/sshd -D
  ;;
sudo) sudo -n id -u 2>&1 && sudo -n -u www-data id -u 2>&1 ;;
sudo-sftp) sudo -n /app sftp ;;
logrotate)
  echo rotated >/var/www/html/log
  printf '/var/www/html/log {\n rotate 1\n create 0640 www-data www-data\n}\n' >/etc/logrotate.conf
  /usr/sbin/logrotate -f -s /run/status /etc/logrotate.conf 2>&1
  cat /var/www/html/log.1 /var/www/html/log
  ;;
setfacl)
  /bin/setfacl -R -m u:www-data:rwX -m u:git:rwX /data
  /bin/setfacl -dR -m u:www-data:rwX /data
  as www-data touch /data/cache
  /bin/setfacl --set u::rw,g::r,o::- /data/cache
  stat -c %a /data/cache
  ;;
start-stop-daemon)
  for user in git www-data; do
    /sbin/start-stop-daemon --start -b -m -p /run/$user.pid --chuid $user --startas /bin/sleep -- 600
    await /sbin/start-stop-daemon --status --user $user --name sleep
  done
  /sbin/start-stop-daemon --stop --user www-data --name sleep --retry 120 && echo stopped
  /sbin/start-stop-daemon --status -p /run/git.pid && echo runs
  ;;
postgres) # nothing in the image says who needs the files, and the server asks the kernel who its clients are
  mkdir /run/db
  chown postgres /run/db
  as postgres initdb -D /run/db --auth peer --no-locale --no-sync >&2
  as postgres postgres -D /run/db -c unix_socket_directories=/tmp &
  await as postgres psql -h /tmp -c "''"
  as postgres "psql -h /tmp -Atc 'select user'"
  psql -h /tmp -U postgres -c '' 2>&1 | grep -o 'Peer authentication failed'
  ;;
at) # the owner of a job's file says whose job it is
  mkdir -p /var/spool/cron/atjobs /var/spool/cron/atspool
  touch /etc/at.deny /var/spool/cron/atjobs/.SEQ
  chown -R daemon:daemon /var/spool/cron/at*
  chmod 1777 /var/spool/cron/at*
  chmod 666 /var/spool/cron/atjobs/.SEQ
  as git 'echo "id -un >/tmp/job" | at -M now' 2>/dev/null
  atd -f &
  show /tmp/job
  wait
  ;;
esac
