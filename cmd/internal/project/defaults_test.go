package project

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// A service that 0.4 has stored in one of its forms stops a deploy, until its stack has today's defaults.
func TestAdoptingDefaults(t *testing.T) {
	for name, c := range map[string]struct{ files, stored, services, refusal, want string }{
		"read-only although writable": {
			"up/a=x", a("'./up:/up:ro'"), a("'./up:/up'"), "then it becomes writable", "a: s_up[./ a]@/up;",
		},
		"a plain archive": {
			"c/key!=x", a("'./c:/c:ro'"), a("'./c:/c:ro'"), "then it is sent with", "a: [./ key!]@/c;",
		},
		"a plain archive with x-mount": {
			"c/a=x", a(long("./c", "send")), a(long("./c", "send")), "then it is sent with", "a: [./ a]@/d;",
		},
		"dropped source code": {"Dockerfile=COPY_._.", withoutCode, builtIn, "x-mount: omit", "a: s_project["},
		"a dropped src": {
			`Dockerfile=WORKDIR_/a\nCOPY_._. src/x`, withoutCode, "a: {build: ., image: i, volumes: ['./src:/a/src']}",
			"x-mount: omit", "a: s_src[./ x]@/a/src;",
		},
	} {
		t.Run(name, func(t *testing.T) {
			deployed, _ := deploy{files: c.files, services: c.stored, of04: true}.run(t, nil)

			d := deploy{files: c.files, services: c.services}
			_, got := d.run(t, deployed)
			_, refusal, _ := strings.Cut(got, "error: ")
			if strings.Count(refusal, "with --adopt-defaults") != 1 || !strings.Contains(refusal, c.refusal) {
				t.Errorf("with its old defaults, want a refusal with %q:\n%s", c.refusal, got)
			}

			d.today = true
			adopted, got := d.run(t, deployed)
			if !strings.Contains(got, c.want) {
				t.Errorf("with today's defaults, want %q:\n%s", c.want, got)
			}
			if _, got := d.run(t, adopted); !strings.Contains(got, c.want) {
				t.Errorf("in the next deploy, want %q:\n%s", c.want, got)
			}
		})
	}
}

func TestEditsOnNode(t *testing.T) {
	long := strings.Repeat("x", guessableSize)
	d := deploy{onNode: true, today: true, has: "$DIR/c $DIR/up", services: a("'./c:/c:ro', './up:/u'")}
	digest := func(files string) string {
		d.files = files
		stack, _ := d.run(t, nil)
		return stack.Services[0].Spec.TaskTemplate.ContainerSpec.Labels[projectfiles.LabelBoundFiles]
	}
	first := digest("c=" + long + " up/a=1")
	if first == "" || digest("c="+long+" up/a=2") != first || digest("c=y"+long+" up/a=1") == first {
		t.Errorf("the digest %q does not follow the read-only path, or follows the data", first)
	}
	if large := digest("c=LARGE"); large != "" {
		t.Errorf("a large path has the digest %s", large)
	}

	d.files = "c=" + long
	deployed, _ := d.run(t, nil)
	remote := deploy{today: true, files: "c=other", services: d.services}
	stack, got := remote.run(t, deployed)
	kept := stack.Services[0].Spec.TaskTemplate.ContainerSpec.Labels[projectfiles.LabelBoundFiles]
	if kept != first || !strings.Contains(got, "compared with your ./c") || strings.Contains(got, "your ./up") {
		t.Errorf("from a laptop, the digest is %q:\n%s", kept, got)
	}
}

// Each case changes one file of a checkout on a node. git tracks the files that begin with +.
func TestEditsOfWritablePathsOnNode(t *testing.T) {
	for name, c := range map[string]struct {
		files, mounted, changed string
		readOnly, restarts      bool
	}{
		"a single file":                {files: "app.conf=1", mounted: "app.conf", changed: "app.conf", restarts: true},
		"a database":                   {files: `data=SQLite_format_3\0`, mounted: "data", changed: "data"},
		"a database by its name":       {files: "+app.db", mounted: "app.db", changed: "app.db"},
		"a log":                        {files: "app.log=1", mounted: "app.log", changed: "app.log"},
		"a tracked log":                {files: "+c/a=1 +c/app.log", mounted: "c", changed: "c/app.log"},
		"a tracked file":               {files: "+c/a=1 c/log=1", mounted: "c", changed: "c/a", restarts: true},
		"what a task writes beside it": {files: "+c/a=1 c/log=1", mounted: "c", changed: "c/log"},
		"a file of another path":       {files: "+c/a=1 +c2/a=1", mounted: "c", changed: "c2/a"},
		"a directory without git":      {files: "c/a=1", mounted: "c", changed: "c/a"},
		"a large tracked file":         {files: "+c/a=LARGE", mounted: "c", changed: "c/a", restarts: true},
		"a large read-only directory": {
			files: "+c/a=1 c/b=LARGE", mounted: "c", changed: "c/a", readOnly: true, restarts: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := &site{T: t}
			a, p := &adapter{Project: emptyProject(), repositories: map[string]*repository{}}, &place{}
			a.Dir = s.newCheckout(c.files)
			p.Source, p.writes = filepath.Join(a.Dir, "p", c.mounted), !c.readOnly
			before := a.digestOf(p)
			file := filepath.Join(a.Dir, "p", c.changed)
			content, err := os.ReadFile(file)
			s.must(err)
			s.must(os.WriteFile(file, append(content, "more"...), 0o644))
			if after := a.digestOf(p); (after != before) != c.restarts {
				t.Errorf("the digest goes from %q to %q", before, after)
			}
		})
	}
}

// A stack with older defaults restarts for its first digest only after an edit.
func TestEditsOnNodeWithOlderDefaults(t *testing.T) {
	for isEdited, updated := range map[bool]time.Time{false: time.Now().Add(time.Hour), true: time.Unix(1e9, 0)} {
		d := deploy{onNode: true, updated: updated, files: "c=1", has: "$DIR/c", services: a("'./c:/c'")}
		stack, got := d.run(t, nil)
		_, follows := stack.Services[0].Spec.TaskTemplate.ContainerSpec.Labels[projectfiles.LabelBoundFiles]
		if follows != isEdited {
			t.Errorf("the service has a digest: %v, want %v\n%s", follows, isEdited, got)
		}
	}
}

func TestDigestHidesPasswords(t *testing.T) {
	file := filepath.Join(writeCheckout(t, "password=hunter2"), "password")
	a, p := &adapter{Project: emptyProject()}, &place{}
	p.Source = file
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	before := a.digestOf(p)
	if err := os.WriteFile(file, []byte("hunter3"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(file, info.ModTime(), info.ModTime()); err != nil {
		t.Fatal(err)
	}
	if before == "" || a.digestOf(p) != before {
		t.Error("the digest depends on the content")
	}
}
