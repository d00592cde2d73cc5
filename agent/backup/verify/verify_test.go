package verify

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

const pgdata = "/var/lib/postgresql/data"

var archiveKey, _ = secrets.NewArchiveKey([]byte("correct horse battery"))

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

var firstRehearsal sync.Once

// inBubble runs a test on a virtual clock. The compressors that all tests share must be created outside of it.
func inBubble(t *testing.T, test func(*testing.T)) {
	firstRehearsal.Do(func() { newWorld(t).history().verify() })
	bubbletest.Test(t, test)
}

func noGaps(state.View) []state.BackupGap { return nil }

// world is a swarm with one database, and the directory with its backups.
type world struct {
	*testing.T
	Config
	dir         string
	now         time.Time
	holder      *snapshot.Repository
	offSite     *snapshot.Repository
	spec        *swarm.ContainerSpec
	files       []string // in the volume, in order
	newest      snapshot.Header
	policyStore string // the off-site store in the set's policy
	run         string
	next        int64
	walEnd      time.Time
	started     []Database
	others      []state.Object    // in the swarm's state
	labels      map[string]string // of the service
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, dir: t.TempDir(), now: time.Now().Add(-time.Hour).Truncate(time.Second), run: snapshot.NewRun(),
		holder: snapshot.OpenDir(t.TempDir(), "set"),
		files:  []string{"base", "global/", "global/pg_control", "pg_wal/"},
		spec: &swarm.ContainerSpec{Image: "postgres:17",
			Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: pgdata}}}}
	w.policyStore = state.SwarmStore
	w.Config = Config{
		Store: []byte(snapshottest.Key + "directory=" + w.dir), Progress: func(string) {},
		Gaps: noGaps, ImageGaps: noGaps,
		Open: func(a *secrets.Archive) (io.Reader, error) { return a.OpenWith(archiveKey.Key) },
		Start: func(_ context.Context, d Database, fill func(snapshot.Sink) error) Outcome {
			w.started = append(w.started, d)
			if err := fill(discard{}); err != nil {
				return Outcome{Declined: err.Error()}
			}
			return Outcome{Node: "node1"}
		},
	}
	w.offSite = must(snapshot.OpenGrant(w.store().Grant("set", snapshot.OwnKey), "set"))
	return w
}

func (w *world) store() *snapshot.OffSite { return must(snapshot.ParseOffSite(w.Store)) }

// snapshot uploads the files, with new content.
func (w *world) snapshot() {
	w.now = w.now.Add(time.Minute)
	out := must(w.holder.NewWriter(w.Context(), ""))
	defer out.Close()
	for _, name := range append([]string{""}, w.files...) {
		e := &snapshot.Entry{Path: strings.TrimSuffix("data/"+name, "/"), Type: snapshot.Dir, ModTime: w.now}
		data := make([]byte, 16<<10)
		if name != "" && !strings.HasSuffix(name, "/") {
			e.Type, e.Size = snapshot.File, int64(len(data))
			_, _ = rand.NewChaCha8([32]byte{byte(w.now.Minute()), name[0]}).Read(data)
		}
		check(out.Entry(e))
		if e.Size > 0 {
			check(out.Block(0, data))
		}
	}
	check(out.End())
	h := snapshot.Header{Epoch: 1, Time: w.now, Volumes: []snapshot.Volume{{Name: "data"}}}
	if slices.Contains(w.files, "pg_wal/") {
		h.WAL = &snapshot.WALStart{Run: w.run, Index: w.next, Dir: "data", Timeline: 1, SegmentSize: 1 << 20}
	}
	w.newest = must(out.Commit(h))
	must(snapshot.Copy(w.Context(), w.offSite, w.holder, w.newest.ID))
}

// wal uploads n objects of the WAL.
func (w *world) wal(n int) {
	for range n {
		w.now = w.now.Add(time.Minute)
		w.walEnd = w.now
		first := w.next
		w.next = must(w.holder.AppendWAL(w.Context(), w.run, first, w.now, uint64(1<<20+4*first), []byte("more")))
		check(w.offSite.PushWAL(w.Context(), must(w.holder.WALFrom(w.Context(), w.run, first))))
	}
}

// backUp uploads the swarm's state.
func (w *world) backUp() {
	w.now = w.now.Add(time.Second)
	service := &state.Service{ID: "db"}
	service.Spec.Name, service.Spec.TaskTemplate.ContainerSpec = "db", w.spec
	service.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
	service.Spec.Labels = w.labels
	secret := &state.Secret{ID: "pw"}
	secret.Spec.Name, secret.Spec.Data = "pw", []byte("secret")
	backups := &state.Backups{Volumes: true, Images: true, Last: w.now}
	view := state.New().View().With(append([]state.Object{
		&state.Cluster{ID: "swarm", Level: state.Level, Backups: backups}, service, secret,
		&state.VolumeSet{ID: "set", Volumes: []string{"data"}, Users: []state.VolumeUser{{Service: "db", Slot: 1}},
			Holder: "node", Policy: state.CopyPolicy{OffSite: w.policyStore},
			Copies: []state.VolumeCopy{{Node: state.OffSite, Snapshot: w.newest.ID, Taken: w.newest.Time,
				Following: true, WAL: w.walEnd}}},
	}, w.others...))
	var data bytes.Buffer
	out := must(secrets.NewArchive(&data, archiveKey, backup.Header{SwarmID: "swarm"}))
	check(view.Snapshot(out))
	check(out.Close())
	image := snapshot.Image{Names: []string{"shop_web:1"}, ID: "sha256:1"}
	check(w.store().PutBackupWithImages(w.Context(), "swarm", w.now, data.Bytes(), []snapshot.Image{image}))
	if w.Live == nil {
		w.upload(image)
	}
	w.Live = func() state.View { return view }
}

// upload uploads an image with one layer.
func (w *world) upload(image snapshot.Image) {
	const layer = "the layer's content"
	image.Root, image.Documents = image.ID, [][]byte{[]byte("{}")}
	image.Layers = []snapshot.Layer{{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(layer))), Size: 19}}
	from := &snapshot.ImageReader{Image: image,
		WriteLayer: func(_ context.Context, to io.Writer, _ string, offset int64) error {
			_, err := io.WriteString(to, layer[offset:])
			return err
		}}
	check(must(w.store().OpenImages(w.Context(), "swarm")).Put(w.Context(), from, snapshot.Uploads{}, w.now))
}

// history uploads two snapshots that each have three objects of WAL, and two backups.
func (w *world) history() *world {
	for range 2 {
		w.snapshot()
		w.wal(3)
		w.backUp()
	}
	return w
}

func (w *world) objects(pattern string) []string { return must(filepath.Glob(w.dir + "/" + pattern)) }

// verify returns the report, and fails the test if the rehearsal has changed the store.
func (w *world) verify() api.Rehearsal {
	list := func() (all []string) {
		for _, name := range slices.Concat(w.objects("*/*/*"), w.objects("*/*/*/*")) {
			all = append(all, fmt.Sprint(name, must(os.Stat(name)).ModTime()))
		}
		return all
	}
	before := list()
	report := must(Run(w.Context(), w.Config))
	if diff := cmp.Diff(before, list()); diff != "" {
		w.Errorf("the store has changed:\n%s", diff)
	}
	return report
}

// spoil changes a byte, which is counted from the end if at is negative.
func spoil(name string, at int) {
	data := must(os.ReadFile(name))
	data[(at+len(data))%len(data)] ^= 1
	check(os.WriteFile(name, data, 0o600))
}

func TestIntactBackupPasses(t *testing.T) {
	w := newWorld(t).history()
	report := w.verify()
	p := report.Parts[len(report.Parts)-1]
	if !report.Passed || p.Result != api.PartStarted || p.ID != w.newest.ID || len(p.Spans) != 1 {
		t.Fatalf("got %+v", report)
	}
	if want := w.newest.Time.Add(3 * time.Minute); !p.Time.Equal(want) || p.AgeSeconds < 60 {
		t.Errorf("the data is of %s and %v s old, want the end of the WAL, %s", p.Time, p.AgeSeconds, want)
	}
	if len(w.started) != 1 || w.started[0].Postgres != pgdata {
		t.Errorf("started %+v", w.started)
	}
}

func TestDamageIsNamed(t *testing.T) {
	one := func(w *world, pattern string) string { return w.objects(pattern)[0] }
	newestBackup := func(w *world) string { return w.objects("backups/*/*")[1] }
	// newPack uploads a snapshot, and returns its pack. That has the manifest before the files.
	newPack := func(w *world) string {
		old := w.objects("packs/*/*/*")
		w.snapshot()
		return slices.DeleteFunc(w.objects("packs/*/*/*"), func(n string) bool { return slices.Contains(old, n) })[0]
	}
	spoiled := func(name string, at int) string {
		spoil(name, at)
		return filepath.Base(name)
	}
	for name, harm := range map[string]func(*world) (want string){
		"damaged state": func(w *world) string { return "backup " + spoiled(newestBackup(w), 50) + " is damaged" },
		"deleted state": func(w *world) string {
			check(os.Remove(newestBackup(w)))
			return "the backup of " + w.now.Format(time.RFC3339) + " is missing"
		},
		"no state": func(w *world) string {
			check(os.RemoveAll(w.dir + "/backups"))
			return "has no backup of the swarm's state"
		},
		"wrong key of the store": func(w *world) string {
			w.Store, w.Live = bytes.Replace(w.Store, []byte("MDEy"), []byte("AAAA"), 1), nil
			return "a store file with another key"
		},
		"wrong passphrase": func(w *world) string {
			w.Open = func(a *secrets.Archive) (io.Reader, error) { return a.OpenWith(make([]byte, 32)) }
			return "does not open"
		},
		"damaged layer": func(w *world) string { return spoiled(one(w, "layers/*/*"), 30) },
		"deleted layer": func(w *world) string {
			name := one(w, "layers/*/*")
			check(os.Remove(name))
			return filepath.Base(name) + " is missing"
		},
		"damaged list of images": func(w *world) string { return spoiled(w.objects("images/*/*")[1], 30) },
		"damaged header": func(w *world) string {
			return spoiled(one(w, "snapshots/*/"+w.newest.ID), 50) + " cannot be read"
		},
		"deleted header": func(w *world) string {
			check(os.Remove(one(w, "snapshots/*/"+w.newest.ID)))
			return "the newest snapshot, " + w.newest.ID
		},
		"no snapshots": func(w *world) string {
			check(os.RemoveAll(w.dir + "/snapshots"))
			return "has no snapshot of it"
		},
		"damaged manifest": func(w *world) string {
			spoil(newPack(w), 30)
			return "the manifest of snapshot " + w.newest.ID
		},
		"damaged block": func(w *world) string { return spoiled(newPack(w), 8<<10) + " is damaged" },
		"damaged block that is only read": func(w *world) string {
			w.Start = nil
			return spoiled(newPack(w), 8<<10) + " is damaged"
		},
		"damaged index": func(w *world) string {
			pack := newPack(w)
			spoil(pack, -10)
			return "the index at the end of the pack " + strings.TrimPrefix(pack, w.dir+"/")
		},
		"deleted pack of an older snapshot": func(w *world) string {
			check(os.Remove(newPack(w)))
			defer w.snapshot()
			return "snapshot " + w.newest.ID
		},
		"deleted pack": func(w *world) string {
			check(os.Remove(newPack(w)))
			return "a pack is missing"
		},
		"damaged end of the WAL": func(w *world) string { return spoiled(one(w, "wal/*/*-5-*"), -1) },
		"damaged older WAL":      func(w *world) string { return spoiled(one(w, "wal/*/*-1-*"), 20) },
		"deleted WAL": func(w *world) string {
			check(os.Remove(one(w, "wal/*/*-4-*")))
			return filepath.Base(one(w, "wal/*/*-5-*"))
		},
		"deleted end of the WAL": func(w *world) string {
			check(os.Remove(one(w, "wal/*/*-5-*")))
			return "the end of the WAL is missing"
		},
		"deleted older WAL": func(w *world) string {
			check(os.Remove(one(w, "wal/*/*-1-*")))
			return filepath.Base(one(w, "wal/*/*-2-*"))
		},
		"deleted beginning of the WAL": func(w *world) string {
			for _, name := range w.objects("wal/*/*-[0-3]-*") {
				check(os.Remove(name))
			}
			return "the WAL from " + w.newest.Time.UTC().Format(time.RFC3339)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t).history()
			want := harm(w)
			report := w.verify()
			if p := report.FirstFailed(); report.Passed || !strings.Contains(p.Failures[0], want) || p.Remedy == "" {
				t.Errorf("want a failure with %q and a remedy, got %s", want, must(json.Marshal(report)))
			}
		})
	}
}

func TestStateThatLacksASet(t *testing.T) {
	for _, catchesUp := range []bool{false, true} {
		inBubble(t, func(t *testing.T) {
			w := newWorld(t)
			w.snapshot()
			w.backUp()
			cfg := w.Config
			w.policyStore = ""
			w.backUp()
			w.policyStore = state.SwarmStore
			if catchesUp {
				time.AfterFunc(9*time.Second, w.backUp)
			}
			report := must(Run(t.Context(), cfg))
			named := strings.Contains(fmt.Sprint(report.Parts[0].Failures), "volume data")
			if report.Passed != catchesUp || named == catchesUp || (len(w.started) == 1) != catchesUp {
				t.Errorf("got %+v", report)
			}
		})
	}
}

// The report says whether a recovery is affected.
func TestDamageBeforeTheNewestSnapshot(t *testing.T) {
	for age, passes := range map[time.Duration]bool{0: false, 60 * time.Hour: true} {
		w := newWorld(t)
		w.now = w.now.Add(-age) // no time is promised that far back
		w.history()
		check(os.Remove(w.objects("wal/*/*-1-*")[0]))
		report := w.verify()
		says := strings.Contains(fmt.Sprint(report.Parts[2].Notes), w.newest.ID+" still restores")
		if report.Passed != passes || says == passes || len(w.started) != 1 {
			t.Errorf("at an age of %s: %+v", age, report)
		}
	}
}

// The space limit removes the beginning of the WAL, and after an outage the WAL continues from a later snapshot.
func TestGapsAreNoDamage(t *testing.T) {
	for _, pattern := range []string{"wal/*/*-[01]-*", "wal/*/*-[12]-*"} {
		w := newWorld(t).history()
		for _, name := range w.objects(pattern) {
			check(os.Remove(name))
		}
		if report := w.verify(); !report.Passed || len(report.Parts[2].Notes) != 1 {
			t.Errorf("without %s: %+v", pattern, report)
		}
	}
}

func TestWhatIsStarted(t *testing.T) {
	for name, c := range map[string]struct {
		image, target string
		files         []string
		outcome       Outcome
		result, text  string
	}{
		"no database":   {"nginx", "/srv", []string{"a"}, Outcome{}, api.PartRead, "no database"},
		"another name":  {"shop/db", "/var/lib/mysql", []string{"ibdata1"}, Outcome{}, api.PartStarted, ""},
		"empty":         {"mysql", "/var/lib/mysql", nil, Outcome{}, api.PartFailed, "an empty one"},
		"no pg_control": {"postgres", pgdata, []string{"a"}, Outcome{}, api.PartFailed, "an empty one"},
		"dumps":         {"postgres", "/dumps", []string{"a"}, Outcome{}, api.PartRead, "no database"},
		"mysql's dumps": {"mysql sh -c mysqldump", "/dumps", []string{"a"}, Outcome{}, api.PartRead, "no database"},
		"a script": {"mysql /dump.sh", "/dumps", []string{"a"}, Outcome{Failure: "ended"}, api.PartRead,
			"may not start a server"},
		"unsaved cache": {"redis", "/data", nil, Outcome{}, api.PartRead, "no files yet"},
		"no room":       {"redis", "/data", []string{"a"}, Outcome{Declined: "short"}, api.PartRead, "db: short"},
		"crash":         {"redis", "/data", []string{"a"}, Outcome{Failure: "ended"}, api.PartFailed, "db: ended"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			words := strings.Fields(c.image)
			w.spec.Image, w.spec.Args, w.spec.Mounts[0].Target, w.files = words[0], words[1:], c.target, c.files
			w.Start = func(context.Context, Database, func(snapshot.Sink) error) Outcome { return c.outcome }
			w.snapshot()
			w.backUp()
			p := w.verify().Parts[2]
			if p.Result != c.result || !strings.Contains(fmt.Sprint(p.OnlyRead, p.Failures), c.text) {
				t.Errorf("got %+v, want %s with %q", p, c.result, c.text)
			}
		})
	}
}

func TestDatabaseGetsNothingOfProduction(t *testing.T) {
	w := newWorld(t)
	w.spec.Mounts = append(w.spec.Mounts,
		mount.Mount{Type: mount.TypeBind, Source: "/srv/archive", Target: "/archive"},
		mount.Mount{Type: mount.TypeBind, Source: "/etc/localtime", Target: "/etc/localtime"},
		mount.Mount{Type: mount.TypeVolume, Source: "other", Target: "/other"},
		mount.Mount{Type: mount.TypeCluster, Source: "data", Target: "/csi"},
		mount.Mount{Type: mount.TypeTmpfs, Target: "/tmp"})
	w.spec.Secrets = []*swarm.SecretReference{{SecretID: "pw", File: &swarm.SecretReferenceFileTarget{Name: "pw"}}}
	w.history().verify()
	d := w.started[0]
	got := []any{d.Task.Spec.Networks == nil, d.spec().Mounts, d.Mounts, d.Omitted, string(d.Contents["pw"].Data)}
	want := []any{true, w.spec.Mounts[5:], w.spec.Mounts[:1], []string{"/archive", "/other", "/csi"}, "secret"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
