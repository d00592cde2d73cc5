package builds

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
)

const testdata = "integration/builds/testdata"

// shortCases are those of -short and CI.
var shortCases = []string{"copy-from", "database", "deletions", "heredoc-run", "mount-secret", "node-app"}

// hasAllCases is false for gVisor, which takes four times as long, and gets the other cases in `make test-long`.
func (b *builder) hasAllCases() bool { return b.kind != gvisor || skiptest.Thorough() }

// hasCase reports whether the builder gets a case. In CI, gVisor gets only those about its mounts and layers.
func (b *builder) hasCase(name string) bool {
	if b.kind == gvisor && skiptest.Once() {
		return name == "mount-secret" || name == "deletions"
	}
	return b.hasAllCases() || slices.Contains(shortCases, name)
}

// dockerfile is a case; doc.go has its format.
type dockerfile struct {
	path    string
	archive *txtar.Archive
}

// setting returns the rest of a line of the comment.
func (d dockerfile) setting(name string) string {
	_, rest, _ := strings.Cut(string(d.archive.Comment), "\n"+name+": ")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

func (d dockerfile) file(name string) *txtar.File {
	if i := slices.IndexFunc(d.archive.Files, func(f txtar.File) bool { return f.Name == name }); i >= 0 {
		return &d.archive.Files[i]
	}
	return nil
}

// context writes the context, and returns its directory.
func (d dockerfile) context(t *testing.T) string {
	dir, setup := filepath.Join(t.TempDir(), "context"), ""
	for _, f := range d.archive.Files {
		if f.Name == "setup.sh" {
			setup = string(f.Data)
		} else if f.Name != "listing" {
			put(t, dir, f.Name, string(f.Data))
		}
	}
	touch := fmt.Sprintf("find . -exec touch -h -d @%d {} +\n", contextTime.Unix())
	shell(t, dir, "chmod -R go+rX .\n"+touch+setup+touch)
	return dir
}

// listing builds the case, and returns how the image differs from the base that it begins with.
func (d dockerfile) listing(t *testing.T, b *builder, dir string, bases map[string]facts) string {
	tag := b.newTag(t)
	b.build(t, dir, tag, strings.Fields(strings.ReplaceAll(d.setting("flags"), "$SERVER", b.server))...)
	built := b.save(t, tag).facts(t)
	for name, base := range bases {
		if built["Labels"] != "" && strings.Contains(built["Labels"], baseDigest.FindString(base["Labels"])) {
			return "FROM " + name + "\n" + built.since(base)
		}
	}
	return "FROM scratch\n" + built.since(nil)
}

// TestDockerfiles checks that all builders make the same of each case.
func TestDockerfiles(t *testing.T) {
	names := []string{images.Shell, images.Apt, images.Languages}
	// The cases without a listing need Docker and the large images.
	all := slices.Contains(kinds(), docker) && !testing.Short() && !skiptest.Once()
	if !all {
		names = names[:1]
	}
	served := t.TempDir()
	script, err := os.ReadFile(testdata + "/server.sh")
	check(t, err)
	shell(t, served, string(script)+indexPackages)
	var builders []*builder
	for i, kind := range kinds() {
		b := newBuilder(t, kind, i+1)
		b.up(t)
		if b.hasAllCases() {
			b.load(t, names...)
		} else {
			b.load(t, images.Shell)
		}
		b.serve(t, http.FileServer(http.Dir(served)))
		builders = append(builders, b)
	}
	bases := map[string]facts{}
	for _, name := range names {
		bases[name] = builders[0].save(t, name).facts(t)
	}
	paths, err := filepath.Glob(testdata + "/*.txtar")
	check(t, err)
	turns := make(chan struct{}, 4) // a node refuses a build if too many wait
	for _, path := range paths {
		name := strings.TrimSuffix(filepath.Base(path), ".txtar")
		t.Run(name, func(t *testing.T) {
			if !slices.Contains(shortCases, name) {
				skiptest.Long(t)
				skiptest.NotInCI(t)
			}
			archive, err := txtar.ParseFile(path)
			check(t, err)
			d := dockerfile{path, archive}
			if d.file("listing") == nil && !all {
				skiptest.Elsewhere(t, "the long tests compare this with Docker, as root")
			}
			t.Parallel()
			turns <- struct{}{}
			defer func() { <-turns }()
			lacksCase := func(b *builder) bool { return !b.hasCase(name) }
			d.compare(t, slices.DeleteFunc(slices.Clone(builders), lacksCase), bases)
		})
	}
}

func (d dockerfile) compare(t *testing.T, builders []*builder, bases map[string]facts) {
	dir, golden, want := d.context(t), d.file("listing"), ""
	if golden != nil {
		want = string(golden.Data)
	}
	for _, b := range builders {
		if b.old && d.setting("newer") != "" {
			continue
		}
		update := updatetest.Requested(t).Results
		if b.kind == docker && golden != nil && !update && !skiptest.Thorough() {
			continue // the listing is its recorded answer
		}
		t.Run(b.kind, func(t *testing.T) {
			got := d.listing(t, b, dir, bases)
			if b.kind == docker && golden == nil {
				want = got
				t.Log(got)
			} else if b.kind == docker && update {
				want, golden.Data = got, []byte(got)
				check(t, os.WriteFile(d.path, txtar.Format(d.archive), 0o644))
			}
			if diff := cmp.Diff(strings.Split(want, "\n"), strings.Split(got, "\n")); diff != "" {
				t.Errorf("the image differs from Docker's (-want +got):\n%s", diff)
				if b.kind == docker {
					t.Log(updatetest.Hint)
				}
			}
		})
	}
}
