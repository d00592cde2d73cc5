package project

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

const (
	sqlite      = `SQLite_format_3\0`
	withoutCode = "a: {build: ., image: i}"
	builtIn     = "a: {build: ., image: i, volumes: ['.:/app']}"
)

var uploads = deploy{files: "up/a=x", services: a("'./up:/up'")}

var rules = map[string]adaptation{
	"read-only paths arrive as they are": {
		now: deploy{files: "c/run*=x c/key!=x c/sub/ c/out->/etc/passwd c/none->x c/.git/HEAD n=x",
			services: a("'./c:/c:ro', './n:/n:ro'")},
		want: []string{"a: [./ key! none->x out->/etc/passwd run* sub/]@/c [.]@/n;"}},
	"writable paths are volumes with their files": {
		now: deploy{files: "up/a=x app.db st/sessions/.gitignore", services: a("'./up:/u', './app.db:/a', './st:/s'")},
		want: []string{"a: s_up[./ a]@/u s_app-db/app.db[./ app.db]@/a s_st[./ sessions/ sessions/.gitignore]@/s;",
			"add :ro"}},
	"missing and empty ones are plain volumes": {
		now:  deploy{files: "up/.gitkeep", services: a("'./up:/u', './data:/d'") + b("'./data/x:/x:ro'")},
		want: []string{"a: s_up@/u s_data@/d;", "b: s_data/x@/x:ro;"}},
	"and stay so": {before: deploy{services: a("'./up:/up'")}, now: uploads, want: []string{"a: s_up@/up;"}},
	"a reader shares the volume": {now: deploy{files: "up/a=x", services: a("'./up:/u'") + b("'./up:/in:ro'")},
		want: []string{"b: s_up[./ a]@/in:ro;"}},
	"on a node": {now: deploy{onNode: true, files: "up/a=x", has: "$DIR/up", services: a("'./up:/up'")},
		want: []string{"a: $DIR/up@/up;"}},
	"on a node, after a laptop": {before: uploads,
		now:  deploy{onNode: true, files: "up/a=x", has: "$DIR/up", services: uploads.services},
		want: []string{"a: s_up[./ a]@/up;"}},

	"the source tree": {
		now: deploy{files: `.gitignore=.env\nlog/ .env=A log/x=1 node_modules/m=1 db.sqlite3=` + sqlite +
			" db.sqlite3-wal pg/PG_VERSION=1 pg/base/1=x",
			services: "a: {build: ., volumes: ['.:/app', /app/node_modules]}"},
		want: []string{
			"a: s_project[./ .env? .gitignore c.yml log/? log/x? node_modules/ pg/]@/app @/app/node_modules;",
			"not sent: db.sqlite3, db.sqlite3-wal, pg/PG_VERSION", "x-mount: omit"}},
	"a .gitignore with a byte order mark": {
		now:  deploy{files: "up/.gitignore=\ufeffa up/a=x", services: uploads.services},
		want: []string{"a: s_up[./ .gitignore a?]@/up;"}},
	"a .gitignore in UTF-16": {
		now:  deploy{files: "up/.gitignore=\xff\xfea\x00 up/a=x up/b=x", services: uploads.services},
		want: []string{"a: s_up[./ .gitignore a? b]@/up;"}},
	"a .gitignore in UTF-16 without a mark": {
		now:  deploy{files: ".gitignore=a\x00 up/a=x", services: uploads.services},
		want: []string{"error:", ".gitignore: it is in UTF-16 without a byte order mark"}},
	"paths in it have their own volumes": {
		now: deploy{files: "static/a=x n.conf=x", services: builtIn +
			b("'./static:/s:ro', './pg:/pg', './n.conf:/n:ro'")},
		want: []string{"a: s_project[./ c.yml n.conf static/]@/app s_pg@/app/pg s_static[./ a]@/app/static;",
			"b: s_static[./ a]@/s:ro s_pg@/pg [.]@/n;"}},
	"which stay in it when their mounts go": {before: deploy{services: builtIn + b("'./up:/up'")},
		now: deploy{services: builtIn + b("")}, want: []string{"@/app s_up@/app/up;"}},
	"a later path in it is where its data is": {before: deploy{services: builtIn},
		now:  deploy{services: builtIn + b("'./media:/m:ro'")},
		want: []string{"b: s_project/media[./ c.yml media/]@/m:ro;"}},
	"omitted": {now: deploy{services: a(long(".", "omit")) + b("'.:/app'")}, want: []string{"a:;", "b: s_project["}},
	"dropped by 0.4, and then omitted": {before: deploy{of04: true, services: withoutCode},
		now: deploy{files: "Dockerfile=COPY_._.", services: "a: {build: ., image: i, volumes: " +
			"[{type: bind, source: ., target: /app, x-mount: omit}]}"},
		want: []string{"a:;"}},
	"another path is added to a service of 0.4": {before: deploy{of04: true, services: withoutCode},
		now:  deploy{files: "up/a=x", services: "a: {build: ., image: i, volumes: ['./up:/up']}"},
		want: []string{"a: s_up["}},
	"added to a newer service": {before: deploy{services: withoutCode},
		now: deploy{services: builtIn}, want: []string{"a: s_project["}},

	"a database at first": {now: deploy{files: "db/app.db=" + sqlite, services: a("'./db:/d'")},
		want: []string{"error:", "app.db is a program's data", "volume import s_db"}},
	"a database later": {before: uploads,
		now:  deploy{files: "up/a=x up/app.db=" + sqlite + " up/app.db-wal=x up/new.db", services: uploads.services},
		want: []string{"a: s_up[./ a new.db?]@/up;", "not sent: app.db, app.db-wal"}},
	"a file that has become a database": {before: deploy{files: "app.db", services: a("'./app.db:/a'")},
		now:  deploy{files: "app.db=" + sqlite, services: a("'./app.db:/a'")},
		want: []string{"a: s_app-db/app.db[./ app.db]@/a;", "not sent: app.db"}},
	"a checkout without the path": {before: uploads, now: deploy{services: uploads.services},
		want: []string{"a: s_up[as deployed]@/up;"}},
	"a directory that has become a file": {before: uploads, now: deploy{files: "up=x", services: uploads.services},
		want: []string{"error:", "between a file and a directory"}},

	"adding :ro": {before: uploads, now: deploy{files: "up/a=x", services: a("'./up:/up:ro'")},
		want: []string{"a: [./ a]@/up;"}},
	"adding :ro after a write": {before: uploads,
		now:  deploy{files: "up/a=x", changed: "s_up/new", services: a("'./up:/up:ro'")},
		want: []string{"a: s_up[./ a]@/up:ro;"}},
	"removing :ro": {before: deploy{files: "up/a=x", services: a("'./up:/up:ro'")}, now: uploads,
		want: []string{"a: s_up[./ a]@/up;"}},
	"renaming a path": {before: uploads, now: deploy{files: "new/a=x", services: a("'./new:/up'")},
		want: []string{"a: s_new[./ a]@/up;", "!warning"}},
	"renaming it after a write": {before: uploads,
		now: deploy{files: "new/a=x", changed: "s_up/new", services: a("'./new:/up'")},
		want: []string{"error:", "has its data at /up in volume s_up, from ./up",
			"volume export s_up | meshswarm volume import s_new"}},
	"a plain archive gives way to x-mount": {before: deploy{of04: true, files: "up/a=x", services: a("'./up:/d:ro'")},
		now: deploy{files: "up/a=x", services: a(long("./up", "copy"))}, want: []string{"a: s_up[./ a]@/d;"}},
	"but not to an empty volume": {before: deploy{of04: true, files: "up/a=x", services: a("'./up:/up:ro'")},
		now:  deploy{today: true, services: uploads.services},
		want: []string{"error:", "deploy from a checkout that has it"}},
	"x-mount: copy over a plain volume": {before: deploy{services: a("'./up:/d'")},
		now:  deploy{files: "up/a=x", services: a(long("./up", "copy"))},
		want: []string{"a: s_up[./ a]@/d;"}},
	"x-mount: copy inside one": {before: deploy{services: a("'./up:/u'")},
		now:  deploy{files: "up/in/a=x", services: a("'./up:/u', " + long("./up/in", "copy"))},
		want: []string{"error:", "did not start with"}},
	"an imported source tree gets edits": {now: deploy{files: "static/a=x", volumes: "s_project",
		services: builtIn + b("'./static:/s:ro'")},
		want: []string{"a: s_project[./ c.yml static/ static/a]@/app;", "b: s_project/static[", "!x-mount: omit"}},
	"imported data does not": {now: deploy{files: "data/db=x", volumes: "s_data", services: a("'./data:/d'")},
		want: []string{"a: s_data@/d;", "x-mount: copy"}},

	"an old clone on a node": {
		now: deploy{files: "a.conf=x c/a=x up/a=x", has: "$DIR/a.conf $DIR/c $DIR/up/",
			services: a("'./a.conf:/a', './c:/c:ro', './up:/up'")},
		want: []string{"a: s_a-conf/a.conf[./ a.conf]@/a s_up[./ a]@/up [./ a]@/c;"}},
	"a node's data": {now: deploy{files: "up/a=x app.db", has: "$DIR/up $DIR/app.db",
		services: a("'./up:/up', './app.db:/a'")}, want: []string{"a: $DIR/up@/up $DIR/app.db@/a;"}},
	"a node that may have data is down": {now: deploy{down: true, files: "up/a=x c=x",
		services: a("'./up:/up', './c:/c'")},
		want: []string{"./up: node node2 does not", "x-mount: copy", "!./c: node"}},
	"the home directory": {now: deploy{files: "../.app/a=x ../.ssh/key=x",
		services: a("'~/.app:/a', '~/.ssh:/k:ro'")}, want: []string{"a: s_home-app[./ a]@/a /", "/.ssh@/k:ro;"}},
	"a source that leads out of the project": {now: deploy{files: "../secret=x c->../secret .git/config",
		services: a("'./c:/c:ro', './.git:/g'")},
		want: []string{"leads out of the project", "would send the project's"}},

	"secrets stay out of the image": {
		now: deploy{files: `big=LARGE .env=A vars=B=1 tls=-----BEGIN_PRIVATE_KEY-----\n ca=-----BEGIN_CERTIFICATE-----`,
			services: "a: {image: i, env_file: vars, volumes: ['.:/app']}"},
		want: []string{
			`"Secret":{".env":"QQ==","tls":"LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCg==","vars":"Qj0x"}}@/app`}},
}

func TestRules(t *testing.T) {
	for name, c := range rules {
		t.Run(name, c.check)
	}
}

func emptyProject() *compose.Project { return &compose.Project{Stack: &compose.Stack{}} }

func readTree(dir string) (*tree, error) {
	t := (&adapter{Project: emptyProject()}).newTree()
	t.isHidden = func(string) bool { return false }
	return t, t.read(dir, dir, ".")
}

func TestLimitOfSize(t *testing.T) {
	dir := writeCheckout(t, "sparse")
	if err := os.Truncate(filepath.Join(dir, "sparse"), projectfiles.MaxSize+1); err != nil {
		t.Fatal(err)
	}
	if _, err := readTree(dir); err != errHuge {
		t.Error(err)
	}
}

func TestImageOfFiles(t *testing.T) {
	imageOf := func(dir string) projectfiles.Image {
		files, err := readTree(dir)
		if err != nil {
			t.Fatal(err)
		}
		a := &adapter{Project: emptyProject()}
		if err := a.pack("s", ".", files); err != nil {
			t.Fatal(err)
		}
		image, err := a.Uploads[0].image("swarm")
		if err != nil {
			t.Fatal(err)
		}
		return image
	}
	files := "big=LARGE " + strings.Repeat("long", 40) + "=text "
	dir := writeCheckout(t, files+".env=hush")
	image := imageOf(dir)
	var saved bytes.Buffer
	if err := image.Save(&saved); err != nil || bytes.Contains(saved.Bytes(), []byte("hush")) {
		t.Errorf("the image has a secret, or cannot be saved: %v", err)
	}
	if other := imageOf(writeCheckout(t, files+".env=other")); other.Name != image.Name {
		t.Error("the image's name depends on the checkout's place, or on a secret")
	}
	if err := os.WriteFile(filepath.Join(dir, "big"), bytes.Repeat([]byte("y"), 1<<20), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := image.Save(io.Discard); err == nil || imageOf(dir).Name == image.Name {
		t.Errorf("an edit is not noticed: %v", err)
	}
}

func TestIgnoreRules(t *testing.T) {
	const text = "# note\n*.log\n!keep.log\n/top\nbuild/\ndoc/*.pdf\na/**/z\ntmp/**\n[!x]y \r\n\\#hash\n[\n"
	for file, want := range map[string]bool{
		"a.log": true, "sub/a.log": true, "keep.log": false, "top": true, "sub/top": false, "build/": true,
		"sub/build/": true, "build": false, "doc/a.pdf": true, "doc/sub/a.pdf": false, "a/z": true, "a/b/c/z": true,
		"tmp/": false, "tmp/a": true, "ay": true, "xy": false, "#hash": true, "# note": false, "[": false,
	} {
		var kind os.FileMode
		if strings.HasSuffix(file, "/") {
			kind = os.ModeDir
		}
		if got := parseIgnoreRules("/p", text).ignores("/p/"+file, kind); got != want {
			t.Errorf("%s: %v", file, got)
		}
	}
}

func FuzzIgnoreRules(f *testing.F) {
	f.Add("a/**/**/b\n![", "a/x/b")
	f.Fuzz(func(t *testing.T, text, file string) {
		if parseIgnoreRules("/p", text+"\n!*").ignores("/p/"+file, 0) {
			t.Error("the last rule does not win")
		}
	})
}
