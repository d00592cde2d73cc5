package builds

import (
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	imagetypes "github.com/docker/docker/api/types/image"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

var (
	rounds    = flag.Int("rounds", 3, "how often BenchmarkBuilds takes each time, except those of many files")
	manyFiles = flag.Int("files", 100_000, "the small files of BenchmarkBuilds")
)

// debian returns the directory that testdata/debian.sh has filled, and the packages to install.
func debian(b *testing.B) (dir, packages string) {
	dir, err := filepath.Abs("bin/images/debian")
	check(b, err)
	names, err := os.ReadFile(dir + "/packages")
	if err != nil {
		skiptest.Lacks(b, "%v: `make bench-builds` makes it", err)
	}
	shell(b, dir+"/debs", indexPackages)
	return dir, strings.TrimSpace(string(names))
}

// contender is a builder with its base image, and its results by row.
type contender struct {
	*builder
	base    string
	results map[string][]float64
}

// time builds a Dockerfile with these lines after its FROM, and returns the seconds.
func (c *contender) time(b *testing.B, dir string, lines ...string) float64 {
	put(b, dir, "Dockerfile", "FROM "+c.base+"\n"+strings.Join(lines, "\n")+"\n")
	tag, start := c.newTag(b), time.Now()
	c.build(b, dir, tag)
	return time.Since(start).Seconds()
}

func (c *contender) add(row string, value float64) { c.results[row] = append(c.results[row], value) }

// The rows of the result.
const (
	rowFirst     = "first RUN on a new base, s"
	rowUnchanged = "unchanged build, s"
	rowRun       = "a RUN beyond its work, s"
	rowPackages  = "installing packages, s"
	rowWrite     = "a RUN writes the small files, s"
	rowCopy      = "COPY of the small files, s"
	memoryOf     = "peak memory, MiB: "
)

// BenchmarkBuilds measures Docker and the built-in engine in turns. A new word in an instruction gets past the cache.
func BenchmarkBuilds(b *testing.B) {
	lab.AsRoot(b, "start a node of another account")
	files, packages := debian(b)
	var all []*contender
	for i, kind := range kinds() {
		c := &contender{builder: newBuilder(b, kind, i+1), results: map[string][]float64{}}
		c.up(b)
		c.serve(b, http.FileServer(http.Dir(files+"/debs")))
		c.importBase(b, files+"/base.tar")
		all = append(all, c)
	}
	dir, many := b.TempDir(), b.TempDir()
	for i := range 200 {
		put(b, dir, fmt.Sprint("src/", i), strings.Repeat(rand.Text(), 200))
	}
	for range *rounds {
		for _, c := range all {
			c.round(b, dir, packages)
		}
	}
	for i := range *manyFiles {
		put(b, many, fmt.Sprintf("files/%d/%d", i/100, i), strings.Repeat(fmt.Sprintf("%010d", i), 50))
	}
	for _, c := range all {
		c.watch(b, rowWrite, dir, fmt.Sprintf(`RUN perl -e 'for (0..%d) { $d = "/srv/".int($_/100); `+
			`mkdir $d unless $_%%100; open F, ">$d/$_" or die; print F sprintf("%%010d", $_) x 50 }' # %s`,
			*manyFiles-1, rand.Text()))
		c.watch(b, rowCopy, many, "COPY files /"+rand.Text())
	}
	report(b, files, all)
}

func (c *contender) importBase(b *testing.B, path string) {
	f, err := os.Open(path)
	check(b, err)
	defer f.Close()
	c.base = c.newTag(b)
	answer, err := c.engine.ImageImport(b.Context(), imagetypes.ImportSource{Source: f, SourceName: "-"}, c.base,
		imagetypes.ImportOptions{})
	check(b, err)
	defer answer.Close()
	_, err = io.Copy(io.Discard, answer)
	check(b, err)
	c.add(rowFirst, c.time(b, b.TempDir(), "RUN : "+rand.Text()))
}

func (c *contender) round(b *testing.B, dir, packages string) {
	const runs = 5
	lines := []string{"COPY src /src"}
	for range runs {
		lines = append(lines, "RUN echo "+rand.Text()+" >>/log")
	}
	changed, unchanged := c.time(b, dir, lines...), c.time(b, dir, lines...)
	c.add(rowUnchanged, unchanged)
	c.add(rowRun, (changed-unchanged)/runs)
	c.add(rowPackages, c.time(b, dir, "RUN echo 'deb [trusted=yes] "+c.server+" ./' >/etc/apt/sources.list && "+
		"apt-get -o Acquire::http::Proxy=DIRECT update && DEBIAN_FRONTEND=noninteractive "+
		"apt-get -o Acquire::http::Proxy=DIRECT install -y --no-install-recommends "+packages+" # "+rand.Text()))
}

// watch is like time, and also records the peak memory of all processes of a node: the agent and the step.
func (c *contender) watch(b *testing.B, row, dir, line string) {
	if c.node == nil {
		c.add(row, c.time(b, dir, line))
		return
	}
	put(b, dir, "Dockerfile", "FROM "+c.base+"\n"+line+"\n")
	start, peak := time.Now(), uint64(0)
	r := c.begin(b, dir)
	for {
		select {
		case <-r.done:
			r.succeeds(b)
			c.add(row, time.Since(start).Seconds())
			c.add(memoryOf+row, float64(peak)/(1<<20))
			return
		case <-time.After(200 * time.Millisecond):
		}
		var sum uint64
		for _, p := range c.processes(b) {
			memory, _ := p.ProcSMapsRollup() // it may have ended
			sum += memory.Pss
		}
		peak = max(peak, sum)
	}
}

// report prints the medians as a table, with their ratios to Docker's.
func report(b *testing.B, files string, all []*contender) {
	debs, err := filepath.Glob(files + "/debs/*.deb")
	check(b, err)
	base, err := os.Stat(files + "/base.tar")
	check(b, err)
	fmt.Printf("A base of %d MB, %d packages, %d small files, medians of %d rounds.\n\n| |", base.Size()/1e6, len(debs),
		*manyFiles, *rounds)
	for _, c := range all {
		fmt.Printf(" %s |", c.kind)
	}
	fmt.Print("\n|---|", strings.Repeat("---|", len(all)))
	for _, row := range []string{
		rowUnchanged, rowRun, rowFirst, rowPackages, rowWrite, rowCopy, memoryOf + rowWrite, memoryOf + rowCopy,
	} {
		title := row
		if strings.HasPrefix(row, memoryOf) {
			title = strings.TrimSuffix(row, ", s")
		}
		fmt.Printf("\n| %s |", title)
		for _, c := range all {
			if values := c.results[row]; values != nil {
				fmt.Printf(" %.2f", lab.Median(values))
				if theirs := all[0].results[row]; c.kind != docker && all[0].kind == docker && theirs != nil {
					fmt.Printf(" (%.2f×)", lab.Median(values)/lab.Median(theirs))
				}
			}
			fmt.Print(" |")
		}
	}
	fmt.Println()
}
