package managers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// rejected is a variable for which each node of a lab rejects a task, before it makes a container.
const rejected = `X={{if eq .Node.Hostname "node1" "node2" "node3"}}{{slice .Node.Hostname 50}}{{end}}`

// TestNotifications breaks more and more of a swarm, beside webhooks that fail and stall.
func TestNotifications(t *testing.T) {
	r, l := lab.NewReceiver(t), lab.New(t, 3, 3)
	l.DetectFailures(t)
	r.Add(t, l, 2, "ops", "--grace", "3s")
	r.Add(t, l, 3, "alive", "--ping", "1s")
	r.Add(t, l, 1, "stalls", "--grace", "1s")
	r.Add(t, l, 1, "fails", "--ping", "1s")

	l.Deploy(t, lab.Unwatched, "--name", "web", "--replicas", "2", "--update-delay", "4s", images.Probe)
	l.On(t, 1, "service", "update", "--env-add", "A=1", "web")
	l.On(t, 1, "service", "create", "--detach", "--name", "crash", images.Probe, "/probe", "fail", "3")
	l.On(t, 1, "service", "create", "--detach", "--name", "hundred", "--replicas", "100", "--env", rejected,
		"--restart-delay", "1h", images.Probe)
	r.Await(t, "ops", "begun service crash ")
	r.Await(t, "ops", "begun service hundred runs 0 of 100 tasks")
	r.Await(t, "ops", "begun swarm cannot send notifications to webhook fails: it answers 500")
	r.None(t, "ops", "begun service web")
	checkAddressIsHidden(t, l)
	l.On(t, 1, "notify", "test", "ops")
	l.On(t, 1, "notify", "rm", "fails")
	l.On(t, 1, "service", "rm", "crash", "web")
	r.Await(t, "ops", "over service crash ")

	leader := l.Leader(t, 1)
	last, other := 1+leader%3, 1+(leader+1)%3
	l.Control(t, "kill", fmt.Sprint("node", leader))
	r.Await(t, "ops", fmt.Sprintf("begun node node%d ", leader))
	if lines := r.Lines("ops", "begun service hundred"); len(lines) != 1 {
		t.Errorf("a hundred failing tasks, under two leaders, were reported as %q", lines)
	}
	lab.Eventually(t, time.Minute, "a ping of the new leader", func() error {
		if got := r.Got("alive"); len(got) == 0 || got[len(got)-1].Event != "ping" ||
			got[len(got)-1].Manager == fmt.Sprint("node", leader) {
			return fmt.Errorf("there are %v", got)
		}
		return nil
	})

	const lost = "swarm has no leader"
	lab.Eventually(t, time.Minute, "the end of a slow election's report", func() error {
		if len(r.Lines("ops", "begun "+lost)) != len(r.Lines("ops", "over "+lost)) {
			return fmt.Errorf("there are %q", r.Lines("ops", ""))
		}
		return nil
	})
	before := len(r.Lines("ops", "begun "+lost))
	awaitMore := func(prefix string) {
		lab.Eventually(t, 2*time.Minute, prefix, func() error {
			if len(r.Lines("ops", prefix)) <= before {
				return fmt.Errorf("there are %q", r.Lines("ops", ""))
			}
			return nil
		})
	}
	l.Control(t, "kill", fmt.Sprint("node", other))
	awaitMore("begun " + lost)
	l.Control(t, "start", fmt.Sprint("node", other), fmt.Sprint("node", leader))
	awaitMore("over " + lost)
	r.Await(t, "ops", fmt.Sprintf("over node node%d ", leader))
	if lines := r.Lines("ops", "over service hundred"); len(lines) > 0 {
		t.Errorf("a problem that lasts was reported as over: %q", lines)
	}

	l.On(t, last, "service", "rm", "hundred")
	l.On(t, last, "notify", "rm", "stalls")
}

// checkAddressIsHidden looks for the webhooks' addresses in all that mentions them, and on the nodes' disks.
func checkAddressIsHidden(t *testing.T, l *lab.Lab) {
	t.Helper()
	all, err := l.Run("-H", l.Socket(2), "notify", "test", "fails")
	if err == nil {
		t.Errorf("the test of a webhook that fails succeeds: %s", all)
	}
	for _, line := range []string{"status", "notify ls", "notify ls --format json", "access log"} {
		out := l.On(t, 1, strings.Fields(line)...)
		all += out
		if !strings.Contains(out, "fails") {
			t.Errorf("%s does not name the webhook:\n%s", line, out)
		}
	}
	if strings.Contains(all, lab.WebhookToken) {
		t.Errorf("an address is shown:\n%s", all)
	}
	if files, _ := lab.Command("grep", nil, "-rlsD", "skip", lab.WebhookToken, l.Dir); files != "" {
		t.Errorf("an address is in %s", files)
	}
}

// BenchmarkNotifications measures how long it takes until a crash loop and a dead node are reported, with the default
// grace time and a receiver that refuses its first request. More than 30 s fail.
func BenchmarkNotifications(b *testing.B) {
	r, l := lab.NewReceiver(b), lab.New(b, 2, 1)
	r.Add(b, l, 1, "stalls")
	longest := map[string]time.Duration{}
	for i := range b.N {
		name := fmt.Sprint("crash", i)
		measure := func(unit, prefix string, args ...string) {
			r.Add(b, l, 1, unit+name)
			start := time.Now()
			if out, err := l.Run(args...); err != nil {
				b.Fatalf("%v: %v\n%s", args, err, out)
			}
			r.Await(b, unit+name, prefix)
			longest[unit] = max(longest[unit], time.Since(start))
			l.On(b, 1, "notify", "rm", unit+name)
		}
		measure("crash-loop", "begun service "+name+" ", "-H", l.Socket(1), "service", "create", "--detach",
			"--name", name, images.Probe, "/probe", "fail", "3")
		l.On(b, 1, "service", "rm", name)
		measure("dead-node", "begun node node2 ", "lab", "kill", "--dir", l.Dir, "node2")
		if out, err := l.Run("lab", "start", "--dir", l.Dir, "node2"); err != nil {
			b.Fatalf("start: %v\n%s", err, out)
		}
	}
	for unit, took := range longest {
		b.ReportMetric(took.Seconds(), "s/"+unit)
		if took > 30*time.Second {
			b.Errorf("%s: reported after %s", unit, took)
		}
	}
}
