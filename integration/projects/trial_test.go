package projects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// projectsInCI cover builds, a migration, a database in the checkout, shared directories and every kind of mount.
var projectsInCI = []string{"counter", "django", "gallery", "supabase", "generated-1"}

const (
	// sideBySide is how many projects start or update at once. They mostly wait, but a node queues only 8 builds.
	sideBySide = 7
	// patience is how long a project may take to start, and then to pass the checks of a phase.
	patience = 2 * time.Minute
	// settling is how long results have to stay the same to be recorded. The projects' workers poll more often.
	settling = 5 * time.Second
	// importImage is the command of both platforms that makes an image from the standard input. Its name follows.
	importImage = `image import --change 'CMD ["sh"]' ` +
		`--change 'ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' - `
)

// platform runs projects. Methods with an error return the output of their command.
type platform interface {
	load(image, tarPath string) (string, error)
	// up builds and starts or updates a project, and waits for it.
	up(project string) (string, error)
	exec(project, service, slot, script string) (string, error)
	// restartService stops and starts the containers of a service, and waits for them.
	restartService(project, service string) (string, error)
	// discard returns the state and the logs of a project that has failed, and stops it, so that it slows no other.
	discard(project string) string
	// restart stops and starts all machines.
	restart(t *testing.T)
}

// trial takes all projects through their phases on a platform.
type trial struct {
	platform platform
	machines *lab.Machines
	addr     string // has the published ports
	dir      string // has the checkouts
	owner    int    // of the checkouts
	record   bool   // write the results instead of comparing them
	onNode   *site  // a second place from which generated projects are deployed, or nil

	git    gitServer
	images map[string]func() error // each loads its image once
	turns  chan struct{}
}

// run has a subtest for each project. They are not parallel subtests, because all of them wait for one restart.
func (r *trial) run(t *testing.T) {
	r.git, r.turns = newGitServer(t, r.machines), make(chan struct{}, sideBySide)
	r.images = map[string]func() error{}
	for _, image := range []string{images.Shell, images.Applications} {
		path, err := (&images.Builder{Dir: "bin/images"}).File(image)
		if err != nil {
			skiptest.Lacks(t, "%v", err)
		}
		r.images[image] = sync.OnceValue(func() error {
			if out, err := r.platform.load(image, path); err != nil {
				return fmt.Errorf("load %s: %w\n%s", image, err, out)
			}
			return nil
		})
	}
	var updated, ended sync.WaitGroup
	restarted := make(chan struct{})
	defer ended.Wait()
	defer close(restarted)
	start := func(name string, run func(t *testing.T, awaitRestart func())) {
		updated.Add(1)
		ended.Go(func() {
			arrive := sync.OnceFunc(updated.Done)
			defer arrive() // the project has failed, or -run leaves it out
			t.Run(name, func(t *testing.T) {
				if !slices.Contains(projectsInCI, name) {
					skiptest.NotInCI(t)
				}
				run(t, func() { arrive(); <-restarted })
			})
		})
	}
	for _, p := range readProjects(t) {
		start(p.name, func(t *testing.T, awaitRestart func()) { r.runProject(t, p, awaitRestart) })
	}
	sites := map[string]*site{"generated": {r.platform, r.dir, r.owner}}
	if r.onNode != nil && (skiptest.Thorough() || os.Getenv(envSeeds) != "") {
		sites["generated-on-node"] = r.onNode
	}
	for _, seed := range seeds(t) {
		for prefix, from := range sites {
			name := fmt.Sprint(prefix, "-", seed)
			start(name, func(t *testing.T, awaitRestart func()) { r.runGenerated(t, *from, name, seed, awaitRestart) })
		}
		if on, isSwarm := r.platform.(swarm); isSwarm {
			name := fmt.Sprint("checkouts-", seed)
			start(name, func(t *testing.T, awaitRestart func()) { r.runCheckouts(t, on, name, seed, awaitRestart) })
		}
	}
	updated.Wait()
	r.platform.restart(t)
}

func (r *trial) runProject(t *testing.T, p *project, awaitRestart func()) {
	var output strings.Builder
	defer func() {
		if t.Failed() {
			t.Logf("%s\n%s", &output, r.platform.discard(p.name))
		}
	}()
	for image, load := range r.images {
		if !p.uses(image) {
			continue
		}
		if err := load(); err != nil {
			t.Fatal(err)
		}
	}
	deploy := func(prefix, phase string) {
		r.turns <- struct{}{}
		defer func() { <-r.turns }()
		writeFiles(t, filepath.Join(r.dir, p.name), r.owner, p.files(prefix))
		r.git.commit(t, p.name, p.files(prefix+"@git/"))
		out, err := r.platform.up(p.name)
		fmt.Fprintf(&output, "the deploy before @%s:\n%s", phase, out)
		if err != nil {
			t.Fatalf("the deploy before @%s: %v", phase, err)
		}
		r.check(t, p, phase)
	}
	deploy("", "started")
	deploy("@update/", "updated")
	awaitRestart()
	r.check(t, p, "restarted")
	if r.record {
		p.save(t)
	}
}

// check waits until the checks of a phase have their recorded output, or records it.
func (r *trial) check(t *testing.T, p *project, phase string) {
	t.Helper()
	checks, changed := p.checks(t, phase), time.Now()
	lab.Eventually(t, patience, "@"+phase, func() error {
		got, err := r.transcript(p.name, string(checks.Data))
		switch {
		case err != nil:
			changed = time.Now()
			return err
		case got != string(checks.Data) && !r.record:
			return fmt.Errorf("other results (UPDATE=1 records those of Compose; see doc.go):\n%s",
				diff.Diff("recorded", checks.Data, "now", []byte(got)))
		case got != string(checks.Data):
			checks.Data, changed = []byte(got), time.Now()
		}
		if r.record && time.Since(changed) < settling {
			return errors.New("the results keep changing")
		}
		return nil
	})
}

// transcript runs the checks in a text, and returns them with their output.
func (r *trial) transcript(project, checks string) (string, error) {
	var all strings.Builder
	for line := range strings.Lines(checks) {
		check, ok := strings.CutPrefix(strings.TrimSpace(line), "> ")
		if !ok {
			continue
		}
		out, err := r.answer(project, check)
		if err != nil {
			return "", fmt.Errorf("%s: %w\n%s", check, err, out)
		}
		if out != "" && !strings.HasSuffix(out, "\n") {
			out += "\n"
		}
		all.WriteString(line + out)
	}
	return all.String(), nil
}

func (r *trial) answer(project, check string) (string, error) {
	switch verb, rest, _ := strings.Cut(check, " "); verb {
	case "get":
		return lab.FetchWith(r.transport(), "http://"+r.addr+":"+rest, 15*time.Second)
	case "exec":
		target, script, _ := strings.Cut(rest, " ")
		service, slot, _ := strings.Cut(target, "/")
		return r.platform.exec(project, service, cmp.Or(slot, "1"), script)
	default:
		return "", errors.New("a check begins with get or exec")
	}
}

// transport connects from the laptop's network.
func (r *trial) transport() *http.Transport {
	return &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return r.machines.Dial(ctx, 0, network, addr)
		},
	}
}
