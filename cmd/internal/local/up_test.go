package local

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestUpArgs: a node in the background, or in a lab, has all the flags that up was given.
func TestUpArgs(t *testing.T) {
	o := NewUpOptions()
	set := flag.NewFlagSet("up", flag.ContinueOnError)
	var names []string
	for _, f := range o.flags() {
		if err := f.Apply(set); err != nil {
			t.Fatal(err)
		}
		names = append(names, f.Names()[0])
	}
	values := map[string]string{"": "true", "duration": "3s", "int": "3", "list": "a=3", "string": "3", "uint": "3"}
	for _, f := range o.flags() {
		kind, _ := flags.Kind(f)
		if err := set.Set(f.Names()[0], values[kind]); err != nil {
			t.Fatal(err)
		}
	}
	args := o.args()
	for _, name := range names {
		own := slices.Contains([]string{"detach", "ready-fd", "token"}, name)
		if slices.Contains(args, "--"+name) == own {
			t.Errorf("--%s is for the process that starts the node: %t; the node gets %q", name, own, args)
		}
	}
	if again := NewUpOptions(); again.DataDir == o.DataDir || o.Token != "3" || o.ElectionTimeout != 3*time.Second {
		t.Errorf("the flags do not set the options: %+v", o)
	}
}

func TestWithPort(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "1.2.3.4": "1.2.3.4:2377", "1.2.3.4:5": "1.2.3.4:5", "host": "host:2377", "::1": "[::1]:2377",
		"[::1]": "[::1]:2377", "[::1]:5": "[::1]:5",
	} {
		if got := withPort(in, "2377"); got != want {
			t.Errorf("%q: %q, not %q", in, got, want)
		}
	}
}

// Containers inherit the hard limit, and may ask for core dumps.
func TestNoCoreKeepsHardLimit(t *testing.T) {
	var before, after unix.Rlimit
	if err := errors.Join(unix.Getrlimit(unix.RLIMIT_CORE, &before), noCore(),
		unix.Getrlimit(unix.RLIMIT_CORE, &after)); err != nil {
		t.Fatal(err)
	}
	if after.Cur > 1 || after.Max != before.Max {
		t.Errorf("%+v, before %+v", after, before)
	}
}

// TestUpWithAnotherHost: a user who uses a swarm elsewhere does not get one here.
func TestUpWithAnotherHost(t *testing.T) {
	t.Parallel()
	for _, terminal := range []bool{true, false} {
		var said bytes.Buffer
		p := &command.Program{Host: "ssh://node1", In: strings.NewReader(""), Err: &said}
		if terminal {
			master, tty, err := pty.Open()
			if err != nil {
				t.Fatal(err)
			}
			defer master.Close()
			defer tty.Close()
			p.In, p.Err = tty, tty
		}
		// Not through the command, whose default directory is the machine's if the test runs as root.
		c, o := cli.NewContext(nil, flag.NewFlagSet("up", flag.ContinueOnError), nil), NewUpOptions()
		o.DataDir = t.TempDir()
		failedStart, err := nodelock.Lock(t.Context(), o.DataDir, o.Socket)
		if err != nil {
			t.Fatal(err)
		}
		failedStart.Close()
		err = checkUpIsMeant(c, p, o)
		if (err != nil) != terminal || !strings.Contains(fmt.Sprint(err, &said), "ssh://node1: `meshswarm deploy`") {
			t.Errorf("on a terminal %t: %v, %q", terminal, err, &said)
		}
		o.Join = "node1:2377"
		if err := checkUpIsMeant(c, p, o); err != nil {
			t.Errorf("a join: %v", err)
		}
	}
}

// TestCheckStatic: a dynamically linked program cannot run a node.
func TestCheckStatic(t *testing.T) {
	dynamic := skiptest.Program(t, "ls", "coreutils")
	if err := CheckStatic(dynamic); err == nil || !strings.Contains(err.Error(), "CGO_ENABLED=0 go install") {
		t.Errorf("%s: %v", dynamic, err)
	}
}

func TestLogHasNoCommandOfWaitingTask(t *testing.T) {
	got := unquotedLines("    a.1: start container: exec login --password hunter2\n    b.1: no /srv/b here\n")
	if want := "    a.1: start container (details are for admins)\n    b.1: no /srv/b here\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
