package local

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
)

func TestUpNotesAMovedNode(t *testing.T) {
	o := NewUpOptions()
	o.DataDir = t.TempDir()
	const lock = `{"PID": 1, "Machine": {"Name": "h1.test", "ID": "other"}}`
	if err := os.WriteFile(filepath.Join(o.DataDir, "lock"), []byte(lock), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	err := checkMachine(&command.Program{Err: &out}, o, leaveAlone)
	for _, want := range []string{"takes over the node that has last run on h1.test", "needs its own node"} {
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%v, %q, want %q", err, &out, want)
		}
	}

	const isRoot = false
	if err := checkNotMoved(o.DataDir, isRoot); err == nil || !strings.Contains(err.Error(), "last run on h1.test") {
		t.Errorf("`node add` gets %v, want a refusal", err)
	}
}

func TestJoinWithAMovedNode(t *testing.T) {
	last := nodelock.Owner{Machine: nodelock.Machine{Name: "h1"}, Moved: true}
	for by, want := range map[takeOverBy]string{
		{attended: true}:                    "note: this machine takes over",
		{namesDir: true}:                    "choose another --data-dir",
		{mayBeShared: true}:                 "error: the node of /d has last run on h1, which may share",
		{mayBeShared: true, namesDir: true}: "note: this machine takes over",
		{joinsAgain: true}:                  "--join adds no new node",
		{joinsAgain: true, attended: true}:  "error: the data directory has the node that has last run on h1",
	} {
		var out strings.Builder
		if err := announceTakeOver(&out, "/d", last, by); err != nil {
			out.WriteString("error: " + err.Error())
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("%+v: %q, want %q", by, &out, want)
		}
	}
}
