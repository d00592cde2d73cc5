package snapshot

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
)

const second, third = "000000000001000-b", "000000000002000-a"

func generationIn(t *testing.T, dir, swarmID, generation string) *OffSite {
	t.Helper()
	o, err := ParseOffSiteOf([]byte(snapshottest.Key+"directory="+dir), swarmID, generation)
	check(t, err)
	return o
}

// backupOf returns the beginning of a state backup.
func backupOf(node string, index uint64, at time.Time) []byte {
	return fmt.Appendf(nil, "meshswarm backup 1\n{\"About\":{\"NodeID\":%q,\"Index\":%d,\"Time\":%q}}\n", node, index,
		at.Format(time.RFC3339))
}

func contentOf(t *testing.T, dir string) map[string]string {
	content := map[string]string{}
	check(t, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
		data, _ := os.ReadFile(name) // a directory has none
		content[name] = string(data)
		return err
	}))
	return content
}

func TestReplacedSwarmChangesNothing(t *testing.T) {
	ctx, dir, p := t.Context(), t.TempDir(), newPostgres(t, newDir(t))
	holderOf := func(generation string) *Repository {
		r, err := OpenGrant(generationIn(t, dir, "swarm", generation).Grant("set", OwnKey), "set")
		check(t, err)
		return r
	}
	for range 2 {
		copyTo(t, holderOf(second), p.holder, p.snapshot(1, p.start).ID)
	}
	p.write([]byte("a commit"))
	batch, err := p.holder.WALFrom(ctx, p.start.Run, 0)
	check(t, err)

	check(t, generationIn(t, dir, "swarm", third).Claim(ctx))
	before := contentOf(t, dir)

	for _, generation := range []string{"", second, "000000000001500-unclaimed"} {
		_, copying := Copy(ctx, holderOf(generation), p.holder, p.snapshot(1, p.start).ID)
		for what, err := range map[string]error{
			"a snapshot": copying,
			"WAL":        holderOf(generation).PushWAL(ctx, batch),
			"pruning":    holderOf(generation).Prune(ctx, Retention{Epoch: 1, Now: noon}),
			"a backup":   generationIn(t, dir, "swarm", generation).PutBackup(ctx, "swarm", noon, []byte("state")),
		} {
			if !errors.Is(err, ErrReplaced) {
				t.Errorf("%s of generation %q: %v, want ErrReplaced", what, generation, err)
			}
		}
	}
	if !maps.Equal(before, contentOf(t, dir)) {
		t.Error("a replaced swarm has changed the store")
	}

	check(t, generationIn(t, dir, "neighbor", "").PutBackup(ctx, "neighbor", noon, []byte("state")))
}

// A store without an owner acts like 0.6: it ignores claims, and writes and prunes under the first generation's names.
func TestSuccessorOutlastsSwarmWithoutGenerations(t *testing.T) {
	old := newImageWorld(t)
	first := old.backUp("v1")
	check(t, old.put(imageOf("v1", "base", "one")))

	next := &imageWorld{t, generationIn(t, old.dir, "swarm", second), old.dir, old.now, Uploads{}}
	own := next.backUp("v1")
	check(t, errors.Join(next.prune(), next.verify(own), next.verify(first)))

	inherited, err := next.open().Open("v1")
	check(t, err)
	check(t, next.put(inherited))

	for range 12 {
		old.now = old.now.Add(24 * time.Hour)
		old.backUp()
		check(t, old.prune())
	}

	all, err := old.Backups(t.Context())
	check(t, err)
	if all[0] != own || all[1].Generation != "" {
		t.Errorf("the backups are %+v, want the successor's first, and then the others", all)
	}
	check(t, next.verify(own))
	if got := old.objects("layers"); len(got) != 2 {
		t.Errorf("the layers are %v, want only the successor's two", got)
	}
}

func TestCheckNewest(t *testing.T) {
	for name, c := range map[string]struct {
		own, written, writer string
		index                uint64
		want                 error
	}{
		"its own":                       {writer: "manager", index: 200},
		"a later generation":            {written: second, writer: "manager", want: ErrReplaced},
		"an earlier generation":         {own: second, writer: "manager", want: ErrForeignBackup},
		"a successor that 0.6 has made": {writer: "other", index: 200, want: ErrReplaced},
		"the predecessor of such a one": {writer: "other", index: 50, want: ErrForeignBackup},
	} {
		o := generationIn(t, t.TempDir(), "swarm", c.written)
		check(t, o.PutBackup(t.Context(), "swarm", noon, backupOf(c.writer, c.index, noon)))

		own := Swarm{ID: "swarm", Generation: c.own, Managers: []string{"manager"}, Index: 100}
		if err := o.CheckNewest(t.Context(), own); !errors.Is(err, c.want) {
			t.Errorf("the newest backup is %s: got %v, want %v", name, err, c.want)
		}
	}
}
