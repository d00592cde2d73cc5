package doctor

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/account"
)

// What a first start needs: an engine that the account can run itself, and free ports.

// rootlessScript is Docker's script for a rootless engine, and debianScripts is where Debian installs it.
const rootlessScript, debianScripts = "dockerd-rootless.sh", "/usr/share/docker.io/contrib"

// checkRootless says what a rootless engine needs, if the account has no engine and cannot use the built-in one.
func (d *doctor) checkRootless(ctx context.Context) []finding {
	if _, _, err := d.findEngine(ctx); err == nil || command.IsRoot() || d.canUseBuiltin(ctx) {
		return nil
	}
	me := account.Current()
	users, freeUser := subIDs("/etc/subuid", me)
	groups, freeGroup := subIDs("/etc/subgid", me)
	hasRanges := users && groups
	free := max(freeUser, freeGroup)
	missing := missingPrograms()
	release, _ := os.ReadFile("/etc/os-release")
	if fix := installPodman(string(release)); fix != "" && len(missing) > 0 {
		if !hasRanges {
			fix += " && " + addSubIDs(me.Username, free)
		}
		return oneFinding("rootless engine", stateLimited, fix+" && systemctl --user enable --now podman.socket",
			"none is running: this distribution provides Podman")
	}
	return rootlessFinding(me.Username, missing, hasRanges, free)
}

// installPodman returns the command that installs Podman on the families of Ubuntu and Fedora, and "" on others.
// release is the text of /etc/os-release.
func installPodman(release string) string {
	for line := range strings.Lines(release) {
		switch key, ids, _ := strings.Cut(line, "="); {
		case key != "ID" && key != "ID_LIKE":
		case strings.Contains(ids, "ubuntu"):
			return "sudo apt install podman uidmap"
		case strings.Contains(ids, "fedora"):
			return "sudo dnf install podman"
		}
	}
	return ""
}

func addSubIDs(account string, first int) string {
	return fmt.Sprintf("sudo usermod --add-subuids %d-%d --add-subgids %[1]d-%[2]d %s", first, first+65535, account)
}

// rootlessFinding says what is missing. free is the first ID that is not in any account's range.
func rootlessFinding(account string, missing []string, ranges bool, free int) []finding {
	const check = "rootless engine"
	var lacks, fix []string
	if len(missing) > 0 {
		lacks = append(lacks, strings.Join(missing, ", "))
		fix = append(fix, "sudo apt install docker.io uidmap rootlesskit slirp4netns")
	}
	if !ranges {
		lacks = append(lacks, "ranges of "+account+" in /etc/subuid and /etc/subgid")
		fix = append(fix, addSubIDs(account, free))
	}
	if len(lacks) > 0 {
		return oneFinding(check, stateLimited, strings.Join(fix, " && "),
			"cannot start yet, because these are missing: %s",
			strings.Join(lacks, "; "))
	}
	return oneFinding(check, stateOK, startRootless(canOpen("/dev/net/tun")), "can be started by this account")
}

// startRootless is the command that starts a rootless engine. Without TUN the engine has no network of its own, which
// tasks do not need.
func startRootless(tun bool) string {
	start := fmt.Sprintf("PATH=$PATH:%s setsid %s", debianScripts, rootlessScript)
	if !tun {
		start = "DOCKERD_ROOTLESS_ROOTLESSKIT_NET=host DOCKERD_ROOTLESS_ROOTLESSKIT_PORT_DRIVER=none " + start +
			" --bridge=none --iptables=false --ip6tables=false"
	}
	return start + " >~/docker.log 2>&1 &"
}

func canOpen(path string) bool {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err == nil {
		f.Close()
	}
	return err == nil
}

func missingPrograms() (missing []string) {
	for _, name := range []string{"dockerd", "newuidmap", "rootlesskit", "slirp4netns", rootlessScript} {
		found := false
		for _, dir := range append(filepath.SplitList(os.Getenv("PATH")), "/usr/sbin", "/sbin", debianScripts) {
			if _, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
				found = true
				break
			}
		}
		if !found {
			missing = append(missing, name)
		}
	}
	return missing
}

// subIDs reads a file such as /etc/subuid, with lines NAME:FIRST:COUNT. It returns whether an account has a range, and
// the first ID after all ranges.
func subIDs(path string, who *user.User) (has bool, free int) {
	free = 100000
	text, err := os.ReadFile(path)
	if err != nil {
		return false, free
	}
	for line := range strings.Lines(string(text)) {
		f := strings.Split(strings.TrimSpace(line), ":")
		if len(f) != 3 {
			continue
		}
		first, _ := strconv.Atoi(f[1])
		count, _ := strconv.Atoi(f[2])
		has, free = has || f[0] == who.Username || f[0] == who.Uid, max(free, first+count)
	}
	return has, free
}

// checkPortsFree checks whether other programs use the ports that a node listens on: TCP for the swarm, UDP for the
// mesh.
func checkPortsFree(control string, mesh uint16, others local.Neighbours) (out []finding) {
	taken := func(network, port, flag string, err error) {
		who, fix := "another program", "start the node with "+flag
		if others.SwarmHas(network, port) {
			who, fix = "Docker's swarm", local.SideBySide
		}
		out = append(out, oneFinding("ports", stateLimited, fix, "%s has %s %s: %v", who, strings.ToUpper(network),
			port, err)...)
	}
	if l, err := net.Listen("tcp", ":"+control); err != nil {
		taken("tcp", control, "--listen-addr 0.0.0.0:PORT", err)
	} else {
		l.Close()
	}
	if l, err := net.ListenPacket("udp", fmt.Sprintf(":%d", mesh)); err != nil {
		taken("udp", fmt.Sprint(mesh), "--data-path-port PORT", err)
	} else {
		l.Close()
	}
	return out
}

func (d *doctor) findNeighbours(ctx context.Context) local.Neighbours {
	return local.FindNeighbours(ctx, cmp.Or(d.namedEngine(ctx), config.EngineAddr(d.p.Address(), "")))
}

// checkNeighbours names what Docker Swarm and Compose run on the engine. Neither is a problem.
func (d *doctor) checkNeighbours(ctx context.Context) (out []finding) {
	n := d.findNeighbours(ctx)
	if note := n.SwarmNote(); note != "" {
		out = append(out, finding{Check: "Docker Swarm", State: stateOK, Found: note})
	}
	if note := n.ComposeNote(); note != "" {
		out = append(out, finding{Check: "Compose", State: stateOK, Found: note})
	}
	return out
}

// checkUnit reports a node for which `node add` could not enable start at boot, and an outdated systemd unit of a node
// with the built-in engine.
func (d *doctor) checkUnit(ctx context.Context) []finding {
	if config.NoBoot(d.dataDir) {
		return oneFinding("start at boot", stateLimited, "meshswarm boot on --data-dir "+output.ShellWord(d.dataDir),
			"the node will not start after a reboot: the account needs lingering or cron")
	}
	path, outdated := local.OutdatedUnit(d.dataDir)
	if !outdated || !d.usesBuiltin(ctx) {
		return nil
	}
	return oneFinding("start at boot", stateLimited, "meshswarm boot on --data-dir "+output.ShellWord(d.dataDir),
		"%s is of an older version: at a shutdown, tasks have 90 s to stop, whatever their grace period", path)
}

// checkShutdown reports a finding if the running node could not stop gracefully when the machine shuts down.
func (d *doctor) checkShutdown(ctx context.Context) []finding {
	node, err := nodelock.LastOwner(d.dataDir)
	if err != nil || !node.Runs(ctx) {
		return nil
	}
	found, fix := local.ShutdownFinding(ctx, node.PID, d.node.LongestGrace)
	if found == "" {
		return nil
	}
	return oneFinding("shutdown", stateLimited, fix, "%s", found)
}
