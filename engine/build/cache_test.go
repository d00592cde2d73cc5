package build

import (
	"fmt"
	"math"
	"net/url"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/imagestore"
)

func TestCache(t *testing.T) {
	n := newNode(t)
	const file = `Dockerfile=FROM scratch AS tools
COPY notes tool /
FROM scratch
RUN write first
COPY --from=tools tool /
RUN --mount=source=bound,target=/b write second
ARG V
RUN write third
`
	entries := []string{file, "notes=1", "tool=1", "bound=1", "other=1"}
	first := n.must("t=app", entries...)
	same(t, "commands", n.ran(), []string{"write first", "write second", "write third"})
	same(t, "files", n.files("app"), []string{"first", "second", "third", "tool"})
	same(t, "listed images", len(n.cfg.Images.List()), 1)
	n.stop()
	n.start()
	for _, c := range []struct {
		name, query, changed string
		sameImage            bool
		commands             int
	}{
		{"nothing", "", "other=1", true, 0},
		{"a file that is not used", "", "other=2", true, 0},
		{"a stage, but not what is copied from it", "", "notes=2", true, 0},
		{"a proxy", args(`{"http_proxy": "p", "V": null}`), "other=1", true, 0},
		{"a label", "", file + "LABEL a=b", false, 0},
		{"an argument", args(`{"V": "1"}`), "other=1", false, 1},
		{"a bound file, with the same result", "", "bound=2", false, 1},
		{"the memory", "memory=1000000000", "other=1", true, 0},
		{"a host", "extrahosts=mirror:192.0.2.1", "other=1", false, 3},
		{"a limit", "ulimits=" + url.QueryEscape(`[{"Name": "nofile", "Soft": 9, "Hard": 9}]`), "other=1", false, 3},
		{"a copied file", "", "tool=2", false, 2},
		{"no cache", "nocache=1", "other=1", false, 3},
	} {
		r := n.must(c.query, append(entries, c.changed)...)
		if ran := n.ran(); len(ran) != c.commands || (r.id == first.id) != c.sameImage {
			t.Errorf("%s: ran %q, the same image: %v\n%s", c.name, ran, r.id == first.id, r.output)
		}
	}
}

// TestMountedContent: a step runs again when a mount has other files, even if their path looks like a pattern.
func TestMountedContent(t *testing.T) {
	n := newNode(t)
	for _, mount := range []string{"type=bind", "type=bind,from=files", "type=cache,from=files"} {
		file := "Dockerfile=FROM scratch AS files\nCOPY . /\nFROM scratch\n" +
			"RUN --mount=" + mount + ",source=app/[id],target=/m write x"
		for _, content := range []string{"1", "1", "2"} {
			n.must("", file, "app/[id]/page="+content)
		}
		n.mu.Lock()
		if len(n.runs) != 2 {
			t.Errorf("%s: %d commands for two contents", mount, len(n.runs))
		} else {
			a, b := n.runs[0].Mounts[0], n.runs[1].Mounts[0]
			if a.Type == Cache && a.ID == b.ID {
				t.Errorf("%s: other files begin the same cache", mount)
			}
		}
		n.mu.Unlock()
		n.ran()
	}
}

func TestKeysKeepAllBytes(t *testing.T) {
	n := newNode(t)
	for _, step := range []string{"COPY <<'E' /f\n%s\nE", "RUN <<E\nwrite %s\nE"} {
		n.must("", "Dockerfile=FROM scratch\n"+fmt.Sprintf(step, "\xe4"))
		r := n.must("", "Dockerfile=FROM scratch\n"+fmt.Sprintf(step, "\xf6"))
		if strings.Contains(r.output, "cached") {
			t.Errorf("another letter of Latin-1 came from the cache: %s", r.output)
		}
	}
}

func TestStagesThatBeginAlike(t *testing.T) {
	n := newNode(t)
	const file = "Dockerfile=FROM scratch AS a\nRUN write x\nFROM scratch AS b\nRUN write x\nFROM a\nCOPY --from=b x y"
	first := n.must("nocache=1", file)
	same(t, "commands", n.ran(), []string{"write x"})
	same(t, "the next image", n.must("", file).id, first.id)
}

func TestPrune(t *testing.T) {
	n := newNode(t)
	files := []string{
		"Dockerfile=FROM scratch\nRUN write old\nRUN fail", "Dockerfile=FROM scratch\nRUN write new\nRUN fail",
	}
	size := func() (sum int64) {
		records, _ := n.DiskUsage(t.Context())
		for _, r := range records {
			sum += r.Size
		}
		return sum
	}
	n.try("", files[0])
	n.try("", files[1])
	both := size()
	if freed, err := n.Prune(t.Context(), both-1, time.Time{}); err != nil || freed == 0 || size() >= both {
		t.Fatalf("freed %d of %d: %v", freed, both, err)
	}
	n.ran()
	n.try("", files[1])
	n.try("", files[0])
	same(t, "commands", n.ran(), []string{"fail", "write old", "fail"})
	if _, err := n.Prune(t.Context(), maxCache, time.Now()); err != nil || size() != 0 {
		t.Errorf("%d bytes are left: %v", size(), err)
	}
}

// TestBounds: builds prune the cache by themselves, also those that fail.
func TestBounds(t *testing.T) {
	n := newNode(t)
	build := func(free uint64, name string) {
		n.turn <- struct{}{}
		n.statfs = func(_ string, disk *unix.Statfs_t) error {
			disk.Bavail, disk.Bsize = free, 1
			return nil
		}
		<-n.turn
		n.try("", "Dockerfile=FROM scratch\nRUN write "+name+"\nRUN fail")
		n.turn <- struct{}{}
		<-n.turn
	}
	for i := range 5 {
		build(1<<20, fmt.Sprint(i))
	}
	if size := n.cfg.Images.StepsSize(); size < 100<<10 || size > 1<<20/4 {
		t.Errorf("the cache has %d bytes beside 1 MiB of free space", size)
	}
	same(t, "the limit of mounts", n.mountsLimit, 1<<20/8)
	build(1<<50, "large")
	same(t, "the limit of mounts on a large disk", n.mountsLimit, 5<<30)
	same(t, "days without use", int(time.Since(n.mountsSince).Hours()/24), 30)
}

// Under pressure the oldest steps go first, and those of an image stay, so that the same files build the same image.
func TestShrink(t *testing.T) {
	n := newNode(t)
	const kept = "Dockerfile=FROM scratch\nRUN write kept"
	failing := func(name string) string { return "Dockerfile=FROM scratch\nRUN write " + name + "\nRUN fail" }
	image := n.must("t=kept", kept)
	n.try("", failing("old"))
	n.try("", failing("new"))
	shrink := func(bytes int64) int64 {
		n.turn <- struct{}{} // the last build has ended
		if freed := n.Shrink(bytes); freed != 0 {
			t.Errorf("%d bytes were freed during a build", freed)
		}
		<-n.turn
		n.ran()
		return n.Shrink(bytes)
	}
	if shrink(50<<10) < 100<<10 {
		t.Error("no step was removed")
	}
	n.try("", failing("new"))
	n.try("", failing("old"))
	same(t, "commands", n.ran(), []string{"fail", "write old", "fail"})
	if shrink(math.MaxInt64) < 200<<10 {
		t.Error("not all steps were removed")
	}
	same(t, "the image", n.must("t=kept", kept).id, image.id)
}

// A build that fills the disk runs again if the cache has made room, and only then.
func TestBuildOnFullDisk(t *testing.T) {
	n := newNode(t)
	n.statfs = func(_ string, disk *unix.Statfs_t) error {
		disk.Bavail, disk.Bsize = uint64(1<<30-n.cfg.Images.StepsSize()), 1
		return nil
	}
	n.try("", "Dockerfile=FROM scratch\nCOPY large /\nRUN fail", "large="+strings.Repeat("x", 2*worthRetrying))
	for _, want := range [][]string{{"fill", "fill"}, {"fill"}} {
		n.ran()
		if r := n.try("", "Dockerfile=FROM scratch\nRUN fill"); !strings.Contains(r.err, "no space left") {
			t.Errorf("got %+v", r)
		}
		same(t, "commands", n.ran(), want)
	}
}

// The steps that only a removed image had go with it.
func TestPruneStepsOf(t *testing.T) {
	n := newNode(t)
	file := func(last string) string { return "Dockerfile=FROM scratch\nRUN write shared\nRUN write " + last }
	n.must("t=old", file("old"))
	n.must("t=new", file("new"))
	n.try("", "Dockerfile=FROM scratch\nRUN write other\nRUN fail")
	n.turn <- struct{}{} // the last build has ended
	<-n.turn
	old, _ := n.cfg.Images.Get("old")
	if _, err := n.cfg.Images.Remove("old", false); err != nil {
		t.Fatal(err)
	}
	if freed := n.PruneStepsOf([]imagestore.Image{old}); freed < 100<<10 {
		t.Errorf("%d bytes were freed", freed)
	}
	n.ran()
	n.must("", file("new"))
	n.must("", file("old"))
	n.try("", "Dockerfile=FROM scratch\nRUN write other\nRUN fail")
	same(t, "commands", n.ran(), []string{"write old", "fail"})
}
