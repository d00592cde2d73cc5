package lab

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A surprise is an election, or a node that the leader declared down, which the test did not cause. On a busy machine
// it explains many failures that look like something else. Labs find surprises in their nodes' logs.

// aftermath is how long after a fault a swarm may still react to it.
const aftermath = 30 * time.Second

// fault is a disruption that a test has caused on purpose, and the period in which nodes may react to it.
type fault struct {
	// target contains the directory of the lab or the node.
	target      string
	from, until time.Time
}

// faults records the faults of all tests in this process.
var faults struct {
	sync.Mutex
	all []fault
}

// noteFault records a fault that began at from, is complete now, and may have effects for a while.
func noteFault(target string, from time.Time, effects time.Duration) {
	faults.Lock()
	defer faults.Unlock()
	faults.all = append(faults.all, fault{target, from.Truncate(time.Millisecond), time.Now().Add(effects)})
}

var (
	stopsNodes  = regexp.MustCompile(` (lab kill|lab start|down|leave|uninstall|demote|upgrade|unlock) `)
	startsNodes = regexp.MustCompile(` (up|init|node add) `)
	reaction    = regexp.MustCompile(`(?m)^time=(\S+) level=(?:WARN msg="node is down"|INFO msg="became leader").*`)
)

// noteCommand records a command that has just ended, if it starts or stops nodes.
func noteCommand(words []string, began time.Time) {
	switch line := " " + strings.Join(words, " ") + " "; {
	case stopsNodes.MatchString(line):
		noteFault(line, began, aftermath)
	case startsNodes.MatchString(line):
		noteFault(line, began, 0)
	}
}

// Disturb says that the test is about to cause a fault which the lab cannot see, such as a signal to an agent.
func (l *Lab) Disturb() { noteFault(l.Dir, time.Now(), aftermath) }

// Disturb is like Lab.Disturb.
func (n *SoleNode) Disturb() { noteFault(n.Dir, time.Now(), aftermath) }

// Disturb says that the test is about to cause a fault which the machines cannot see, such as a firewall rule.
func (s *Machines) Disturb() {
	if len(s.Nodes) > 0 { // only their logs are watched
		noteFault(s.Nodes[0].Dir, time.Now(), aftermath)
	}
}

// watch searches the logs of one swarm for surprises.
type watch struct {
	mu sync.Mutex
	// dirs are the directories of its nodes, and logs their log files.
	dirs, logs []string
	reported   []string
}

func (w *watch) add(dir, log string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dirs, w.logs = append(w.dirs, dir), append(w.logs, log)
}

// surprises returns the log lines of the surprises that it has not returned before.
func (w *watch) surprises() (lines []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, path := range w.logs {
		log, _ := os.ReadFile(path) // a node that never ran has none
		for _, match := range reaction.FindAllStringSubmatch(string(log), -1) {
			at, err := time.Parse(time.RFC3339, match[1])
			if (err != nil || !w.caused(at)) && !slices.Contains(w.reported, match[0]) {
				lines = append(lines, match[0])
			}
		}
	}
	w.reported = append(w.reported, lines...)
	return lines
}

// caused reports whether a fault of the test explains a log line with this time.
func (w *watch) caused(at time.Time) bool {
	faults.Lock()
	defer faults.Unlock()
	return slices.ContainsFunc(faults.all, func(f fault) bool {
		return !at.Before(f.from) && !at.After(f.until) &&
			slices.ContainsFunc(w.dirs, func(dir string) bool { return strings.Contains(f.target, dir) })
	})
}

func (w *watch) report(t testing.TB) {
	for _, line := range w.surprises() {
		warn(t, "the test did not cause this: "+line)
	}
}

// Surprises returns the log lines of new elections and nodes that went down, if the test did not cause them. Lines that
// it has returned are not reported again when the test ends.
func (l *Lab) Surprises() []string { return l.watch.surprises() }

// Surprises is like Lab.Surprises.
func (s *Machines) Surprises() []string { return s.watch.surprises() }

// warn adds a line to the summary of the run (tools/testrunner), even if the test passes.
func warn(t testing.TB, text string) { fmt.Fprintln(t.Output(), "lab warning:", text) }
