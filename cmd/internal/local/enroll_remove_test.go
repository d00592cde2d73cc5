package local

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestCheckNoMember(t *testing.T) {
	const other, unread = "the node of /srv", "its membership cannot be read"
	plain, forced, named := enroll.Removal{}, enroll.Removal{Force: true}, enroll.Removal{DataDir: "/named"}
	for name, c := range map[string]struct {
		r                         enroll.Removal
		socket, file, other, want string
	}{
		"in no swarm":                {plain, "/s", "log", "", "<nil>"},
		"a damaged certificate":      {forced, "/s", "certificates/swarm-node.crt", "", unread},
		"a lost certificate":         {forced, "/s", "raft/log", "", unread},
		"no node":                    {plain, "", "log", "", "with --data-dir, or if"},
		"no node, by force":          {forced, "", "log", "", "<nil>"},
		"a node elsewhere":           {forced, "", "log", other, other},
		"an old node beside another": {plain, "/s", "log", other, other},
		"the named one of two":       {named, "/s", "log", other, "<nil>"},
		"a wrong name":               {named, "", "log", other, other},
	} {
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, c.file), "damaged")
		err := checkNoMember(c.r, dir, nodelock.Owner{Socket: c.socket}, agent.ReadLastMembership(dir), c.other)
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %s", name, err, c.want)
		}
	}
}

func TestNodeAt(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/GET"+api.RouteMachine.Path+".json", `{"DataDir":"/srv"}`)
	node, err := nodetest.Start(dir+"/s", dir)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Stop()
	for _, c := range [][3]string{{"/s", "/d", "the node of /srv"}, {"/s", "/srv", ""}, {"/none", "/d", ""}} {
		if got := nodeAt(t.Context(), dir+c[0], c[1]); got != c[2] {
			t.Errorf("%q: %q", c, got)
		}
	}
}
