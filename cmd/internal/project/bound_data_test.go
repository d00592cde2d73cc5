package project

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDataOfBindMounts(t *testing.T) {
	const (
		data, source = "'./p/data:/d'", "'./p:/d'"
		move, some   = "run `mv -T ", "and the rest of the data there"
	)
	// The files are in ./p, in the form of newCheckout. Without a second checkout, the first is deployed again.
	for name, c := range map[string]struct{ first, before, second, now, want string }{
		"renamed":             {"data/x=1", data, "", "'./p/store:/d'", move},
		"renamed and copied":  {"data/x=1 store/x=1", data, "", "'./p/store:/d'", ""},
		"made absolute":       {"data/x=1", data, "", "'/srv/missing:/d'", move},
		"nothing was written": {"data/.gitkeep", data, "", "'./p/store:/d'", ""},
		"it was read-only":    {"data/x=1", "'./p/data:/d:ro'", "", "'./p/store:/d'", ""},
		"a file":              {"f=1", "'./p/f:/d'", "f", "'./p/f:/d'", move},

		"a clone":                  {"+a data/x=1", data, "+a", data, move},
		"with a placeholder":       {"+data/.gitkeep data/x=1", data, "+data/.gitkeep", data, "&& cp -a "},
		"with a tracked file":      {"+data/a=1 data/x=1", data, "+data/a=1", data, "move x " + some},
		"a database in the source": {"+a db.sqlite3=1", source, "+a", source, "move db.sqlite3 " + some},
		"uploads of any name":      {"+a q7/x=1", source, "+a", source, "move q7/x " + some},
		"source and caches": {
			"+a +data/gone=1 a.pyc=1 data/a.log=1 node_modules/data/x=1 build/media/x=1", source, "+a", source, "",
		},
		"a release without git": {"a data/gone=1", source, "a", source, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := &site{T: t}
			d := deploy{dir: s.newCheckout(c.first), services: a(c.before), onNode: true}
			d.updated = time.Now().Add(time.Hour)
			deployed, _ := d.run(t, nil)

			if c.second != "" {
				d.dir = s.newCheckout(c.second)
			}
			d.services = a(c.now)
			_, got := d.run(t, deployed)
			if strings.Contains(got, "error: ") != (c.want != "") || !strings.Contains(got, c.want) {
				t.Errorf("got\n%s\nwant %q", got, c.want)
			}

			d.services = "a: {image: i, deploy: {labels: [meshswarm-stack.replace-volume=/d]}, " +
				"volumes: [" + c.now + "]}"
			if _, got := d.run(t, deployed); strings.Contains(got, "has its data") {
				t.Errorf("with the label, got\n%s", got)
			}
		})
	}
}

func TestDataOnAnotherNode(t *testing.T) {
	d := deploy{dir: writeCheckout(t, ""), services: a("'./data:/d'"), onNode: true, has: "$DIR/data"}
	deployed, _ := d.run(t, nil)

	d.services = a("'./store:/d'")
	if _, got := d.run(t, deployed); !strings.Contains(got, "`mv -T $DIR/data $DIR/store` on node node1") {
		t.Errorf("got\n%s\nwant the command for node1", got)
	}
}

// idleTask is a running task whose files nobody reads.
type idleTask struct{ TaskFiles }

func (idleTask) Close() error { return nil }

func TestMovedDirectory(t *testing.T) {
	d := deploy{dir: writeCheckout(t, "data/x=1"), services: a("'./data:/d'"), onNode: true}
	deployed, _ := d.run(t, nil)
	if err := os.Rename(filepath.Join(d.dir, "data"), filepath.Join(d.dir, "old")); err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		running    TaskFiles
		mount, has string
		isRefused  bool
	}{
		"a task uses it":      {idleTask{}, "'./data:/d'", "", true},
		"no task runs":        {nil, "'./data:/d'", "", false},
		"another node has it": {idleTask{}, "'./data:/d'", "$DIR/data", false},
		"with its new path":   {idleTask{}, "'./old:/d'", "", false},
	} {
		d.running, d.services, d.has = c.running, a(c.mount), c.has
		if _, got := d.run(t, deployed); strings.Contains(got, "was moved or removed") != c.isRefused {
			t.Errorf("%s: got\n%s\nwant a refusal: %t", name, got, c.isRefused)
		}
	}
}
