package health

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestShortage(t *testing.T) {
	const mb, gb = 1 << 20, 1 << 30
	short := strings.NewReplacer("node a has ", "", "node a ", "")
	disk := func(d api.Disk) api.NodeStats {
		d.Path = "/d"
		return api.NodeStats{Disks: []api.Disk{d}}
	}
	for name, c := range map[string]struct {
		stats api.NodeStats
		want  string // the beginning of the problem
	}{
		"no figures":            {},
		"a large disk at 99 %":  {stats: disk(api.Disk{Free: 20 * gb, Size: 2000 * gb})},
		"a small disk at 50 %":  {stats: disk(api.Disk{Free: 50 * mb, Size: 100 * mb})},
		"a usual disk at 92 %":  {disk(api.Disk{Free: 2 * gb, Size: 25 * gb}), "warning 2GiB of 25GiB"},
		"a small disk at 80 %":  {disk(api.Disk{Free: 400 * mb, Size: 2 * gb}), "warning 400MiB of"},
		"a full disk":           {disk(api.Disk{Size: 25 * gb}), "error 0B of 25GiB left on the disk"},
		"few inodes":            {disk(api.Disk{FreeInodes: 9000, Inodes: 1e6}), "warning 9000 of"},
		"no inodes":             {disk(api.Disk{Inodes: 1e6}), "error 0 of 1000000 inodes"},
		"read-only":             {disk(api.Disk{ReadOnly: true}), "error cannot write to /d"},
		"much memory at 95 %":   {stats: api.NodeStats{Memory: 61 * gb, MemoryTotal: 64 * gb}},
		"little memory at 85 %": {stats: api.NodeStats{Memory: 850 * mb, MemoryTotal: gb}},
		"little memory at 93 %": {api.NodeStats{Memory: 950 * mb, MemoryTotal: gb}, "warning 74MiB of"},
		"no memory":             {api.NodeStats{Memory: gb, MemoryTotal: gb}, "error 0B of 1GiB"},
	} {
		c.stats.ID = "id1"
		nodes := []swarm.Node{node("a", swarm.NodeStateReady, "")}
		got := lines(problemsOf(nodes, nil, nil, api.Stats{Nodes: []api.NodeStats{c.stats}}, now))
		if len(got) != min(len(c.want), 1) || !strings.HasPrefix(short.Replace(strings.Join(got, "")), c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
