package projects

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const checkoutsCompose = `services:
  a:
    image: ` + images.Shell + `
    command: [tail, -f, /dev/null]
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 1ms}}
    volumes: [.:/app]
`

// values has the value in each file.
type values map[string]int

// checkouts is a project with a build, uploads and a store, which git ignores. Two laptops build and run it, and they
// and fresh clones deploy it. Compose has no counterpart of that, so the model is the manual's table.
type checkouts struct {
	swarm
	*rand.Rand
	t       *testing.T
	project string
	history strings.Builder

	// tracked is in every checkout, and laptops has the ignored files of each.
	tracked values
	laptops []values
	// volume is what the task has to see, and written the part of it that tasks have written.
	volume, written values
	// previous is the volume before the last deploy, if a rollback may follow that.
	previous      values
	hasRolledBack bool
}

func (r *trial) runCheckouts(t *testing.T, on swarm, project string, seed uint64, awaitRestart func()) {
	skiptest.Program(t, "git", "git")
	c := &checkouts{
		swarm: on, Rand: rand.New(rand.NewPCG(seed, 0)), t: t, project: project, tracked: values{"code": 0},
		laptops: []values{{"media/first": 0, "data/settings": 0}, {}}, volume: values{}, written: values{},
	}
	defer func() {
		if t.Failed() {
			t.Logf("%s\n%s", &c.history, c.discard(project))
		}
	}()
	if err := r.images[images.Shell](); err != nil {
		t.Fatal(err)
	}
	func() {
		r.turns <- struct{}{}
		defer func() { <-r.turns }()
		c.deploy(c.laptops[0], "")
		c.previous = nil
		for step := range skiptest.Rounds(20, 40) {
			c.step(step + 1)
			c.compare()
		}
	}()
	awaitRestart()
	c.compare()
}

func (c *checkouts) step(value int) {
	laptop := c.laptops[c.IntN(len(c.laptops))]
	switch c.IntN(8) {
	case 0, 1: // a build
		maps.DeleteFunc(laptop, func(name string, _ int) bool { return strings.HasPrefix(name, "dist/") })
		for _, name := range []string{"dist/index", fmt.Sprint("dist/assets/", value), "dist/cache/pack"} {
			laptop[name] = value
		}
		c.deploy(laptop, "")
	case 2: // the laptop runs the project
		for _, name := range []string{fmt.Sprint("media/", value), fmt.Sprint("data/", value), "data/app.log"} {
			laptop[name] = value
		}
		laptop["data/settings"] = value
		c.deploy(laptop, "")
	case 3:
		name := []string{fmt.Sprint("media/upload", value), "data/app.log", "dist/cache/pack"}[c.IntN(3)]
		c.written[name], c.volume[name], c.previous = value, value, nil
		script := fmt.Sprintf("cd /app; mkdir -p $(dirname %s); echo value=%d >%[1]s", name, value)
		c.must(c.exec(c.project, "a", "1", script))
	case 4, 5: // a fresh clone
		c.tracked[[]string{"code", "media/logo"}[c.IntN(2)]] = value
		c.deploy(nil, []string{"", "--remove-leftovers"}[c.IntN(2)])
	case 6, 7:
		if c.previous != nil {
			c.must(c.run("meshswarm stack rollback %s", c.project))
			c.volume, c.previous = c.previous, nil
			c.hasRolledBack = true
		}
	}
}

// isData reports whether tasks have written in the ignored directory of a file.
func (c *checkouts) isData(name string) bool {
	dir, _, _ := strings.Cut(name, "/")
	if dir == "dist" {
		return name == "dist/cache/pack" && c.written[name] != 0
	}
	return slices.ContainsFunc(slices.Collect(maps.Keys(c.written)), func(written string) bool {
		return strings.HasPrefix(written, dir+"/")
	})
}

// deploy makes a checkout with the tracked files and some ignored ones, and deploys it.
func (c *checkouts) deploy(ignored values, flag string) {
	script := fmt.Sprintf("rm -rf %s; mkdir %[1]s; cd %[1]s; git init -q\n"+
		"printf 'dist\\ndata/\\nmedia/*\\n' >.gitignore\ncat >compose.yaml <<EOF\n%sEOF\n", c.project, checkoutsCompose)
	save := func(files values) {
		for name, value := range files {
			script += fmt.Sprintf("mkdir -p $(dirname %s); echo value=%d >%[1]s\n", name, value)
		}
	}
	save(c.tracked)
	script += "git add -f .\n"
	save(ignored)
	fmt.Fprintf(&c.history, "deploy %v %v %s\n", c.tracked, ignored, flag)
	c.must(c.run("%smeshswarm deploy --wait --wait-timeout %v %s %s", script, 2*patience, flag, c.project))

	before := maps.Clone(c.volume)
	maps.DeleteFunc(c.volume, func(name string, _ int) bool {
		return name == "media/logo" || (flag != "" && !c.isData(name))
	})
	for name, value := range ignored {
		_, wasSent := before[name]
		if !c.isData(name) || (wasSent && c.written[name] == 0) {
			c.volume[name] = value
		}
	}
	maps.Copy(c.volume, c.tracked)
	// The rollback's target is certain only after a deploy that has changed something, and followed another deploy.
	c.previous = nil
	if !maps.Equal(before, c.volume) && !c.hasRolledBack {
		c.previous = before
	}
	c.hasRolledBack = false
}

func (c *checkouts) must(out string, err error) {
	c.t.Helper()
	c.history.WriteString(out)
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *checkouts) compare() {
	c.t.Helper()
	var out string
	lab.Eventually(c.t, patience, "the task's files", func() (err error) {
		out, err = c.exec(c.project, "a", "1", "cd /app; grep -rH ^value= .")
		return err
	})
	got := values{}
	for line := range strings.FieldsSeq(out) {
		name, text, _ := strings.Cut(strings.TrimPrefix(line, "./"), ":value=")
		got[name], _ = strconv.Atoi(text) // anything else shows as a difference
	}
	if diff := cmp.Diff(c.volume, got); diff != "" {
		c.t.Fatalf("the task's files (-model +got):\n%s", diff)
	}
}
