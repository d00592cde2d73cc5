package volume

import (
	"context"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
	"github.com/meshswarm/meshswarm/state"
)

func TestIsSameChange(t *testing.T) {
	type change = state.HolderChange
	nodes := []swarm.Node{
		{ID: "db12", Description: swarm.NodeDescription{Hostname: "app"}},
		{ID: "ef34", Description: swarm.NodeDescription{Hostname: "db"}},
	}
	for name, c := range map[string]struct {
		edit func(running, asked *change)
		want bool
	}{
		"any node":         {func(_, _ *change) {}, true},
		"the node's name":  {func(_, asked *change) { asked.To = "app" }, true},
		"the node's ID":    {func(_, asked *change) { asked.To = "db1" }, true},
		"another zone":     {func(_, asked *change) { asked.Until = asked.Until.In(time.FixedZone("", 3600)) }, true},
		"another node":     {func(_, asked *change) { asked.To = "db" }, false},
		"another snapshot": {func(_, asked *change) { asked.Snapshot = "b" }, false},
		"the newest":       {func(_, asked *change) { asked.Snapshot, asked.Until = "", time.Time{} }, false},
		"another time":     {func(_, asked *change) { asked.Until = asked.Until.Add(time.Second) }, false},
		"in place":         {func(_, asked *change) { asked.Kind = state.ChangeRestore }, false},
		"automatic":        {func(running, _ *change) { running.ByHand = false }, false},
		"cancelled":        {func(running, _ *change) { running.Err = "it was cancelled" }, false},
		"only the base of a finished restore": {func(running, asked *change) {
			running.Done, running.Until, asked.Until = true, time.Time{}, time.Time{}
		}, false},
	} {
		asked := change{Kind: state.ChangeFailover, Snapshot: "a", Until: time.Unix(1e9, 0).UTC()}
		running := asked
		running.ByHand, running.To = true, "db12"
		c.edit(&running, &asked)
		if got := isSameChange(&running, asked, nodes); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// interrupter cancels a command when that prints its progress.
type interrupter context.CancelFunc

func (cancel interrupter) Write(b []byte) (int, error) {
	cancel()
	return len(b), nil
}

func TestInterruptSaysHowToGoOn(t *testing.T) {
	const set = `"Holder": "lost", "Keepers": ["n"], "Users": [{"Service": "app"}]`
	dir := t.TempDir()
	for path, answer := range map[string]string{
		"GET/nodes":           `[]`,
		"GET/meshswarm/stats": `{"VolumeSets": [{"Volumes": ["a"], ` + set + `}, {"Volumes": ["b"], ` + set + `}]}`,

		"POST/meshswarm/volumes/a/failover": `{"Change": {"Kind": "failover", "ByHand": true}}`,
		"POST/meshswarm/volumes/a/restore":  `{"Change": {"Kind": "restore", "ByHand": true}}`,
	} {
		file := filepath.Join(dir, path+".json")
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(answer), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	manager := httptest.NewServer(nodetest.New(dir))
	defer manager.Close()
	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + manager.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	all := func(ctx context.Context, p *command.Program) error { return restoreAll(ctx, p, node, "") }
	inPlace := func(ctx context.Context, p *command.Program) error {
		return restoreInPlace(ctx, p, node, "a", snapshotChoice{id: "0123456789ab"})
	}
	for want, run := range map[string]func(context.Context, *command.Program) error{
		"the same command follows it, and `meshswarm volume move --cancel a` ends it": all,
		"the restore of b has not begun: run the same command again":                  all,
		"the same command follows it. Afterwards, that would restore a once more":     inPlace,
	} {
		ctx, cancel := context.WithCancel(t.Context())
		err := run(ctx, &command.Program{Out: io.Discard, Err: interrupter(cancel)})
		cancel()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
