package systemd

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// limitSSH gives a server the rules of `ufw limit ssh` from each boot on. They apply only to the address 192.0.2.250,
// so that the lab's own logins do not count. At a shutdown, sshd stays for 15 s, and the counters go to /var/refused.
const limitSSH = `
cat >/etc/limit-ssh <<'END'
new='-A INPUT -s 192.0.2.250 -p tcp --dport 22 -m conntrack --ctstate NEW -m recent'
iptables-nft $new --set
iptables-nft $new --update --seconds 30 --hitcount 6 -j REJECT
END
cat >/etc/systemd/system/limit-ssh.service <<'END'
[Unit]
Before=ssh.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -e /etc/limit-ssh
ExecStop=sh -c 'iptables-nft -vS INPUT >>/var/refused'
[Install]
WantedBy=ssh.service
END
cat >/etc/systemd/system/slow-stop.service <<'END'
[Unit]
After=ssh.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStop=sleep 15
[Install]
WantedBy=ssh.service
END
systemctl enable --now limit-ssh slow-stop
`

// inhibitRoot blocks shutdowns with the unit "updating". Root's systemctl obeys, as it does from systemd 257 on.
const inhibitRoot = `
cp /usr/bin/systemctl /var/systemctl
cat >/var/obedient <<'END'
#!/bin/sh
/var/systemctl is-active --quiet updating && set -- --check-inhibitors=yes "$@"
exec /var/systemctl "$@"
END
chmod 755 /var/systemctl /var/obedient
mount --bind /var/obedient /usr/bin/systemctl
systemd-run --quiet --unit updating systemd-inhibit --what=shutdown sleep infinity
`

// TestRebootWithLimitedSSH reboots a worker that an update blocks at first. It then reboots the same machine as a
// manager, which the command reaches over ssh, too, and without which no manager answers.
func TestRebootWithLimitedSSH(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Program(t, "iptables-nft", "iptables")
	s := newSwarm(t)
	s.run("meshswarm node add --sudo " + s.server.URL())
	s.server.Root(s, limitSSH+inhibitRoot)
	out, err := lab.Command("ip", nil, "-n", s.laptop.Netns, "addr", "add", "192.0.2.250/24", "dev", "switch")
	if err != nil {
		t.Fatalf("add the limited address: %v: %s", err, out)
	}
	s.run(`mkdir limited; printf '#!/bin/sh\nexec /usr/bin/ssh -b 192.0.2.250 "$@"\n' >limited/ssh
		chmod +x limited/ssh`)

	const limited = "PATH=$HOME/limited:$PATH exec meshswarm "
	boots := map[*lab.SystemdHost]int{s.server: 0}
	s.background("worker", limited+"node reboot --run true server")
	s.switchOnUntil("worker", "waiting for a program that blocks the reboot", boots)
	s.server.Root(s, "systemctl stop updating")
	s.switchOnUntil("worker", "exit 0", boots)

	s.run("meshswarm node promote server")
	s.await("meshswarm node inspect --format '{{.ManagerStatus.Reachability}}' server", "reachable")
	s.background("manager", limited+"--host "+s.server.URL()+" node reboot --force --run true server")
	s.switchOnUntil("manager", "exit 0", boots)

	counters := s.server.Root(s, "cat /var/refused; iptables-nft -vS INPUT")
	t.Logf("the firewall's counters in each boot:\n%s", counters)
	if clean := strings.Count(counters, "-c 0 0 -j REJECT"); clean != 3 || boots[s.server] != 2 {
		t.Errorf("after %d reboots, %d boots have refused no login, want 2 and 3", boots[s.server], clean)
	}

	// The rules do refuse a client without a pace.
	s.await("for i in 1 2 3 4 5 6; do limited/ssh "+s.server.URL()+" true; done 2>&1", "Connection refused")
}
