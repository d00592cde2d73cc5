package traffic

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// recorded expects what TestSites has requested: app.test has the option log, and none.test has had no task.
func (s *sites) recorded(t *testing.T) {
	s.curl(t, 1, "503 1.1", "http://none.test:8380/%1B?token=secret")
	s.curl(t, 2, "503 1.1", "http://none.test:8380/last")
	shows := func(want string, args ...string) (out string) {
		t.Helper()
		lab.Eventually(t, time.Minute, fmt.Sprint(args), func() (err error) {
			out, err = s.Run(append([]string{"--host", s.Socket(1)}, args...)...)
			if !strings.Contains(out, want) {
				return fmt.Errorf("want %q in %s: %w", want, out, lab.ErrOr(err))
			}
			return err
		})
		return out
	}
	shows("none@node1 | 503 GET none.test/%1B dur=", "web", "logs", "none")
	shows("none@node2 | 503 GET none.test/last dur=", "web", "logs", "--status", "5xx", "--tail", "1")
	var last struct{ Site, Node, Path, Reason string }
	out := s.On(t, 1, "web", "logs", "none.test", "--since", "1h", "--grep", "%1B", "--tail", "1", "--format", "json")
	if err := json.Unmarshal([]byte(out), &last); fmt.Sprint(last) != "{none.test node1 /%1B no-task}" {
		t.Errorf("got %s: %v", out, err)
	}
	if out := shows("client=127.0.0.9", "web", "logs", "shop"); strings.Contains(out, "none.test") {
		t.Errorf("the stack has another service's requests:\n%s", out)
	}
	shows("service none is scaled to 0, so none.test answers with status 503", "status")

	viewer := filepath.Join(s.dir, "viewer.access")
	s.On(t, 1, "access", "add", "--role", "viewer", "--output", viewer, "vic")
	if out, err := s.Run("--host", viewer, "web", "logs", "shop"); err == nil || !strings.Contains(out, "--logs") {
		t.Errorf("a viewer without --logs gets %s", out)
	}
}
