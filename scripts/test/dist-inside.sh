#!/bin/bash
# Runs in the clean system of scripts/test/dist.sh, as root. An ordinary account uses each package, then install.sh.
# The arguments are the integration tests to run with the package.
set -euo pipefail

user() {
  setpriv --reuid user --regid user --clear-groups env HOME=/home/user PATH=/home/user/.local/bin:/usr/bin "$@"
}
says() { # PATTERN COMMAND…: the command prints it, and succeeds; with ! before the command, fails
  local pattern=$1 want=0 got=0 out
  shift
  [ "$1" != '!' ] || { want=1 && shift; }
  out=$("$@" 2>&1) || got=1
  [[ $got = "$want" && $out =~ $pattern ]] || { printf 'FAIL %s: want /%s/, got:\n%s\n' "$*" "$pattern" "$out" && return 1; }
  echo "ok   $pattern"
}
soon() {
  for _ in $(seq 300); do says "$@" >/dev/null && return || sleep 0.2; done
  says "$@"
}
traces() { find /etc /home /run /tmp /usr /var -not -path '/var/lib/dpkg/*' -not -path '/var/log/*' -not -name 'crond.*' \
  \( -not -type d -o -name '*meshswarm*' \) | sort; }
no_trace() {
  diff <(echo "$before") <(traces)
  soon '^$' sh -c 'busybox ps -o user,stat,args | grep "^user  *[^Z ]" || true'
}
serve() { # NODES…: a service with a volume answers at their published ports
  user meshswarm image import /srv/box.tar box
  user meshswarm service create --quiet --name web --mode global --publish 8080:80 --update-monitor 1ms \
    --stop-grace-period 0s --mount source=pages,target=/www box \
    /bin/busybox sh -c 'echo hello >>/www/index.html; exec /bin/busybox httpd -f -h /www'
  for i; do soon hello busybox wget -qO- "http://127.0.0.$i:8080/"; done
}
integration() { # AREA/TEST…: each of them passes; one that is skipped or does not exist is a failure
  local node=/home/user/images name
  # The engine of a node without a swarm has the images, as in scripts/test/rootless.sh.
  says 'built-in engine' user meshswarm up --detach --no-swarm --data-dir $node --socket $node/socket
  user meshswarm -H $node/socket image load --input /srv/images.tar
  for name; do
    user setpriv --no-new-privs env PATH=/usr/bin:/srv/tests \
      MESHSWARM_TEST_STRICT=1 MESHSWARM_TEST_BINARY=/usr/bin/meshswarm \
      MESHSWARM_TEST_ENGINE=unix://$node/engine/engine.sock MESHSWARM_TEST_NEXT="$(echo /srv/next/meshswarm-*)" \
      MESHSWARM_TEST_ROOT=/srv "${name%/*}.test" -test.short -test.v -test.timeout 15m -test.run "^${name#*/}\$" |
      tee /srv/tests/log
    says "^--- PASS: ${name#*/} " grep -e "^--- .*: ${name#*/} " /srv/tests/log
  done
  says removed user meshswarm uninstall --force --volumes --data-dir $node
}

busybox ip link set lo up
useradd --create-home user
tar -chf /srv/box.tar -C / bin/busybox
echo '0 5 * * * true # mine' | user crontab -
mkdir -p /etc/rpm && echo '%_dbpath /srv/rpmdb' >/etc/rpm/macros # Debian gives each account a database of its own
before=$(traces)

echo "the package"
dpkg --install /srv/dist/*.deb
test -s /usr/share/man/man1/meshswarm-up.1.gz
cmp /srv/dist/NOTICES.txt /usr/share/doc/meshswarm/NOTICES.txt
integration "$@"
data='/home/user/100% of it'
says 'no node has run' ! user meshswarm boot on
says 'built-in engine' user meshswarm up --detach --listen-addr 127.0.0.1 --publish-addr 127.0.0.1
says joined user meshswarm up --detach --listen-addr 127.0.0.2 --publish-addr 127.0.0.2 --hostname second \
  --data-dir "$data" --socket "$data/socket" --join 127.0.0.1 --token "$(user meshswarm join-token -q worker)"
serve 1 2
says 'sudo apt install.*No node was changed' ! user meshswarm upgrade --to /srv/next
says 'on: .*cron' user meshswarm boot on --data-dir "$data"
says "up --data-dir '$data' --detach. brings it back" user meshswarm -H "$data/socket" down
cron # as at boot
soon 'hello.hello' busybox wget -qO- http://127.0.0.2:8080/
soon 'node is down.*node is ready' user meshswarm node logs second
says 'only manager.*promote another' ! user meshswarm uninstall --force
says 'not the data directory' ! user meshswarm uninstall --force --data-dir /home/user
says 'This removes' user meshswarm uninstall --volumes --data-dir "$data" <<<no
says 'rm --force [a-z0-9]{25}.*volumes stay:.*pages.*binary stays for the node' user meshswarm uninstall --data-dir "$data" <<<yes
says hello grep -r hello "$data/engine/volumes"
says '^0 5 \* \* \* true # mine$' user crontab -l
says removed user meshswarm uninstall --force --volumes --data-dir "$data"
user meshswarm node rm --force second
says 'removed.*apt remove' user meshswarm uninstall --force --volumes
dpkg --purge meshswarm
no_trace

echo "the package for rpm"
rpm --install /srv/dist/*.rpm
rpm --verify meshswarm
cmp /srv/dist/NOTICES.txt /usr/share/doc/meshswarm/NOTICES.txt
test -s /usr/share/man/man1/meshswarm-up.1.gz
says created user meshswarm up --detach --listen-addr 127.0.0.1 --data-dir "$data"
serve 1
says 'sudo dnf install' ! user meshswarm upgrade --to /srv/next
says "boot on --data-dir '$data'" ! user meshswarm boot on
says "uninstall --data-dir '$data'" ! user meshswarm uninstall --force
says 'removed.*dnf remove' user meshswarm uninstall --force --volumes --data-dir "$data"
rpm --erase meshswarm
no_trace

echo "install.sh"
cp -r /srv/dist /srv/bad
for program in /srv/bad/meshswarm-linux-*; do echo >>"$program"; done
says 'wrong checksum' ! user sh /srv/bad/install.sh
(cd /srv/bad && sha256sum meshswarm-linux-* >SHA256SUMS)
says 'not signed' ! user sh /srv/bad/install.sh --key /srv/key.pub
says 'cannot write' ! user sh /srv/dist/install.sh --prefix /usr/local
no_trace
says 'signature are right' user sh /srv/dist/install.sh --key /srv/key.pub
says created user meshswarm up --detach --listen-addr 127.0.0.1
serve 1
says Leader user env XDG_RUNTIME_DIR=/run/user/1000 meshswarm node ls # a login, after a start by cron
busybox httpd -p 127.0.0.1:8000 -h /srv
ln -s /bin/busybox /srv/wget
says 'until you run: meshswarm upgrade' user env PATH=/usr/bin:/srv sh -s http://127.0.0.1:8000/dist/ </srv/dist/install.sh
setcap cap_net_bind_service=ep /home/user/.local/bin/meshswarm
says 'sudo setcap cap_net_bind_service=ep' ! user meshswarm upgrade --to /srv/next
setcap -r /home/user/.local/bin/meshswarm
says 'has no node' ! user meshswarm upgrade --to /srv/dist/meshswarm-darwin-arm64
says 'runs 99.0.0' user meshswarm upgrade --to /srv/next
says '^hello$' busybox wget -qO- http://127.0.0.1:8080/ # the task has not started again
image=$(user meshswarm image load -i /srv/dist/meshswarm-image.tar)
user meshswarm service create --quiet --name job --mode replicated-job "${image##* }" version
says 'meshswarm [0-9]' user meshswarm logs job
second=(--data-dir "$data" --socket "$data/socket" --listen-addr 127.0.0.2 --publish-addr 127.0.0.2)
says joined user meshswarm up --detach "${second[@]}" --join 127.0.0.1 --token "$(user meshswarm join-token -q manager)"
soon Reachable user meshswarm node ls
soon 'node +manager [a-z0-9]+ at 127.0.0.2' user sh -c 'meshswarm doctor --data-dir "$0" || true' "$data"
user meshswarm node demote "$(user meshswarm node inspect --format '{{.ID}}' self)"
says 'binary stays for the node that runs' user meshswarm uninstall --force --volumes
says "\`meshswarm -H 'unix://$data/socket' leave --force" ! user meshswarm uninstall --force --data-dir "$data"
user meshswarm -H "$data/socket" leave --force
says 'bin/meshswarm is removed' user meshswarm uninstall --force --volumes --data-dir "$data"
no_trace
