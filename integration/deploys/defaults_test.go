package deploys

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// TestSameFiles checks that a stack's past does not show in its settings or its output.
func TestSameFiles(t *testing.T) {
	l := lab.NewOn(t, "", 1, 1)
	l.LoadArchive(t, lab.EngineHost(t), images.Web)
	l.UseWebPorts(t)
	seeds := 40
	if skiptest.Once() {
		seeds = 4
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { testAnyPast(t, l, seed) })
	}
	t.Run("output", func(t *testing.T) { testShortOutput(t, l) })
	t.Run("later site", func(t *testing.T) { testLaterSite(t, l) })
}

// anyFiles returns a random Compose file, in which STACK stands for the stack's name. It asks for no tasks, so its
// deploys take no time.
func anyFiles(r *rand.Rand) string {
	labels := []string{"", "", "meshswarm.update.order: auto", "meshswarm.volumes.placement: per-node",
		"meshswarm-stack.habits: names", "meshswarm-stack.keep-unnamed: 'false'"}
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	text := pick("", "", "", "x-safe-deploys: false\n") + "volumes: {data: }\nservices:\n"
	for _, key := range []string{"a", "b"}[:1+r.IntN(2)] {
		text += fmt.Sprintf("  %s: {image: %s, %s%sdeploy: {replicas: 0, %s labels: {%s}}}\n", key, images.Web,
			pick("", "x-web: '"+key+".STACK.test:8080', "),
			pick("", "volumes: ['data:/data'], ", "volumes: [/cache], "),
			pick("", "", "update_config: {order: stop-first},", "update_config: {failure_action: rollback},"),
			pick(labels...))
	}
	return text
}

// testAnyPast gives a stack a random past of deploys by the last release and this one, rollbacks and adoptions.
// After a last deploy, it must have the settings of a stack that began with the same files.
func testAnyPast(t *testing.T, l *lab.Lab, seed int) {
	r := rand.New(rand.NewPCG(uint64(seed), 91))
	stack, fresh := fmt.Sprint("past", seed), fmt.Sprint("fresh", seed)
	run := func(by *lab.Lab, files, flags, stack string) (string, int) {
		return try(t, by, strings.ReplaceAll(files, "STACK", stack), strings.Fields(deploy+flags+" "+stack)...)
	}
	var files string
	isToday, exists := false, false
	for range 2 + r.IntN(5) {
		var out string
		var code int
		switch step := r.IntN(6); {
		case step == 0 && exists:
			out, _ = try(t, l, "", "stack", "rollback", "--force", "--quiet", stack) // there may be no earlier deploy
			t.Logf("a rollback:\n%s", out)
			continue
		case step <= 2:
			release, command := releasedtest.Last(), *l
			command.Binary = releases.Last(t)
			files = anyFiles(r)
			out, code = run(&command, files, "--prune --quiet", stack)
			t.Logf("%s deploys:\n%s%s", release.Version, files, out)
		default:
			files = anyFiles(r)
			flags := "--wait --prune --quiet"
			if step == 3 {
				flags += " --adopt-defaults"
			}
			out, code = run(l, files, flags, stack)
			t.Logf("deploy %s:\n%s%s", flags, files, out)
			isToday = isToday || !exists || step == 3
		}
		if code != 0 {
			t.Fatalf("exit code %d", code)
		}
		exists = true
	}
	if r.IntN(2) == 0 {
		files = anyFiles(r)
	}
	flags := "--wait --prune --quiet"
	if !isToday {
		flags += " --adopt-defaults"
	}
	settings := map[string]string{}
	for name, flags := range map[string]string{stack: flags, fresh: "--wait --quiet"} {
		if out, code := run(l, files, flags, name); code != 0 {
			t.Fatalf("the last deploy of %s: exit code %d:\n%s%s", name, code, files, out)
		}
		settings[name] = strings.ReplaceAll(settingsOf(t, l, name), name, "STACK")
		expect(t, l, "", "stack rm "+name, 0)
	}
	if settings[stack] != settings[fresh] {
		t.Errorf("after deploy %s:\n%s\nthe stack has\n%s\nand a new one\n%s", flags, files, settings[stack],
			settings[fresh])
	}
}

// settingsOf returns the labels and orders of a stack's services, and whether its last deploy was safe.
func settingsOf(t *testing.T, l *lab.Lab, stack string) string {
	t.Helper()
	names := strings.Fields(l.On(t, 1, "stack", "services", "--format", "{{.Name}}", stack))
	format := "{{.Spec.Name}} {{json .Spec.Labels}} {{json .Spec.TaskTemplate.ContainerSpec.Labels}} " +
		"{{json .Spec.UpdateConfig}}"
	history, err := api.New(lab.Connect(t, l.Socket(1))).Deploys(t.Context(), stack)
	if err != nil {
		t.Fatal(err)
	}
	services := l.On(t, 1, append([]string{"service", "inspect", "--format", format}, names...)...)
	return fmt.Sprint(services, "safe: ", history[len(history)-1].Safe)
}

// testShortOutput: a deploy names no secret of its own making, and repeats no note.
func testShortOutput(t *testing.T, l *lab.Lab) {
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	service := func(key string) string {
		return fmt.Sprintf("  %s: {image: %s, x-web: '%[1]s.short.test:8080', deploy: {replicas: 0}, volumes: "+
			"[/cache, {type: bind, source: ./conf, target: /conf, read_only: true, x-mount: send}], "+
			"environment: ['A=${NEVER_SET}']}\n", key, images.Web)
	}
	write("compose.yaml", "services:\n"+service("a")+service("b")+service("c"))
	run := func(flags ...string) string {
		args := append([]string{"-H", l.Socket(1), "deploy", "-c", filepath.Join(dir, "compose.yaml")}, flags...)
		_, wait := onTerminal(t, exec.CommandContext(t.Context(), l.Binary, append(args, "short")...))
		out, code := wait()
		if code != 0 || strings.Contains(out, "short_project") {
			t.Fatalf("exit code %d:\n%s", code, out)
		}
		return out
	}
	const note = "variable NEVER_SET is not set"
	for version := range state.MaxDeploys + 2 { // the last one removes the first version's secret
		write("conf", fmt.Sprint(version))
		if out := run(); strings.Contains(out, note) != (version == 0) {
			t.Errorf("deploy %d:\n%s", version+1, out)
		}
		if skiptest.Once() && version == 1 {
			break
		}
	}
	if out := run("--dry-run"); !strings.Contains(out, note) {
		t.Errorf("a dry run lacks the note:\n%s", out)
	}
	if out := run(); strings.Count(out, "\n") > 3 || !strings.Contains(out, "Stack short is up to date.") {
		t.Errorf("an unchanged deploy:\n%s", out)
	}
}

// testLaterSite follows the tutorial with one replica: the site comes in the second deploy. A broken version then gets
// no request.
func testLaterSite(t *testing.T, l *lab.Lab) {
	skiptest.NotInCI(t)
	file := func(keys string) string {
		return fmt.Sprintf("services: {web: {image: %s, healthcheck: {disable: true}, stop_grace_period: 3s, %s, "+
			"deploy: {update_config: {monitor: 100ms}, labels: {meshswarm.update.timeout: 10s}}}}", images.Web, keys)
	}
	const works, site, line = "environment: {REDIS: ''}", ", x-web: 'later.test:8080'", deploy + "--quiet --wait later"
	expect(t, l, file(works), line, 0)
	expect(t, l, file(works+site), line, 0)
	lab.ExpectProblem(t, health.CodeDeployFailed)
	lab.ExpectProblem(t, health.CodeUpdate, "later_web")
	underLoad(t, l, "later.test", func() {
		expect(t, l, file("environment: {REDIS: '', BROKEN: error}"+site), line, 1, "500", "Undone: later_web")
	})
}
