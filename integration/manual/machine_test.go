package manual

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/skiptest"
)

const (
	// account is the reader's. It has no groups and no range of user IDs.
	account = "23458"
	// gateway is the machines' default route, which leads no further, and has the registry.
	gateway = "192.0.2.254"
)

// machine has namespaces of its own for network, mounts, processes and host name. It has this machine's programs, but
// neither its engine nor its systemd.
type machine struct {
	name, netns string
	disk        string    // the directory with what survives a reboot
	init        *exec.Cmd // nil while it is off
	power       io.Closer // init ends when this is closed, and with it all processes of the machine
}

// prepareDisk writes an account with a release in its home directory. The arguments are the machine's disk, the binary,
// its name in a release, and Docker's daemon.json.
const prepareDisk = `
release=$1/home/ada/dist
mkdir -p $release $1/home/ada/.config/docker
cp dist/install.sh $release
cp "$2" $release/$3
cd $release && sha256sum $3 >SHA256SUMS
cd $1
echo "$4" >home/ada/.config/docker/daemon.json
chown -R ` + account + `:` + account + ` home/ada
printf 'root:*:0:0::/root:/bin/sh\nada:*:` + account + `:` + account + `::/home/ada:/bin/sh\n' >passwd
install -d -m 1730 -g crontab crontabs
`

// boot is the machine's first process. The arguments are its disk and its name. By ignoring SIGCHLD it leaves no
// zombies.
const boot = `
mount -t proc proc /proc
mount --bind $1/passwd /etc/passwd
mount --bind $1/crontabs /var/spool/cron/crontabs
mount --bind $1/home /home
mount -t tmpfs -o mode=755 run /run
mount -t tmpfs tmp /tmp
install -d -m 700 -o ada /run/user/` + account + `
echo $2 >/proc/sys/kernel/hostname
echo booted
exec env --ignore-signal=CHLD cat
`

// newMachines returns running machines by their names, node1 and so on.
func newMachines(t *testing.T, n int) map[string]*machine {
	t.Helper()
	network := lab.NewMachines(t, n)
	skiptest.Program(t, "crontab", "cron")
	skiptest.Program(t, "curl", "curl")
	network.IP("-n", network.Tag+"-0", "addr", "add", gateway+"/24", "dev", "switch")
	mirror := serveImages(t, network)
	daemon := fmt.Sprintf(`{"registry-mirrors": ["http://%s"], "insecure-registries": ["%[1]s"]}`, mirror)
	all := map[string]*machine{}
	for _, node := range network.Nodes {
		i := node.Number
		m := &machine{name: fmt.Sprint("node", i), netns: fmt.Sprint(network.Tag, "-", i), disk: node.Dir}
		network.Address(i, fmt.Sprint("192.0.2.", i))
		network.IP("-n", m.netns, "route", "add", "default", "via", gateway)
		out, err := lab.Command("sh", nil, "-ec", prepareDisk, "sh", m.disk, network.Binary,
			"meshswarm-linux-"+runtime.GOARCH, daemon)
		if err != nil {
			t.Fatalf("prepare %s: %v\n%s", m.name, err, out)
		}
		t.Cleanup(func() {
			m.switchOff()
			if t.Failed() {
				log, _ := os.ReadFile(filepath.Join(m.disk, "home/ada/.local/share/meshswarm/log"))
				t.Logf("the log of %s:\n%s", m.name, log[max(0, len(log)-4<<10):])
			}
		})
		m.switchOn(t)
		all[m.name] = m
	}
	return all
}

// switchOn boots the machine, and runs the account's @reboot lines as cron would.
func (m *machine) switchOn(t *testing.T) {
	t.Helper()
	if m.init != nil {
		t.Fatalf("%s is on already", m.name)
	}
	init := exec.Command("nsenter", "--net=/run/netns/"+m.netns, "sh", "-ec", boot, "sh", m.disk, m.name)
	init.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS,
		Unshareflags: syscall.CLONE_NEWNS, // Go also makes all mounts private
	}
	power, err := init.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	console, err := init.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	init.Stderr = init.Stdout
	if err := init.Start(); err != nil {
		t.Fatal(err)
	}
	m.init, m.power = init, power
	if line, _ := bufio.NewReader(console).ReadString('\n'); line != "booted\n" {
		t.Fatalf("boot %s: %s", m.name, line)
	}
	if out, err := m.run(`env -i HOME=$HOME PATH=$PATH sh -ec "$(crontab -l | sed -n 's/^@reboot //p')"`); err != nil {
		t.Fatalf("cron of %s: %v\n%s", m.name, err, out)
	}
}

// switchOff kills all processes of the machine at once.
func (m *machine) switchOff() {
	if m.init != nil {
		m.power.Close()
		_ = m.init.Wait() // the caller of switchOn has heard of a failure
		m.init = nil
	}
}

// run runs a script in the account's session. A variable PATH that it exports is kept for the next one, as in one
// terminal.
func (m *machine) run(script string) (string, error) {
	if m.init == nil {
		return "", fmt.Errorf("%s is off", m.name)
	}
	const session = `cd; [ ! -e $XDG_RUNTIME_DIR/path ] || PATH=$(cat $XDG_RUNTIME_DIR/path)
trap 'echo "$PATH" >$XDG_RUNTIME_DIR/path' EXIT
`
	return lab.Command("nsenter", nil, "--target", fmt.Sprint(m.init.Process.Pid), "--mount", "--uts", "--pid", "--net",
		"prlimit", "--nofile=1024:", "setpriv", "--reuid", account, "--regid", account, "--clear-groups",
		"env", "-i", "HOME=/home/ada", "XDG_RUNTIME_DIR=/run/user/"+account, "PATH=/usr/bin:/bin",
		"bash", "-e", "-o", "pipefail", "-c", session+script)
}
