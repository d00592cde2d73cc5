package projects

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
)

// withCompose returns a trial with a docker-compose program.
func withCompose(t *testing.T, program string) *trial {
	t.Helper()
	skiptest.Program(t, "dockerd", "docker.io")
	const addr = "192.0.2.1"
	machines := lab.NewMachines(t, 1)
	machines.Address(1, addr)
	machines.IP("-n", machines.Tag+"-0", "addr", "add", lab.LaptopAddr+"/24", "dev", "switch")
	c := &compose{program: program, netns: machines.Tag + "-1", dir: t.TempDir()}
	t.Cleanup(c.stop)
	c.start(t)
	return &trial{
		platform: c,
		machines: machines,
		addr:     addr,
		dir:      c.dir,
		owner:    1000, // the first account of a machine, which images expect
		record:   updatetest.Requested(t).Results,
	}
}

// compose is a machine with Compose and an engine. The engine is its own, because the test restarts it.
type compose struct {
	program, netns string
	dir            string // has the checkouts, and the engine's files in .engine
	engine         *exec.Cmd
}

func (c *compose) path(name string) string { return filepath.Join(c.dir, ".engine", name) }

// start starts the engine with a /run of its own, where it cannot find the machine's containerd.
func (c *compose) start(t *testing.T) {
	t.Helper()
	const script = `mkdir -p $1; cd $1; echo '{}' >config; mount -t tmpfs run /run
		exec dockerd --config-file config --data-root $1/data --host unix://$1/socket >>log 2>&1`
	engine := exec.Command("nsenter", "--net=/run/netns/"+c.netns, "sh", "-ec", script, "sh", c.path(""))
	engine.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if err := engine.Start(); err != nil {
		t.Fatal(err)
	}
	c.engine = engine
	lab.Eventually(t, patience, "the engine", func() error {
		if out, err := c.run("timeout", "10", "docker", "version"); err != nil {
			log, _ := os.ReadFile(c.path("log")) // it may not exist yet
			return fmt.Errorf("%w\n%s%s", err, out, log)
		}
		return nil
	})
}

// stop ends the engine, which stops its containers.
func (c *compose) stop() {
	if c.engine != nil {
		_ = c.engine.Process.Signal(syscall.SIGTERM) // it may have ended
		_ = c.engine.Wait()                          // start has reported a failure
		c.engine = nil
	}
}

func (c *compose) run(command ...string) (string, error) {
	return lab.Command("nsenter", []string{"DOCKER_HOST=unix://" + c.path("socket")},
		append([]string{"--net=/run/netns/" + c.netns}, command...)...)
}

func (c *compose) in(project string, args ...string) (string, error) {
	return c.run(slices.Concat([]string{"env", "--chdir", filepath.Join(c.dir, project), c.program}, args)...)
}

func (c *compose) load(image, tarPath string) (string, error) {
	return c.run("sh", "-c", "docker "+importImage+image+` <"$0"`, tarPath)
}

// up has no --wait, which fails for a service that is unhealthy for a while. The checks wait instead.
func (c *compose) up(project string) (string, error) {
	return c.in(project, "up", "--build", "--detach")
}

func (c *compose) exec(project, service, slot, script string) (string, error) {
	return c.in(project, "exec", "-T", "--index", slot, service, "sh", "-ec", script)
}

func (c *compose) restartService(project, service string) (string, error) {
	return c.in(project, "restart", service)
}

func (c *compose) discard(project string) (all string) {
	for _, args := range [][]string{{"ps", "--all"}, {"logs", "--tail", "10"}, {"kill"}} {
		out, _ := c.in(project, args...) // the output has the errors
		all += out
	}
	return all
}

func (c *compose) restart(t *testing.T) {
	c.stop()
	c.start(t)
}
