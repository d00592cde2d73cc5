package service

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// TestRunOutputResumes: output that breaks off, as it does when the leader changes, continues without a gap or a
// repetition. If the log has lost its beginning meanwhile, that is an error.
func TestRunOutputResumes(t *testing.T) {
	for name, tc := range map[string]struct {
		again, want string
		fails       bool
	}{
		"whole":   {"a\nb\nc\n", "a\nb\nc\n", false},
		"rotated": {"b\nc\nd\n", "a\nb\nd\n", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var asked atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				stdout := stdcopy.NewStdWriter(w, stdcopy.Stdout)
				if asked.Swap(true) {
					io.WriteString(stdout, tc.again)
					return
				}
				io.WriteString(stdout, "a\nb\n")
				w.(http.Flusher).Flush()
				panic(http.ErrAbortHandler)
			}))
			defer server.Close()
			node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()
			var out strings.Builder
			f := &runFollower{p: &command.Program{Out: &out, Err: io.Discard}, node: node}
			err = f.printLog(t.Context(), swarm.Task{ID: "t"})
			if out.String() != tc.want || (err != nil) != tc.fails {
				t.Errorf("printed %q, want %q; error: %v", &out, tc.want, err)
			}
		})
	}
}
