package projects

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/diff"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// envSeeds lists the seeds to use, with spaces.
const envSeeds = "MESHSWARM_TEST_SEEDS"

// seeds returns those of the generated projects.
func seeds(t *testing.T) (all []uint64) {
	for text := range strings.FieldsSeq(os.Getenv(envSeeds)) {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("%s: %v", envSeeds, err)
		}
		all = append(all, seed)
	}
	if all != nil {
		return all
	}
	all = []uint64{1, 2}
	for range skiptest.Rounds(0, 20) {
		all = append(all, rand.Uint64N(1e6))
	}
	return all
}

// site is a machine with checkouts, from which projects are deployed.
type site struct {
	platform
	dir   string
	owner int
}

// generated takes a generated project through random steps, and compares what its tasks read with its model.
type generated struct {
	site
	*model
	t       *testing.T
	project string
	history strings.Builder
}

func (r *trial) runGenerated(t *testing.T, from site, project string, seed uint64, awaitRestart func()) {
	g := &generated{site: from, model: newModel(seed), t: t, project: project}
	defer func() {
		if t.Failed() {
			t.Logf("%s\n%s\n%s", g.composeFile(), &g.history, g.discard(project))
		}
	}()
	if err := r.images[images.Shell](); err != nil {
		t.Fatal(err)
	}
	func() {
		r.turns <- struct{}{}
		defer func() { <-r.turns }()
		g.start()
		for step := range skiptest.Rounds(10, 25) {
			g.step(step + 1)
			g.compare()
		}
	}()
	awaitRestart()
	g.history.WriteString("all machines restart\n")
	g.compare()
}

func (g *generated) start() {
	for _, file := range firstFiles {
		g.save(file, g.content(file))
	}
	g.save("empty/.gitkeep", nil)
	g.save("image/Dockerfile", []byte(dockerfile()))
	g.deploy()
	g.compare()
}

// step makes a random change. A file that it writes gets the step's number as its value.
func (g *generated) step(number int) {
	switch g.IntN(8) {
	case 0, 1:
		file := g.edit(number)
		fmt.Fprintf(&g.history, "%d: edit %s\n", number, file)
		if _, exists := g.files[file]; exists {
			g.save(file, g.content(file))
		} else if file != "" {
			g.must("", os.Remove(filepath.Join(g.dir, g.project, file)))
		}
		g.deploy()
	case 2:
		s := pick(g.model, g.services)
		fmt.Fprintf(&g.history, "%d: update %s\n", number, s.name)
		s.version++
		g.deploy()
	case 3:
		s := pick(g.model, g.services)
		fmt.Fprintf(&g.history, "%d: restart %s\n", number, s.name)
		g.must(g.restartService(g.project, s.name))
	default:
		task := pick(g.model, g.tasks())
		script, want := g.write(task, number)
		fmt.Fprintf(&g.history, "%d: in %s.%d: %s\n", number, task.name, task.slot, script)
		if got := g.must(g.exec(g.project, task.name, strconv.Itoa(task.slot), script)); got != want {
			g.t.Fatalf("%s: %q, want %q", script, got, want)
		}
	}
}

func (g *generated) save(file string, data []byte) {
	writeFiles(g.t, filepath.Join(g.dir, g.project), g.owner, []txtar.File{{Name: file, Data: data}})
}

func (g *generated) deploy() {
	g.save("compose.yaml", []byte(g.composeFile()))
	g.history.WriteString(g.must(g.up(g.project)))
}

func (g *generated) must(out string, err error) string {
	g.t.Helper()
	if err != nil {
		g.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// compare waits for each task to answer. The first answer has to be right.
func (g *generated) compare() {
	g.t.Helper()
	for _, task := range g.tasks() {
		script, want := g.listing(task)
		var got string
		lab.Eventually(g.t, patience, "the files of "+task.name, func() (err error) {
			if got, err = g.exec(g.project, task.name, strconv.Itoa(task.slot), script); err != nil {
				return fmt.Errorf("%w\n%s", err, got)
			}
			return nil
		})
		if got != want {
			g.t.Fatalf("%s.%d reads other files:\n%s", task.name, task.slot,
				diff.Diff("model", []byte(want), "task", []byte(got)))
		}
	}
}
