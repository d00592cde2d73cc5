package executor

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/client"
)

func TestInspectWhileTheProcessExits(t *testing.T) {
	for failures, succeeds := range []bool{true, true, false} {
		var asked atomic.Int32
		engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if int(asked.Add(1)) <= failures {
				http.Error(w, "read /proc/7/cgroup: no such process", http.StatusInternalServerError)
				return
			}
			_, _ = io.WriteString(w, `{"Id": "c"}`)
		}))
		defer engine.Close()
		api, err := client.NewClientWithOpts(client.WithHost("tcp://" + engine.Listener.Addr().String()))
		if err != nil {
			t.Fatal(err)
		}
		defer api.Close()
		if _, err := assemble(Config{Client: api}).containers.inspect(t.Context(), "c"); (err == nil) != succeeds {
			t.Errorf("after %d failures: %v", failures, err)
		}
	}
}
