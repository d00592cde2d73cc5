package parent

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The test's program is also the parent and its agents. A copy with some text appended is another version, and that
// text says how its agent behaves.
const mark = "\nversion of the test: "

func init() {
	if len(os.Args) == 2 && os.Args[1] == "become" && os.Getenv(parentEnv) == "" {
		program, _ := os.Executable()
		lock, err := os.Open(os.DevNull)
		if err == nil {
			args := []string{"agent"}
			err = Become(Config{Program: program, FirstArgs: args, NextArgs: args, LockFD: int(lock.Fd())}, os.Args)
		}
		panic(errors.Join(err, lock.Close()))
	}
	Main()
	if isAgent {
		runAgent(versionOf(self))
	}
}

func versionOf(program string) string {
	f, err := os.Open(program)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	_, _ = f.Seek(-64, io.SeekEnd)
	end, _ := io.ReadAll(f)
	_, version, _ := strings.Cut(string(end), mark)
	return version
}

// runAgent prints what happens to it. SIGUSR2 upgrades it to the program "next" beside the installed one.
func runAgent(version string) {
	say := func(what ...any) { fmt.Println(append([]any{version}, what...)...) }
	if version == "broken" {
		os.Exit(3)
	}
	c, err := Connect(func() error {
		if version == "refusing" || version == "old" { // the parent's own program is not asked
			return errors.New("too old")
		}
		return nil
	})
	if err != nil {
		os.Exit(1)
	}
	go c.Listen(func() {
		say("stops")
		os.Exit(0)
	})
	if c.Next {
		var from string
		if _, err := (<-c.Predecessor).Receive(&from); err != nil {
			panic(err)
		}
		say("takes over from", from)
		standTrial(c, version)
	} else {
		say("runs")
	}
	for handedOver := false; ; {
		switch e := <-c.Events; {
		case e.Reload:
			timeout := time.Minute
			if versionOf(filepath.Dir(c.Program)+"/next") == "sick" {
				timeout = 5 * time.Second
			}
			_ = c.Upgrade(Upgrade{Program: filepath.Dir(c.Program) + "/next", Timeout: timeout})
		case e.Successor != nil:
			handedOver = true
			_ = e.Successor.Send(version)
		case handedOver:
			os.Exit(0)
		default:
			say("outcome:", e.Failure)
		}
	}
}

func standTrial(c *Client, version string) {
	switch version {
	case "failing":
		c.Failed(errors.New("no disk"))
		os.Exit(1)
	case "down":
		c.TookOver("")
		os.Exit(0)
	case "hanging":
		c.TookOver("")
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	case "sick":
		c.TookOver("no leader")
	case "slow":
		c.TookOver("not yet")
	default:
		c.Healthy()
	}
}

// testNode is a parent whose installed program has the version "old".
type testNode struct {
	*exec.Cmd
	dir   string
	lines chan string
}

func newNode(t *testing.T) *testNode {
	t.Helper()
	n := &testNode{dir: t.TempDir(), lines: make(chan string, 100)}
	n.write(t, "installed", "old")
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	n.Cmd = exec.Command(n.dir+"/installed", "become")
	n.Stdout, n.Stderr = w, w
	n.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0")
	if err := errors.Join(n.Start(), w.Close()); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(n.lines) // when the parent and all agents have ended
		defer r.Close()
		for s := bufio.NewScanner(r); s.Scan(); {
			line := s.Text()
			if _, why, logged := strings.Cut(line, " err="); logged {
				line = "parent: " + strings.Trim(why, `"`)
			}
			n.lines <- strings.TrimSpace(line)
		}
	}()
	t.Cleanup(func() {
		_, _ = n.Process.Kill(), n.Wait()
		for range n.lines {
		}
	})
	n.want(t, "old runs")
	return n
}

func (n *testNode) write(t *testing.T, name, version string) {
	t.Helper()
	program, err := os.ReadFile(self)
	if err == nil {
		syscall.ForkLock.RLock() // a file that another test's child has open cannot be executed
		defer syscall.ForkLock.RUnlock()
		err = os.WriteFile(filepath.Join(n.dir, name), append(program, mark+version...), 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (n *testNode) upgrade(t *testing.T, version string) {
	t.Helper()
	n.write(t, "next", version)
	n.signal(t, syscall.SIGUSR2)
}

func (n *testNode) signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	if err := n.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// want reads these lines; "" is the end of all processes.
func (n *testNode) want(t *testing.T, lines ...string) {
	t.Helper()
	for _, want := range lines {
		select {
		case got := <-n.lines:
			if got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		case <-time.After(2 * time.Minute):
			t.Fatalf("no line %q", want)
		}
	}
}

// wantProgram checks the version of the installed file and of the parent.
func (n *testNode) wantProgram(t *testing.T, version string) {
	t.Helper()
	for _, path := range []string{n.dir + "/installed", fmt.Sprintf("/proc/%d/exe", n.Process.Pid)} {
		if got := versionOf(path); got != version {
			t.Errorf("%s is %q, not %q", path, got, version)
		}
	}
	if _, err := os.Stat(n.dir + "/next"); err == nil {
		t.Error("the staged program is left")
	}
}

func (n *testNode) wantExit(t *testing.T, code int) {
	t.Helper()
	_ = n.Wait()
	if n.ProcessState.ExitCode() != code {
		t.Errorf("%v, want exit code %d", n.ProcessState, code)
	}
}

// After an upgrade, the next one goes back to the new program if it fails.
// agentPID finds the parent's only child.
func (n *testNode) agentPID(t *testing.T) int {
	t.Helper()
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range stats {
		var pid, parent int
		stat, _ := os.ReadFile(path)
		_, _ = fmt.Sscanf(string(stat), "%d (installed) %s %d", &pid, new(string), &parent)
		if parent == n.Process.Pid {
			return pid
		}
	}
	t.Fatal("no agent has the program's name")
	return 0
}

func TestUpgradeInstalls(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.upgrade(t, "new")
	n.want(t, "new takes over from old", "new outcome:")
	n.wantProgram(t, "new")
	n.upgrade(t, "failing")
	n.want(t, "failing takes over from new", "new takes over from new",
		"new outcome: the new agent has failed: no disk")
	n.wantProgram(t, "new")
	if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", n.Process.Pid)); string(name) != "installed\n" {
		t.Errorf("the process is called %q", name)
	}
}

func TestUpgradeGoesBack(t *testing.T) {
	t.Parallel()
	for version, lines := range map[string][]string{
		"broken":   {"old outcome: the new agent has ended with exit code 3"},
		"refusing": {"old outcome: the new agent has failed: too old"},
		"hanging":  {"hanging takes over from old", "old takes over from old", "old outcome: the new agent hangs"},
		// It still works, so its connections are taken over, too.
		"sick": {"sick takes over from old", "old takes over from sick",
			"old outcome: the new agent is not healthy in time: no leader"},
	} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			n := newNode(t)
			n.upgrade(t, version)
			n.want(t, lines...)
			n.wantProgram(t, "old")
		})
	}
}

func TestEnd(t *testing.T) {
	t.Parallel()
	t.Run("SIGTERM", func(t *testing.T) {
		n := newNode(t)
		n.signal(t, syscall.SIGTERM)
		n.want(t, "old stops", "")
		n.wantExit(t, 0)
	})
	t.Run("SIGHUP, as at the end of a login", func(t *testing.T) {
		n := newNode(t)
		if err := syscall.Kill(n.agentPID(t), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		n.signal(t, syscall.SIGHUP)
		n.upgrade(t, "slow")
		n.want(t, "slow takes over from old")
		n.signal(t, syscall.SIGTERM)
		n.signal(t, syscall.SIGHUP)
		n.wantExit(t, 0)
	})
	t.Run("SIGKILL", func(t *testing.T) {
		n := newNode(t)
		n.upgrade(t, "slow")
		n.want(t, "slow takes over from old")
		n.signal(t, syscall.SIGKILL)
		n.want(t, "")
	})
	t.Run("the agent is killed", func(t *testing.T) {
		n := newNode(t)
		if err := syscall.Kill(n.agentPID(t), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		n.want(t, "parent: the agent was ended by a signal: killed", "")
		n.wantExit(t, 137)
	})
	t.Run("SIGTERM during a trial", func(t *testing.T) {
		n := newNode(t)
		n.upgrade(t, "slow")
		n.want(t, "slow takes over from old")
		n.signal(t, syscall.SIGTERM)
		n.wantExit(t, 0)
		if got := versionOf(n.dir + "/installed"); got != "old" {
			t.Errorf("%q is installed", got)
		}
	})
	t.Run("down during a trial", func(t *testing.T) {
		n := newNode(t)
		n.upgrade(t, "down")
		n.want(t, "down takes over from old", "parent: the node was stopped", "old stops")
		n.wantExit(t, 0)
	})
}
