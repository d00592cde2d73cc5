package diskspace

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/volume"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

const mib, gib = 1 << 20, 1 << 30

// machine is a disk with an engine, of which all images are unneeded. An image is listed once it has no child.
type machine struct {
	mu                       sync.Mutex
	size, free, cache        int64
	engineCache, uploads     int64
	fetched, others          []image.Summary
	doubt                    error
	hasBuilt                 bool
	stuck                    bool // Collect does not return
	rounds, roundsWhileTight int
}

func (m *machine) keeper(t *testing.T) *Keeper {
	disks := func() []api.Disk {
		m.mu.Lock()
		defer m.mu.Unlock()
		return []api.Disk{{Size: uint64(m.size), Free: uint64(m.free)}}
	}
	return New(Config{
		DataDir: t.TempDir(), Disks: disks, CacheDisks: disks, Images: m, Engine: m, ShrinkCache: m.shrink,
		SweepUploads:      m.sweepUploads,
		HasBuilt:          func() bool { return m.hasBuilt },
		SandboxRepository: "meshswarm/sandbox", Logger: slog.New(slog.DiscardHandler),
	})
}

// with calls do when Run is waiting.
func (m *machine) with(do func()) {
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	do()
}

func (m *machine) shrink(bytes int64) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	bytes = min(bytes, m.cache)
	m.cache, m.free = m.cache-bytes, m.free+bytes
	return bytes
}

func (m *machine) sweepUploads(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	bytes = min(bytes, m.uploads)
	m.uploads -= bytes
	m.free += bytes
}

func (m *machine) Collect(ctx context.Context, tight bool, _ time.Time) error {
	if m.stuck {
		<-ctx.Done()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rounds++
	if tight {
		m.roundsWhileTight++
	}
	return nil
}

func (m *machine) Unneeded(context.Context) (fetched, others []image.Summary, _ error) {
	if m.doubt != nil {
		return nil, nil, m.doubt
	}
	hasChild := func(i image.Summary) bool {
		return slices.ContainsFunc(m.others, func(child image.Summary) bool { return child.ParentID == i.ID })
	}
	return slices.Clone(m.fetched), slices.DeleteFunc(slices.Clone(m.others), hasChild), nil
}

func (m *machine) ImageRemove(_ context.Context, name string, _ image.RemoveOptions) ([]image.DeleteResponse, error) {
	for _, list := range []*[]image.Summary{&m.fetched, &m.others} {
		if i := slices.IndexFunc(*list, func(i image.Summary) bool { return i.ID == name }); i >= 0 {
			m.free += (*list)[i].Size
			*list = slices.Delete(*list, i, i+1)
			return []image.DeleteResponse{{Deleted: name}}, nil
		}
	}
	return nil, errdefs.ErrNotFound
}

func (m *machine) BuildCachePrune(context.Context, build.CachePruneOptions) (*build.CachePruneReport, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.engineCache, m.free = 0, m.free+m.engineCache
	return &build.CachePruneReport{}, nil
}

func (m *machine) DiskUsage(context.Context, types.DiskUsageOptions) (u types.DiskUsage, _ error) {
	for _, i := range slices.Concat(m.fetched, m.others) {
		u.Images = append(u.Images, &i)
		u.LayersSize += i.Size
	}
	u.BuildCache = []*build.CacheRecord{{Size: m.engineCache}, {Size: gib, Shared: true}}
	u.Containers = []*container.Summary{{SizeRw: mib}}
	u.Volumes = []*volume.Volume{{UsageData: &volume.UsageData{Size: gib}}, {UsageData: &volume.UsageData{Size: -1}}}
	return u, nil
}

func running(t *testing.T, k *Keeper) {
	var run sync.WaitGroup
	run.Go(func() { _ = k.Run(t.Context()) })
	t.Cleanup(run.Wait)
}

func TestCacheMakesWay(t *testing.T) {
	for name, tt := range map[string]struct {
		size, free, wantCache int64
		tight                 bool
	}{
		"there is room":                 {size: 20 * gib, free: 4 * gib, wantCache: gib},
		"a little is missing":           {size: 20 * gib, free: 3*gib - 100*mib, wantCache: gib - 100*mib},
		"more is missing than it has":   {size: 20 * gib, free: gib, tight: true},
		"a large disk keeps it":         {size: 1000 * gib, free: 10 * gib, wantCache: gib, tight: true},
		"builds need more than a share": {size: 2 * gib, free: 412 * mib, wantCache: gib - 100*mib},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				m := &machine{size: tt.size, free: tt.free, cache: gib, engineCache: gib}
				running(t, m.keeper(t))
				<-time.After(checkEvery)
				m.with(func() {
					if m.cache != tt.wantCache {
						t.Errorf("the cache has %d MiB, want %d", m.cache/mib, tt.wantCache/mib)
					}
				})
				<-time.After(roundEvery)
				m.with(func() {
					if m.rounds == 0 || m.rounds > 2 || (m.roundsWhileTight > 0) != tt.tight {
						t.Errorf("%d rounds, %d of them tight", m.rounds, m.roundsWhileTight)
					}
					if m.engineCache == 0 {
						t.Error("Docker's cache was pruned")
					}
				})
			})
		})
	}
}

func TestUploadsGoFirst(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		m := &machine{size: 20 * gib, free: 3*gib - mib, cache: gib, uploads: 3 * mib}
		k := m.keeper(t)
		running(t, k)
		k.MakeRoom(t.Context())
		if m.uploads != 2*mib || m.cache != gib || k.Spare() != 0 {
			t.Errorf("uploads have %d bytes, the build cache %d, and %d are spare, want 2 MiB, 1 GiB and none",
				m.uploads, m.cache, k.Spare())
		}
	})
}

// Docker's cache goes only if deploys have filled it, and the node's own caches are not enough.
func TestEngineCacheGoesLast(t *testing.T) {
	for ownCache, want := range map[int64]int64{4 * gib: gib, mib: 0} {
		bubbletest.Test(t, func(t *testing.T) {
			m := &machine{size: 20 * gib, cache: ownCache, engineCache: gib, hasBuilt: true}
			k := m.keeper(t)
			running(t, k)
			k.MakeRoom(t.Context())
			if m.engineCache != want {
				t.Errorf("beside a cache of %d bytes, Docker's has %d", ownCache, m.engineCache)
			}
		})
	}
}

// A grace period of a minute must not begin only when the space is needed.
func TestRoundsFollowAFillingDisk(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		m := &machine{size: 20 * gib, free: 5 * gib}
		running(t, m.keeper(t))
		for range 5 {
			m.with(func() { m.free -= 2 * notableDrop })
			<-time.After(checkEvery)
		}
		m.with(func() {
			if m.rounds != 5 || m.roundsWhileTight > 0 {
				t.Errorf("%d rounds, %d of them tight", m.rounds, m.roundsWhileTight)
			}
		})
	})
}

func TestMakeRoom(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		m := &machine{size: 20 * gib, free: 4 * gib, cache: gib}
		k := m.keeper(t)
		running(t, k)
		k.MakeRoom(t.Context())
		m.with(func() { m.free = 0 })
		k.MakeRoom(t.Context())
		if m.rounds != 1 || m.cache != 0 {
			t.Errorf("%d rounds have left a cache of %d bytes", m.rounds, m.cache)
		}
		m.with(func() { m.stuck = true })
		began := time.Now()
		k.MakeRoom(t.Context())
		if waited := time.Since(began); waited != buildPatience {
			t.Errorf("a build has waited %v for silent managers", waited)
		}
	})
}

func filledMachine() *machine {
	return &machine{
		size: 20 * gib, free: gib, cache: 100 * mib, engineCache: 200 * mib,
		fetched: []image.Summary{{ID: "fetched", RepoTags: []string{"redis:7"}, Size: 10 * mib}},
		others: []image.Summary{
			{ID: "loaded", RepoTags: []string{"mine:1"}, Size: 20 * mib},
			{ID: "sandbox", RepoTags: []string{"localhost/meshswarm/sandbox:1"}},
			{ID: "parent", Size: 4 * mib}, {ID: "untagged", ParentID: "parent", Size: mib},
		},
	}
}

func TestPrune(t *testing.T) {
	for name, tt := range map[string]struct {
		all   bool
		doubt error
		want  api.Pruned
	}{
		"the user's image stays": {want: api.Pruned{Freed: 315 * mib, UsersImages: 1}},
		"all":                    {all: true, want: api.Pruned{Freed: 335 * mib}},
		"in doubt, only caches go": {
			all: true, doubt: errors.New("doubt"),
			want: api.Pruned{Freed: 300 * mib, Errors: []string{"remove images: doubt"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := filledMachine()
			m.doubt = tt.doubt
			got, err := m.keeper(t).Prune(t.Context(), tt.all)
			tt.want.Free = gib + tt.want.Freed
			if diff := cmp.Diff(tt.want, got); err != nil || diff != "" {
				t.Errorf("%v (-want +got):\n%s", err, diff)
			}
		})
	}
}

func TestPruneImages(t *testing.T) {
	m := filledMachine()
	got, err := m.keeper(t).PruneImages(t.Context(), func(i image.Summary) bool { return i.ID == "loaded" })
	want := image.PruneReport{ImagesDeleted: []image.DeleteResponse{{Deleted: "loaded"}}, SpaceReclaimed: 20 * mib}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v (-want +got):\n%s", err, diff)
	}
}

func TestUsage(t *testing.T) {
	m := filledMachine()
	k := m.keeper(t)
	for _, name := range []string{"snapshots", "raft", "logs"} {
		if err := os.WriteFile(filepath.Join(k.cfg.DataDir, name), []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got := k.Usage(t.Context())
	small, _ := sizeOf(filepath.Join(k.cfg.DataDir, "raft"))
	want := api.DiskUsage{
		Disks: k.cfg.Disks(), Images: 35 * mib, Containers: mib, BuildCache: 200 * mib, Volumes: gib,
		Snapshots: small, Logs: small, Raft: small, Other: 18*gib - 236*mib - 3*small, Reclaimable: 211 * mib,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	m.doubt = errors.New("doubt")
	got = k.Usage(t.Context())
	if got.Reclaimable != 200*mib || !strings.HasSuffix(strings.Join(got.Warnings, ""), "doubt") {
		t.Errorf("in doubt: %+v", got)
	}
}
