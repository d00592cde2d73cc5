package status

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestAllProblemsArePrinted(t *testing.T) {
	problems := make([]health.Problem, 40)
	problems[39].Text = "is the last"
	var out strings.Builder
	printProblems(&out, problems)
	if strings.Count(out.String(), "→") != 40 || !strings.Contains(out.String(), "is the last") {
		t.Errorf("got:\n%s", &out)
	}
}

func TestScreenFitsTheTerminal(t *testing.T) {
	got := screen("a line that is too long\nb  \nc\nd\ne\n", 20, 4)
	want := "\x1b[Ha line that is too…\x1b[K\nb\x1b[K\n… and 3 more lines\x1b[K\n\x1b[J"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A watch outlives a node that fails to answer, and prints only changes.
func TestWatchStatus(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	var looks atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		switch looks.Add(1) {
		case 1:
			http.Error(w, "not now", http.StatusServiceUnavailable)
		case 2, 3:
			w.Write([]byte(`{"Swarm": {"LocalNodeState": "locked"}}`))
		default:
			interrupt()
		}
	}))
	defer server.Close()
	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	var out strings.Builder
	p := &command.Program{Out: &out, Err: &out}
	if err := watchStatus(ctx, p, node, printStatus, true, 0); err != nil {
		t.Error(err)
	}
	const want = "error: Error response from daemon: not now\n\n" +
		"This node is not in a working swarm (locked): see `meshswarm doctor`.\n"
	if out.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", &out, want)
	}
}

func TestScreenKeepsTheReason(t *testing.T) {
	got := screen("error:   service web runs 0 of 1 tasks: größe\n", 31, 9)
	want := "\x1b[Herror:   service web runs 0 of\x1b[K\n         1 tasks: größe\x1b[K\n\x1b[J"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
