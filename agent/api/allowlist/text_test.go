package allowlist

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/reason"
)

// TestStoredTextWithoutMarks: only the causes in such a message are left, and nothing of what it quotes.
func TestStoredTextWithoutMarks(t *testing.T) {
	const unhealthy = "task: non-zero exit (137): dockerexec: unhealthy container: the health check exited with 1"
	for _, c := range []struct{ message, want string }{
		{"hunter2", ""},
		{"startedhunter2", ""},
		{"started: hunter2", ""},
		{"dial tcp hunter2:80: connect: connection refused", "connection refused"},
		{`start container: exec: "hunter2": executable file not found`, "executable file not found"},
		{"start container: service hunter2: bad", ""},
		{unhealthy + ": hunter2", "the health check exited with 1"},
		{unhealthy + ": secret hunter2 not found", "the health check exited with 1: not found"},
		{"post_start failed: hunter2: exit code 3: node hunter2 is down", "exit code 3"},
		{"post_start failed: sh: exit code 3: exit code 123456", "exit code 3"},
		{"pre_stop failed: hunter2 has not finished after 10s", "has not finished"},
		{"no suitable node (scheduling constraints not satisfied on 3 nodes: node.labels.down == hunter2)", ""},
		{"image web:1: not on this node and cannot be pulled: login hunter2: manifest unknown", "manifest unknown"},
	} {
		want := strings.TrimSpace(c.want + " " + reason.Hidden)
		for _, text := range []string{c.message, want} { // filtering twice changes nothing
			if got := reason.Shown(reason.Table("").Of(text)); got != want {
				t.Errorf("%q is shown as %q, want %q", text, got, want)
			}
		}
	}
}

func TestUnquoted(t *testing.T) {
	for message, want := range map[string]string{
		"PUT /bucket: 403": "PUT /bucket: 403",
		"copy data: the command meshswarm.volumes.before of service db: exit code 1: hunter2 start container": "copy " +
			"data: the command meshswarm.volumes.before of service db: exit code 1 " + reason.Hidden,
		"stopped a task even though its pre_stop failed: hunter2": "stopped a task even though its pre_stop failed " +
			reason.Hidden,
	} {
		if got := Unquoted(message); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
