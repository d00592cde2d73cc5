package manual

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestQuickStart follows the README.
func TestQuickStart(t *testing.T) {
	t.Parallel()
	hosts := lab.NewHosts(t, 3)
	r := reader{machines: prepareMachines(t, hosts)}
	hosts.Laptop.Must(t, "tar c dist | ssh node3 tar x")
	r.read(t, "README.md")
}

// TestTutorial follows the tutorial, with a CA and a bucket.
func TestTutorial(t *testing.T) {
	t.Parallel()
	hosts := lab.NewHosts(t, 3)
	r := reader{machines: prepareMachines(t, hosts), internet: newInternet(t, hosts)}
	r.replace = r.internet.account
	r.read(t, "docs/tutorial.md")
	lab.ExpectProblem(t, health.CodeVolumeLeftover) // the fork of its failover
}

// copied has what a reader copies from an output into a later command, by its example on the pages.
var copied = map[string]*regexp.Regexp{
	"SWMTKN-1-…":   regexp.MustCompile(`SWMTKN-1-\S+`),
	"4c0e0300ea30": regexp.MustCompile(`(?m)^[0-9a-f]{12}$`),
}

// reader follows a page.
type reader struct {
	machines map[string]machine
	internet *internet
	off      *lab.Host // the machine that was switched off last
	// replace has pairs of an example on the page and the reader's own value. The first that matches counts.
	replace []string
}

func (r *reader) read(t *testing.T, page string) {
	t.Helper()
	steps, err := parsePage(string(read(t, page)))
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range steps {
		r.follow(t, fmt.Sprintf("%s:%d, on %s", page, s.Line, s.Machine), s)
	}
}

func (r *reader) follow(t *testing.T, where string, s step) {
	t.Helper()
	m := r.machines[s.Machine]
	switch {
	case m == nil:
		t.Fatalf("%s: there is no such machine", where)
	case s.Domain != "":
		r.internet.point(t, s.Domain)
	case s.Power == "on":
		r.off.SwitchOn(t)
	case s.Power == "off":
		node, err := m.Run("meshswarm service ps --filter desired-state=running --format '{{.Node}}' " + s.Service)
		r.off, _ = r.machines[strings.TrimSpace(node)].(*lab.Host)
		if err != nil || r.off == nil {
			t.Fatalf("%s: the service runs on %q: %v", where, node, err)
		}
		t.Log("switching off", r.off.Name)
		r.off.SwitchOff()
	case reading.MatchString(s.Script):
		lab.Eventually(t, 2*time.Minute, where, func() error { return r.run(t, m, s) })
	default:
		if err := r.run(t, m, s); err != nil {
			t.Fatalf("%s: %v", where, err)
		}
	}
}

// inTerminal runs a script in the directory in which the one before it has ended.
const inTerminal = `[ ! -s $XDG_RUNTIME_DIR/dir ] || cd "$(cat $XDG_RUNTIME_DIR/dir)"
%s
pwd >$XDG_RUNTIME_DIR/dir`

func (r *reader) run(t *testing.T, m machine, s step) error {
	begin := time.Now()
	out, err := m.Run(fmt.Sprintf(inTerminal, strings.NewReplacer(r.replace...).Replace(s.Script)))
	if err != nil {
		return fmt.Errorf("%w:\n%s\nprinted:\n%s", err, s.Script, out)
	}
	if s.Output != "" && !shows(s.Output, out) {
		return fmt.Errorf("\n%s\nprinted:\n%s\nbut the page shows:\n%s", s.Script, out, s.Output)
	}
	t.Logf("%s, in %.1f s:\n%s\n%s", s.Machine, time.Since(begin).Seconds(), s.Script, out)
	for example, pattern := range copied {
		if value := pattern.FindString(out); value != "" {
			r.replace = append([]string{example, value}, r.replace...)
		}
	}
	return nil
}
