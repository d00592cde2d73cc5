package allowlist

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/raft/state"
)

func TestTextKeepsKnownMessages(t *testing.T) {
	for _, message := range []string{
		"", "task: non-zero exit (3)", "node2 is at it: preparing", "service web not found",
		"update paused due to failure or early termination of task q1w2",
		state.UnreachableMessage, "unreachable: node node2 is down; " + state.WhyHookWaits,
		"failure of pre_start task q1w2, which had not finished after 10m0s",
		"no suitable node (insufficient resources on 3 nodes: 8GiB of memory)",
		"ended (failed: task: non-zero exit (1)) and is not restarted: the 3 attempts are used up",
		"has nodes for only 0 of 1 copies: the swarm has no further node", state.SetDNSProvider,
		"update paused due to task q1w2, which was not running after 10s: it " +
			state.ProbeResult{Route: "a.test/api", Port: 80, Failure: "500 Internal Server Error"}.Message().String(),
		"update rolled back due to a site's new port, which was not ready after 3s: task q1w2 " +
			state.ProbeResult{Route: "*.a.test", Port: 80, Failure: state.NoResponse}.Message().String(),
		"a site stays on its former port, because a task does not listen on port 81",
		"current", "current; rollback to 2", "superseded by deploy 8",
		"undone except for shop_db, shop_kv; service shop_web: update paused",
		"undone; service shop_web: update paused",
		"rollback to 2; service shop_web: failure of pre_start task q1w2",
	} {
		if got := Text(message); got != message {
			t.Errorf("%q became %q", message, got)
		}
	}
}

// TestText: the known beginning of a message and its cause are left, and nothing of what it quotes.
func TestText(t *testing.T) {
	const unhealthy = "task: non-zero exit (137): dockerexec: unhealthy container: the health check exited with 1"
	const noNode = "no suitable node (scheduling constraints not satisfied on 3 nodes"
	const noImage = "image reg.example/web:1: not on this node and cannot be pulled"
	const before = "the command meshswarm.volumes.before of service db: exit code 2"
	for _, c := range []struct{ message, want string }{
		{"hunter2", ""},
		{"startedhunter2", ""},
		{"dial tcp hunter2:80: connect: connection refused", "connection refused"},
		{`start container: exec: "hunter2": executable file not found`, "start container: executable file not found"},
		{"start container: service hunter2: bad", "start container"},
		{unhealthy + ": hunter2", unhealthy},
		{unhealthy + ": secret hunter2 not found", unhealthy + ": not found"},
		{"is not healthy yet: the health check exited with 7: hunter2",
			"is not healthy yet: the health check exited with 7"},
		{"post_start failed: hunter2: exit code 3: node hunter2 is down", "post_start failed: exit code 3"},
		{"post_start failed: sh: exit code 3: exit code 123456", "post_start failed: exit code 3"},
		{"pre_stop failed: hunter2 has not finished after 10s", "pre_stop failed: has not finished"},
		{before + ": hunter2", before},
		{noNode + ": node.labels.down == hunter2)", noNode + ")"},
		{noImage + ": login hunter2: manifest unknown", noImage + ": manifest unknown"},
	} {
		want := strings.TrimSpace(c.want + " " + Hidden)
		if got := Text(c.message); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if again := Text(want); again != want {
			t.Errorf("filtered twice: %q, want %q", again, want)
		}
	}
}

func TestUnquoted(t *testing.T) {
	for message, want := range map[string]string{
		"PUT /bucket: 403": "PUT /bucket: 403",
		"copy data: the command meshswarm.volumes.before of service db: exit code 1: hunter2 start container": "copy " +
			"data: the command meshswarm.volumes.before of service db: exit code 1 " + Hidden,
		"stopped a task even though its pre_stop failed: hunter2": "stopped a task even though its pre_stop failed " +
			Hidden,
	} {
		if got := Unquoted(message); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
