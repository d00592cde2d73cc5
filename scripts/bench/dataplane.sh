#!/usr/bin/env bash
# "make bench" runs this: it installs the programs with which the data plane is compared, builds the benchmark and runs
# it with the given flags (-short, -list, -only RE, -before PATH; -h shows all). The results name programs that were
# not available.
set -euo pipefail
cd "$(dirname "$0")/../.."

say() { echo "bench: $*" >&2; }

if [ "$(id -u)" != 0 ]; then say "it creates network namespaces, which needs root: sudo make bench"; exit 1; fi
scripts/setup.sh

# Programs from Debian's packages.
scripts/tools.sh pasta:passt slirp4netns:slirp4netns rootlesskit:rootlesskit newuidmap:uidmap iptables:iptables \
  ip:iproute2 ethtool:ethtool || say "not all could be installed"

# Programs from Go modules, with the versions in the benchmark's go.mod. Those that need another version of gVisor than
# ours use their own go.mod.
export CGO_ENABLED=0
programs=$PWD/bin/peers
mkdir -p "$programs"
tap=github.com/containers/gvisor-tap-vsock tapversion=v0.9.1
if [ "$(cat "$programs/tapversion" 2>/dev/null)" != $tapversion ]; then
  say "building gvisor-tap-vsock"
  if GOBIN=$programs go install -trimpath $tap/cmd/gvproxy@$tapversion && GOBIN=$programs go install -trimpath $tap/cmd/vm@$tapversion; then
    mv "$programs/vm" "$programs/gvforwarder"
    echo $tapversion >"$programs/tapversion"
  else
    say "no gvisor-tap-vsock"
  fi
fi
cd integration/bench
go build -trimpath -o "$programs/wireguard-go" golang.zx2c4.com/wireguard || say "no wireguard-go"
go build -trimpath -o "$programs/coredns" ./coredns || say "no CoreDNS"
go vet ./...
go test ./...
go build -trimpath -o ../../bin/bench .
cd ../..
exec bin/bench "$@"
