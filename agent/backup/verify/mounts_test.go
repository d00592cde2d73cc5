package verify

import (
	"context"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// addSet adds a set of the database to the state, and uploads its entries. Those of directories end with a slash.
func (w *world) addSet(s *state.VolumeSet, entries ...string) {
	s.Holder, s.Policy = "node", state.BackupPolicy(nil)
	s.HolderName = "n1"
	s.Users = []state.VolumeUser{{Service: "db", Slot: 1}}
	w.others = append(w.others, s)

	holder := snapshot.OpenDir(w.TempDir(), s.ID)
	out := must(holder.NewWriter(w.Context(), ""))
	defer out.Close()
	for _, name := range entries {
		if dir, isDir := strings.CutSuffix(name, "/"); isDir {
			check(out.Entry(&snapshot.Entry{Path: dir, Type: snapshot.Dir}))
			continue
		}
		check(out.Entry(&snapshot.Entry{Path: name, Type: snapshot.File, Size: 1}))
		check(out.Block(0, []byte("x")))
	}
	check(out.End())

	h := snapshot.Header{Epoch: 1, Time: w.now}
	for _, name := range s.Volumes {
		v := snapshot.Volume{Name: name}
		if path.Ext(s.Paths[name]) != "" {
			v.Labels = map[string]string{snapshot.LabelFile: "true"}
		}
		h.Volumes = append(h.Volumes, v)
	}

	offSite := must(snapshot.OpenGrant(w.store().Grant(s.ID, snapshot.OwnKey), s.ID))
	must(snapshot.Copy(w.Context(), offSite, holder, must(out.Commit(h)).ID))
}

// onePass records the files of a pass, and how often it ends.
type onePass struct {
	discard
	got []string
}

func (p *onePass) Entry(e *snapshot.Entry) error {
	if e.Type == snapshot.File {
		p.got = append(p.got, e.Path)
	}
	return nil
}

func (p *onePass) End() error {
	p.got = append(p.got, "end")
	return nil
}

func TestDatabaseIsFoundWhereverItsFilesAre(t *testing.T) {
	bind := func(source, target string) mount.Mount {
		return mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: target != pgdata}
	}
	named := func(source, target string) mount.Mount {
		return mount.Mount{Type: mount.TypeVolume, Source: source, Target: target}
	}
	paths := func(id, member, path string) *state.VolumeSet {
		return &state.VolumeSet{ID: id, InPlace: true, Volumes: []string{member},
			Paths: map[string]string{member: path}}
	}

	for name, c := range map[string]struct {
		mounts []mount.Mount
		sets   func(*world)
		// part is where it is started. want are the trial's mounts, its data directory, and the files that it gets.
		part string
		want []string
	}{
		"a path of the machine": {
			mounts: []mount.Mount{bind("/srv/db", pgdata)},
			sets:   func(w *world) { w.addSet(paths("a", "p", "/srv/db"), "p/", "p/global/", "p/global/pg_control") },
			part:   "path /srv/db on n1",
			want:   []string{"p:" + pgdata, pgdata, "p/global/pg_control", "end"},
		},
		"below a path": {
			mounts: []mount.Mount{bind("/shop/db", pgdata)},
			sets: func(w *world) {
				w.addSet(paths("a", "p", "/shop"), "p/", "p/db/", "p/db/global/", "p/db/global/pg_control")
			},
			part: "path /shop on n1",
			want: []string{"p/db:" + pgdata, pgdata, "p/db/global/pg_control", "end"},
		},
		"a volume of each node": {
			mounts: []mount.Mount{named("v-{{.Node.Hostname}}", pgdata)},
			sets: func(w *world) {
				s := &state.VolumeSet{ID: "a", InPlace: true, Volumes: []string{"v-n1"}}
				w.addSet(s, "v-n1/", "v-n1/global/", "v-n1/global/pg_control")
			},
			part: "volume v-n1 on n1",
			want: []string{"v-n1:" + pgdata, pgdata, "v-n1/global/pg_control", "end"},
		},
		"an unnamed volume beside the wrong mount": {
			mounts: []mount.Mount{named("pg", "/var/lib/postgresql")},
			sets: func(w *world) {
				s := &state.VolumeSet{ID: "a", Volumes: []string{"kept", "pg"}}
				w.addSet(s, "kept/", "kept/global/", "kept/global/pg_control", "pg/")
			},
			part: "volume kept (with pg)",
			want: []string{"pg:/var/lib/postgresql", "kept:" + pgdata, pgdata, "kept/global/pg_control", "end"},
		},
		"settings in the project": {
			mounts: []mount.Mount{named("pg", pgdata), bind("/shop/pg.conf", "/etc/pg.conf")},
			sets: func(w *world) {
				s := &state.VolumeSet{ID: "a", Volumes: []string{"pg"}}
				w.addSet(s, "pg/", "pg/global/", "pg/global/pg_control")
				w.addSet(paths("b", "p", "/shop/pg.conf"), "p/", "p/pg.conf")
			},
			part: "volume pg",
			want: []string{"pg:" + pgdata, "p/pg.conf:/etc/pg.conf", pgdata,
				"pg/global/pg_control", "p/pg.conf", "end"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.policyStore, w.spec.Mounts = "", c.mounts
			w.labels = map[string]string{state.LabelKeepUnnamed: "true", state.LabelProjectBinds: `["/shop/pg.conf"]`}
			w.others = []state.Object{&state.Node{
				ID: "node", Description: swarm.NodeDescription{Hostname: "n1"},
				Paths: []state.DataPath{{Kind: state.PathKept, Path: pgdata, Volume: "kept", Service: "db", Slot: 1}},
			}}
			c.sets(w)
			w.backUp()

			var trial onePass
			w.Start = func(_ context.Context, d Database, fill Fill) Outcome {
				for _, m := range d.Mounts {
					trial.got = append(trial.got, restored{Mount: m}.root()+":"+m.Target)
				}
				trial.got = slices.Concat(trial.got, d.Omitted, []string{d.Postgres})
				check(fill(&trial))
				if len(d.spec().Mounts) > 0 {
					t.Errorf("the trial mounts %+v", d.spec().Mounts)
				}
				return Outcome{}
			}

			report := w.verify()
			if diff := cmp.Diff(c.want, trial.got); diff != "" {
				t.Error(diff)
			}
			isStarted := func(p api.Part) bool { return p.Title() == c.part && p.Result == api.PartStarted }
			if !report.Passed || !slices.ContainsFunc(report.Parts, isStarted) {
				t.Errorf("got %+v, want that %s is started", report, c.part)
			}
		})
	}
}

// RabbitMQ finds its files only under the host name that a recovery gives it.
func TestTrialHasTheHostnameOfItsSlot(t *testing.T) {
	inStack := map[string]string{state.LabelStack: "shop"}
	for name, c := range map[string]struct {
		labels    map[string]string
		own, want string
	}{
		"in a stack":  {labels: inStack, want: "inherited"},
		"its own":     {labels: inStack, own: "mq", want: "mq"},
		"in no stack": {}, // each task has another
	} {
		w := newWorld(t)
		w.labels, w.spec.Hostname = c.labels, c.own
		w.others = []state.Object{&state.Task{ID: "task", ServiceID: "db", Slot: 1, Hostname: "inherited"}}

		w.history().verify()
		if got := w.started[0].spec().Hostname; got != c.want {
			t.Errorf("%s: the host name is %q, want %q", name, got, c.want)
		}
	}
}

func TestRedisLogsNotices(t *testing.T) {
	const asWords, inScript = "|--loglevel|notice|--logfile|", ` --loglevel notice --logfile ""`

	for _, c := range []struct{ image, command, args, added string }{
		{"redis", "", "redis-server|--save|60|1|--loglevel|warning", asWords},
		{"valkey/valkey", "/usr/bin/valkey-server|/etc/valkey.conf", "", asWords},
		{"redis", "", "--loglevel|warning", asWords},
		{"redis", "", `sh|-c|exec redis-server --requirepass "$(cat /run/secrets/pw)"`, inScript},
		{"redis", "", "sh|-c|redis-server /conf & wait", ""},
		{"redis", "/start.sh", "--loglevel|warning", ""},
		{"mysql", "", "--port|1", ""},
	} {
		words := func(text string) []string { return strings.FieldsFunc(text, func(r rune) bool { return r == '|' }) }
		spec := swarm.ContainerSpec{Image: c.image, Command: words(c.command), Args: words(c.args)}
		want := strings.Trim(c.command+"|"+c.args, "|") + c.added

		logNotices(&spec)
		if got := strings.Join(slices.Concat(spec.Command, spec.Args), "|"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
