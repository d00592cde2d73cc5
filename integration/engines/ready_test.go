package engines

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/closed"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// restricted is a swarm of one node, whose account's machine imposes restrictions.
type restricted struct {
	*lab.SoleNode
	t *testing.T
}

func newRestricted(t *testing.T, create func(testing.TB, *lab.Lab) *lab.SoleNode) restricted {
	t.Helper()
	return restricted{create(t, &lab.Lab{Binary: lab.Binary(t)}), t}
}

func (n restricted) data() string { return filepath.Join(n.Dir, "d") }

// start starts the node, after it has ended the one that runs, and returns the greeting.
func (n restricted) start(under []string, args ...string) string {
	n.t.Helper()
	if _, err := os.Stat(n.data() + "/lock"); err == nil {
		n.Terminate(n.t)
	}
	n.Under = under
	return n.Up(n.t, append(args, "--runtime", "builtin", "--listen-addr", "127.0.0.78")...)
}

// say returns what a command of the account prints, even if it fails.
func (n restricted) say(args ...string) string {
	out, _ := n.RunAsAccount(append(args, "--data-dir", n.data())...)
	return out
}

// await returns when `node ls` or `status` shows a text.
func (n restricted) await(pattern string, args ...string) {
	n.t.Helper()
	lab.Eventually(n.t, time.Minute, pattern, func() error {
		if out, _ := n.Run(append([]string{"-H", n.Host}, args...)...); !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("%v prints:\n%s", args, out)
		}
		return nil
	})
}

func (n restricted) isReady() { n.t.Helper(); n.await(" Ready ", "node", "ls") }

// takesNoTasks checks that the greeting, the swarm and the doctor have the same cause and remedy.
func (n restricted) takesNoTasks(greeting, why string) {
	n.t.Helper()
	matches(n.t, greeting, "WARNING: no container can start here.*"+why)
	n.await("cannot run tasks.*"+why, "status")
	matches(n.t, n.say("doctor"), "broken +engine .*"+why, "!ok +runtime")
}

// matches checks a text against regular expressions. One that begins with "!" must not match.
func matches(t *testing.T, text string, patterns ...string) {
	t.Helper()
	for _, p := range patterns {
		want := p[0] != '!'
		if regexp.MustCompile(map[bool]string{true: p, false: p[1:]}[want]).MatchString(text) != want {
			t.Errorf("want %s in:\n%s", p, text)
		}
	}
}

// A new node falls back, and keeps that runtime until its owner switches. Then it does not fall back again.
func TestReadyWithoutNamespaces(t *testing.T) {
	n := newRestricted(t, lab.NewAccountNode)
	filter, change := closed.Args(closed.Namespaces), `meshswarm up --data-dir \S+ --detach --oci-runtime `
	matches(t, n.start(filter), `gvisor-landlock.*may not use user namespaces`, "slower", "gVisor's isolation",
		"seccomp filter", change+"native", "!WARNING")
	n.isReady()
	matches(t, n.say("doctor"), "limited +runtime +gvisor-landlock.*slower", "allow user namespaces.*"+change+"native",
		"user namespaces +refused by a seccomp filter", "!task device", "!broken")

	matches(t, n.start(nil), "with gvisor-landlock", "The native runtime can run here")
	matches(t, n.say("doctor"), `can run here now.*\n *-> `+change+"native")
	matches(t, n.Up(t, "--oci-runtime", "native"), "with the native runtime")

	n.takesNoTasks(n.start(filter), "may not use user namespaces.*--oci-runtime gvisor-landlock")
	matches(t, n.say("doctor"), "-> "+change+"gvisor-landlock")

	lab.ExpectProblem(t, health.CodeNodeUnusable)
}

// The native runtime has unpacked the images in a namespace, which the machine then stops allowing.
func TestImagesOutliveNamespaces(t *testing.T) {
	skiptest.NotInCI(t)
	n := newRestricted(t, lab.NewAccountNode)
	n.start(nil)
	lab.ImportImage(t, n.Host, images.Probe)
	n.start(closed.Args(closed.Namespaces), "--oci-runtime", "gvisor-landlock")
	out, err := n.Docker("", "run", "--rm", "--network", "none", images.Probe, "/probe", "cat", "/proc/version")
	if err != nil || !regexp.MustCompile("(?i)gvisor").MatchString(out) {
		t.Errorf("a container: %v: %s", err, out)
	}
	archive := filepath.Join(t.TempDir(), "image.tar")
	n.Do(t, "image", "save", "-o", archive, images.Probe)
	n.Do(t, "image", "load", "-i", archive)
}

func TestReadyWithoutLandlock(t *testing.T) {
	skiptest.NotInCI(t)
	n := newRestricted(t, lab.NewAccountNode)
	n.takesNoTasks(n.start(closed.Args(closed.Namespaces+","+closed.Landlock)),
		"may not use user namespaces.*no Landlock.*--oci-runtime gvisor-unconfined")
	matches(t, n.Up(t, "--oci-runtime", "gvisor-unconfined"), "with gvisor-unconfined", "the whole account", "!WARNING")
	n.isReady()
}

// A pod without a seccomp profile has user namespaces, but neither a /proc of its own nor sysctls in them.
func TestReadyWithClosedProc(t *testing.T) {
	skiptest.NotInCI(t)
	n := newRestricted(t, lab.NewAccountNode)
	bind := func(what string) []string {
		return []string{"unshare", "--mount", "sh", "-c", "mount --bind " + what + ` && exec "$@"`, "sh"}
	}
	n.Under = bind("/dev/null /proc/version")
	matches(t, n.say("doctor"), "limited +runtime +gVisor .native was impossible: containers cannot have a /proc")
	matches(t, n.start(bind("-o ro /proc/sys /proc/sys")), "with gvisor-landlock.*/proc/sys is read-only")
}

// Emulated users need ptrace, and so does gVisor. Real users do not.
func TestReadyWithoutPtrace(t *testing.T) {
	skiptest.NotInCI(t)
	n := newRestricted(t, lab.NewAccountNode)
	n.takesNoTasks(n.start(closed.Args(closed.Ptrace)), "ptrace is forbidden.*range of user IDs")
	lab.ExpectProblem(t, health.CodeNodeUnusable)

	out, _ := lab.Command(n.Under[0], nil, append(n.Under[1:], n.Binary, "doctor", "--data-dir", n.data()+"-root",
		"--docker-host", "unix://"+n.data()+"-root/engine/engine.sock")...)
	matches(t, out, "ok +runtime +the native runtime", "need another node: gVisor cannot run: ptrace")
}

// The node looks again by itself.
func TestReadyOnNoexec(t *testing.T) {
	skiptest.NotInCI(t)
	n := newRestricted(t, lab.NewAccountNode)
	mount := n.MountDir(t)
	if err := os.Symlink(mount, n.data()); err != nil {
		t.Fatal(err)
	}
	const script = `mount --bind "$0" "$0" && mount -o remount,bind,noexec "$0" && exec "$@"`
	n.Under = []string{"unshare", "--mount", "sh", "-c", script, mount}
	why := mount + " is mounted with noexec: choose a --data-dir"
	matches(t, n.say("doctor"), "broken +engine .*"+why, "!ok +runtime")
	n.takesNoTasks(n.start(n.Under), why)

	if out, err := lab.Command("nsenter", nil, "--mount", "--target", fmt.Sprint(n.PID(t)),
		"mount", "-o", "remount,bind,exec", mount); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	matches(t, n.say("doctor"), "ok +runtime +the native runtime", "!broken +engine")
}

// Where newuidmap fails, a new node emulates users. One that has had real users waits for them.
func TestReadyWithFailingNewuidmap(t *testing.T) {
	skiptest.NotInCI(t)
	n := newRestricted(t, lab.NewRangeNode)
	noPrivileges := []string{"setpriv", "--no-new-privs"}
	matches(t, n.start(noPrivileges), "with the native runtime", "emulated.*newuidmap fails.*NoNewPrivileges",
		"!WARNING")
	n.isReady()

	matches(t, n.start(nil), "with the native runtime", "!emulated")
	n.Do(t, "volume", "create", "owned")
	pid := n.PID(t)
	matches(t, n.say("up", "--detach", "--oci-runtime", "gvisor-landlock"),
		"range of user IDs.*which gvisor-landlock cannot have")
	if n.PID(t) != pid {
		t.Error("the refusal has restarted the node")
	}
	n.takesNoTasks(n.start(noPrivileges), "keeps real users, but newuidmap fails.*NoNewPrivileges")
	n.takesNoTasks(n.start(closed.Args(closed.Namespaces)), "may not use user namespaces")
	matches(t, n.start(nil), "!emulated", "!WARNING")
	n.isReady()
}
