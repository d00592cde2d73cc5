package engines

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// conformanceCase is a service, and what it finds on every engine.
type conformanceCase struct {
	name string
	// service has the keys of the service, and rest the other top-level keys of its Compose file.
	service, rest string
	// image is a key of conformanceImages; the default is "plain".
	image string
	// onPeer runs the service on the second node, which has the built-in engine.
	onPeer bool
	// files are the other files of the project. A name that ends with a slash is an empty directory.
	files map[string]string
	// lacking is the entry in a node's plugins that excuses its engine. The deploy must then be refused, with the
	// number of the line that contains refusedAt, or else warn once, naming the line with warnedAt.
	lacking             swarm.PluginDescription
	refusedAt, warnedAt string
	// notInGVisor excuses gVisor, for which a node has no entry in its plugins.
	notInGVisor bool
	// fails is set if the service's task is not meant to keep running.
	fails bool
	check func(*testing.T, *project)
}

// TestConformance runs conformanceCases on the engine under test, which the first node uses. It needs only the
// docker command and bin/images/shell.tar.
//
//test:tags basic
func TestConformance(t *testing.T) {
	skiptest.NotInCI(t)
	engine := lab.EngineHost(t)
	t.Cleanup(func() { removeConformanceData(engine) }) // after the end of the nodes
	l := lab.NewOn(t, engine, 1, 1)
	peer := lab.NewSoleNode(t, l)
	peer.Up(t, "--join", lab.Addr(1)+":2377", "--token", strings.TrimSpace(l.On(t, 1, "join-token", "-q", "manager")),
		"--listen-addr", lab.Addr(2), "--publish-addr", lab.Addr(2), "--hostname", "peer", "--runtime", "builtin")
	for key, image := range conformanceImages {
		if archive := image.save(t, key); image.onPeer {
			peer.Do(t, "image", "load", "--input", archive)
		} else {
			l.On(t, 1, "image", "load", "--input", archive)
		}
	}
	node, _, err := lab.Connect(t, l.Socket(1)).NodeInspectWithRaw(t.Context(), "node1")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("engine %s reports %v", node.Description.Engine.EngineVersion, node.Description.Engine.Plugins)
	emulates := map[bool]bool{ // by onPeer
		false: emulatesUsers(t, engine), true: emulatesUsers(t, "unix://"+peer.Dir+"/d/engine/engine.sock"),
	}
	turns := make(chan struct{}, 4) // with more at once, Podman falls behind on two processors
	for i, c := range slices.Concat(conformanceCases, apiCases) {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			turns <- struct{}{}
			defer func() { <-turns }()
			p := c.write(t, l, fmt.Sprintf("%s%02d", conformanceStacks(), i))
			p.reported = node.Description.Engine.Plugins
			p.hasOneOwner = emulates[c.onPeer]
			isExcused := slices.Contains(p.reported, c.lacking) || (c.notInGVisor && lab.UsesGVisor(t, engine))
			if isExcused && c.refusedAt != "" {
				p.checkRefused(t, c.refusedAt)
				if made := l.On(t, 1, "service", "ls", "--quiet", "--filter", "name="+p.app); made != "" {
					t.Errorf("the refused deploy has created the service %s", made)
				}
				return
			}
			flag := "--wait"
			if c.fails {
				flag = "--detach"
			}
			out := p.deploy(t, flag)
			defer p.lab.On(t, 1, "stack", "rm", p.stack) // its health checks would slow the other cases down
			if !isExcused {
				c.check(t, p)
				return
			}
			t.Logf("the engine cannot do this: %s", out)
			if at := p.lineOf(c.warnedAt); !strings.Contains(out, at) || strings.Count(out, "runs without") != 1 {
				t.Errorf("the deploy does not warn once, at %s", at)
			}
		})
	}
}

// emulatesUsers reports whether an engine is the native runtime under an account without a range of user IDs.
func emulatesUsers(t *testing.T, engine string) bool {
	info, err := lab.Connect(t, engine).Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	hasRange := len(info.DriverStatus) > 0
	return info.DefaultRuntime == "native" && os.Getuid() != 0 && !hasRange
}

// conformanceStacks returns the prefix of the cases' stacks. Other tests may use the same engine.
func conformanceStacks() string { return fmt.Sprintf("conformance%d-", os.Getpid()) }

// removeConformanceData removes the images and volumes that the cases have left in the engine.
func removeConformanceData(engine string) {
	docker := func(args ...string) string {
		out, _ := lab.Command("docker", []string{"DOCKER_HOST=" + engine}, args...) // a case may not have run
		return out
	}
	for volume := range strings.FieldsSeq(docker("volume", "ls", "--quiet")) {
		if strings.HasPrefix(volume, conformanceStacks()) {
			docker("volume", "rm", volume)
		}
	}
	for key := range conformanceImages {
		docker("rmi", conformanceImageName(key))
	}
}

// project is a case's directory and its stack, whose service is called app.
type project struct {
	lab                  *lab.Lab
	dir, stack, app, yml string
	// reported are the plugins of the node with the engine under test.
	reported []swarm.PluginDescription
	// hasOneOwner is set if the task has emulated users. All its files then have one owner, which is not compared.
	hasOneOwner bool
}

func (c conformanceCase) write(t *testing.T, l *lab.Lab, stack string) *project {
	node := "node1"
	if c.onPeer {
		node = "peer"
	}
	p := &project{lab: l, dir: t.TempDir(), stack: stack, app: stack + "_app"}
	p.yml = fmt.Sprintf(`services:
  app:
    image: %s
    stop_signal: SIGKILL
    deploy:
      placement: {constraints: [node.hostname==%s]}
      update_config: {monitor: 1ms}
      restart_policy: {condition: none}%s
%s
`, conformanceImageName(cmp.Or(c.image, "plain")), node, strings.ReplaceAll(c.service, "\t\t\t", "    "), c.rest)
	p.writeFile(t, "compose.yaml", p.yml)
	for name, content := range c.files {
		p.writeFile(t, name, content)
	}
	return p
}

func (p *project) writeFile(t *testing.T, name, content string) {
	dir, file := filepath.Split(name)
	err := os.MkdirAll(filepath.Join(p.dir, dir), 0o755)
	if err == nil && file != "" {
		err = os.WriteFile(filepath.Join(p.dir, name), []byte(content), 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (p *project) tryDeploy(flag string) (string, error) {
	return p.lab.Run("-H", p.lab.Socket(1), "deploy", flag, "--compose-file", filepath.Join(p.dir, "compose.yaml"),
		p.stack)
}

func (p *project) deploy(t *testing.T, flag string) string {
	t.Helper()
	out, err := p.tryDeploy(flag)
	if err != nil {
		t.Fatalf("deploy: %v\n%s\n%s", err, out, p.yml)
	}
	return out
}

// lineOf returns the position of a text in the Compose file, as messages have it.
func (p *project) lineOf(text string) string {
	before, _, _ := strings.Cut(p.yml, text)
	return fmt.Sprintf("compose.yaml:%d:", strings.Count(before, "\n")+1)
}

// checkRefused checks that the deploy fails with the line that has a text, and returns its output.
func (p *project) checkRefused(t *testing.T, text string) string {
	out, err := p.tryDeploy("--detach")
	if at := p.lineOf(text); err == nil || !strings.Contains(out, at) {
		t.Fatalf("the deploy was not refused at %s %v\n%s", at, err, out)
	}
	t.Logf("the engine cannot do this: %s", out)
	return out
}

// run runs a script in the task, and returns the words that it prints.
func (p *project) run(t *testing.T, script string) string {
	t.Helper()
	return strings.Join(strings.Fields(p.lab.On(t, 1, "service", "exec", p.app, "sh", "-c", script)), " ")
}

// ownerAndGroup matches the beginning of what the command owners prints for a file.
var ownerAndGroup = regexp.MustCompile(`\d+:\d+:`)

func (p *project) expect(t *testing.T, script, want string) {
	t.Helper()
	got := p.run(t, script)
	if p.hasOneOwner {
		got, want = ownerAndGroup.ReplaceAllString(got, ""), ownerAndGroup.ReplaceAllString(want, "")
	}
	if got != want {
		t.Errorf("%s\nprints %q, want %q", script, got, want)
	}
}

// prints returns a check of what a script prints in the task.
func prints(script, want string) func(*testing.T, *project) {
	return func(t *testing.T, p *project) { p.expect(t, script, want) }
}

// endsWith returns a check that the task fails with a message.
func endsWith(message string) func(*testing.T, *project) {
	return func(t *testing.T, p *project) { p.await(t, message, "service", "ps", "--no-trunc", p.app) }
}

// await waits until the output of a command contains a text. A starved node spares an unhealthy task for over two
// minutes.
func (p *project) await(t *testing.T, want string, args ...string) {
	t.Helper()
	lab.Eventually(t, 4*time.Minute, fmt.Sprintf("%.80q from %s", want, args), func() error {
		out, err := p.lab.Run(append([]string{"-H", p.lab.Socket(1)}, args...)...)
		if err != nil || !strings.Contains(out, want) {
			return fmt.Errorf("%w: %.2000s", lab.ErrOr(err), out)
		}
		return nil
	})
}
