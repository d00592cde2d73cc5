package lab

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const (
	// hostAccount is the ID of ada, the account on each Host. It has no groups and no range of user IDs.
	hostAccount = "23458"
	// LaptopAddr is the laptop's address, and the machines' default route, which leads no further.
	LaptopAddr = "192.0.2.254"
)

// Host is a machine with namespaces of its own for network, mounts, processes and host name. It has this machine's
// programs, but neither its engine nor its systemd. What is written to its /etc is gone when it is switched off.
type Host struct {
	// Name is also in the other hosts' /etc/hosts, with the address Addr.
	Name, Addr string
	Netns      string
	// Home is ada's home directory, as the test sees it.
	Home string

	disk  string    // the directory with what survives a reboot
	homes string    // the directory that is mounted as /home, if it is another host's
	drive *drive    // nil without UseDrive
	init  *exec.Cmd // nil while it is off
	power io.Closer // init ends when this is closed, and with it all processes of the machine

	wrapper []string // the command that executes its sessions, after UseMeter
}

// Hosts are machines with the distribution's sshd and an empty account, and a laptop whose key they accept.
type Hosts struct {
	*Machines
	// Laptop knows all host keys, and has a release with the binary under test in ~/dist. It is in the network of the
	// switch, which is number 0 for OpenSocket.
	Laptop *Host
	// Servers are node1 at 192.0.2.1, node2 at 192.0.2.2, and so on.
	Servers []*Host
}

// prepareDisk is a script that writes a host's disk. Its arguments are the laptop's disk, which must be prepared first,
// this host's disk, its name, its address, and the contents of /etc/hosts.
const prepareDisk = `
mkdir -p $2/home/ada/.ssh $2/etc/ssh $2/log && cd $2
printf '%s\n' root:*:0:0::/root:/bin/sh sshd:*:101:65534::/run/sshd:/bin/false \
	ada:x:` + hostAccount + `:` + hostAccount + `::/home/ada:/bin/sh >etc/passwd
echo 'ada:*:20000::::::' >etc/shadow
echo "$5" >etc/hosts
printf '%s\n' 'HostKey /etc/ssh/key' 'UsePAM no' 'PidFile none' 'KbdInteractiveAuthentication no' >etc/ssh/sshd_config
install -d -m 1730 -g crontab crontabs
ssh-keygen -q -t ed25519 -N '' -f etc/ssh/key
[ $1 != $2 ] || ssh-keygen -q -t ed25519 -N '' -f home/ada/.ssh/id_ed25519
cp $1/home/ada/.ssh/id_ed25519.pub home/ada/.ssh/authorized_keys
echo "$3,$4 $(cat etc/ssh/key.pub)" >>$1/home/ada/.ssh/known_hosts
chown -R ` + hostAccount + `:` + hostAccount + ` home/ada
`

// prepareRelease writes a release. The arguments are its directory, the binary, and its name in the release.
const prepareRelease = `
mkdir $1 && cp tools/dist/install.sh $1 && cp "$2" $1/$3
cd $1 && sha256sum $3 >SHA256SUMS
`

// bootHost is the script of a host's first process. Its arguments are the host's disk, its name, the device of its
// drive or "", and a shared /home or "". The process ignores SIGCHLD, so it leaves no zombies. The kernel is shared, so
// `sysctl --system` must find none of this machine's settings. The process is named cron, to look like the daemon whose
// @reboot jobs SwitchOn runs.
const bootHost = `
mount -t proc proc /proc
mount -t tmpfs -o mode=755 run /run
mkdir /run/etc /run/etc.work /run/sshd
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc.work etc /etc
cp -r $1/etc/. /etc
: >/etc/sysctl.conf
for dir in /etc/sysctl.d /usr/lib/sysctl.d /lib/sysctl.d /usr/local/lib/sysctl.d /usr/local/bin /var/lib/sudo; do
	[ ! -d $dir ] || mount -t tmpfs -o mode=755 empty $dir
done
[ -z "$3" ] || mount $3 $1 # the device of UseDrive
mount --bind $1/crontabs /var/spool/cron/crontabs
mount --bind $1/log /var/log
mount --bind ${4:-$1/home} /home
mount -t tmpfs tmp /tmp
mount -t tmpfs shm /dev/shm
install -d -m 700 -o ada /run/user/` + hostAccount + `
echo $2 >/proc/sys/kernel/hostname
[ $2 = laptop ] || prlimit --nofile=1024: /usr/sbin/sshd -E /var/log/sshd
until [ $2 = laptop ] || ss -Hltn sport 22 | grep -q .; do sleep 0.01; done
ln -s "$(command -v cat)" /run/cron
echo booted
exec env --ignore-signal=CHLD /run/cron
`

// NewHosts returns n running servers and a laptop. It needs root.
func NewHosts(t testing.TB, n int) *Hosts {
	t.Helper()
	s := &Hosts{Machines: NewMachines(t, n)}
	skiptest.Program(t, "crontab", "cron")
	skiptest.Program(t, "/usr/sbin/sshd", "openssh-server")
	disk, err := os.MkdirTemp("", tempPrefix())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(disk) })
	s.Laptop = &Host{Name: "laptop", Addr: LaptopAddr, Netns: s.Tag + "-0", disk: disk}
	s.IP("-n", s.Laptop.Netns, "addr", "add", LaptopAddr+"/24", "dev", "switch")
	s.IP("-n", s.Laptop.Netns, "link", "set", "lo", "up")
	names := "127.0.0.1 localhost\n" + LaptopAddr + " laptop"
	for _, node := range s.Nodes {
		i := fmt.Sprint(node.Number)
		h := &Host{Name: "node" + i, Addr: "192.0.2." + i, Netns: s.Tag + "-" + i, disk: node.Dir}
		s.Address(node.Number, h.Addr)
		s.IP("-n", h.Netns, "route", "add", "default", "via", LaptopAddr)
		s.Servers, names = append(s.Servers, h), names+"\n"+h.Addr+" "+h.Name
	}
	for _, h := range append([]*Host{s.Laptop}, s.Servers...) {
		h.Home = filepath.Join(h.disk, "home/ada")
		must(t, "sh", nil, "-ec", prepareDisk, "sh", disk, h.disk, h.Name, h.Addr, names)
		path := filepath.Join(h.Home, ".local/share/meshswarm/log")
		s.watch.add(h.disk, path)
		t.Cleanup(func() {
			s.watch.report(t)
			h.SwitchOff()
			if log, err := os.ReadFile(path); t.Failed() && err == nil {
				t.Logf("the log of %s:\n%s", h.Name, log[max(0, len(log)-4<<10):])
			}
		})
		h.SwitchOn(t)
	}
	must(t, "sh", nil, "-ec", prepareRelease, "sh", filepath.Join(s.Laptop.Home, "dist"), s.Binary,
		"meshswarm-linux-"+runtime.GOARCH)

	var nodes []statusCommand
	for _, h := range s.Servers {
		nodes = append(nodes, h.status)
	}
	watchStatus(t, nodes...)
	return s
}

func (h *Host) status(ctx context.Context) ([]byte, error) {
	if h.init == nil {
		return nil, errOff
	}
	return h.Command(ctx, statusScript).Output()
}

// URL returns the ssh URL of ada's account on the host.
func (h *Host) URL() string { return "ssh://ada@" + h.Name }

// AppendToEtc adds text to a file below /etc of a host that is on. Unlike other changes there, it survives a reboot.
func (h *Host) AppendToEtc(t testing.TB, name, text string) {
	t.Helper()
	const script = `printf %s "$3" >>$1/$4; install -D -m 644 $1/$4 $2/$4`
	live := fmt.Sprintf("/proc/%d/root/etc", h.init.Process.Pid)
	must(t, "sh", nil, "-ec", script, "sh", live, filepath.Join(h.disk, "etc"), text, name)
}

// ShareHome reboots the host with the home directory of another one.
func (h *Host) ShareHome(t testing.TB, owner *Host) {
	t.Helper()
	h.SwitchOff()
	h.Home, h.homes = owner.Home, filepath.Dir(owner.Home)
	h.SwitchOn(t)
}

// Logins returns how many logins the host's sshd has accepted.
func (h *Host) Logins() int {
	log, _ := os.ReadFile(filepath.Join(h.disk, "log/sshd")) // none: no logins
	return strings.Count(string(log), "Accepted ")
}

// SwitchOn boots the host, and runs the account's @reboot lines as cron would.
func (h *Host) SwitchOn(t testing.TB) {
	t.Helper()
	if h.init != nil {
		t.Fatalf("%s is on already", h.Name)
	}
	device, release := h.drive.attach(t)
	defer release()
	init := exec.Command("nsenter", "--net=/run/netns/"+h.Netns, "sh", "-ec", bootHost, "sh", h.disk, h.Name, device,
		h.homes)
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
	h.init, h.power = init, power
	defer time.AfterFunc(time.Minute, func() { _ = init.Process.Kill() }).Stop()
	if line, _ := bufio.NewReader(console).ReadString('\n'); line != "booted\n" {
		t.Fatalf("boot %s: %s", h.Name, line)
	}
	h.Must(t, `env -i HOME=$HOME PATH=$PATH sh -ec "$(crontab -l | sed -n 's/^@reboot //p')"`)
}

// SwitchOff kills all processes of the host at once.
func (h *Host) SwitchOff() {
	noteFault(h.disk, time.Now(), aftermath)
	if h.init != nil {
		h.power.Close()
		_ = h.init.Wait() // the caller of SwitchOn has heard of a failure
		h.init = nil
	}
}

// enter returns the command line that runs a command in the host's namespaces.
func (h *Host) enter(command ...string) []string {
	nsenter := []string{"nsenter", "--target", fmt.Sprint(h.init.Process.Pid), "--mount", "--uts", "--pid", "--net"}
	return slices.Concat(h.wrapper, nsenter, command)
}

// Command returns the command for a script in a session of ada, on a host that is on. A variable PATH that the script
// exports is kept for the next one, as in one terminal.
func (h *Host) Command(ctx context.Context, script string) *exec.Cmd {
	if line := " " + script + " "; stopsNodes.MatchString(line) || startsNodes.MatchString(line) {
		noteFault(h.disk, time.Now(), 2*aftermath) // it has yet to run
	}
	const session = `cd; [ ! -s $XDG_RUNTIME_DIR/path ] || PATH=$(cat $XDG_RUNTIME_DIR/path); was=$PATH
trap '[ "$PATH" = "$was" ] || echo "$PATH" >$XDG_RUNTIME_DIR/path' EXIT
`
	args := h.enter(
		"prlimit", "--nofile=1024:", "setpriv", "--reuid", hostAccount, "--regid", hostAccount, "--clear-groups",
		"env", "-i", "HOME=/home/ada", "XDG_RUNTIME_DIR=/run/user/"+hostAccount, "PATH=/usr/bin:/bin",
		"bash", "-e", "-o", "pipefail", "-c", session+script)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // ssh must not ask at the terminal of the test
	cmd.WaitDelay = 5 * time.Second
	return cmd
}

// Run runs a script as ada, for five minutes at most, and returns all its output.
func (h *Host) Run(script string) (string, error) {
	if h.init == nil {
		return "", fmt.Errorf("%s is off", h.Name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	out, err := h.Command(ctx, script).CombinedOutput()
	return string(out), err
}

// Must is Run for a script that has to succeed.
func (h *Host) Must(t testing.TB, script string) string {
	t.Helper()
	out, err := h.Run(script)
	if err != nil {
		t.Fatalf("on %s: %s: %v\n%s", h.Name, script, err, out)
	}
	return out
}

// Root runs a script as the host's root. It has to succeed.
func (h *Host) Root(t testing.TB, script string) string {
	t.Helper()
	args := h.enter("sh", "-ec", script)
	return must(t, args[0], nil, args[1:]...)
}
