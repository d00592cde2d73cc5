package trust

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// causes are what notifications, the dashboard, a viewer and the bundle must still say about testdata/values.yaml.
var causes = []string{
	"no suitable node", "start container", "unhealthy container: the health check exited with 4",
	"is not healthy yet: the health check exited with 5", "failure of pre_start", "post_start failed: exit code 6",
	"pre_stop failed: exit code 7", "meshswarm.volumes.before of service vault_dumps: exit code 8", "failed its run",
}

// unstored matches the places of secrets that even an admin cannot read back, so that they show nothing about filters.
var unstored = regexp.MustCompile(`^(version|x-anything|configs.settings.content)$|` +
	`\.all\.(annotations|domainname|external_links|cgroup_parent|devices|x-anything|ports|networks)\b`)

// TestNoValueLeaves deploys a file with a secret in each key, whose tasks fail and print theirs. An admin's commands
// show them. The support bundle, notifications, the dashboard, a viewer's answers and the node's log have none.
func TestNoValueLeaves(t *testing.T) {
	engine := lab.EngineHost(t)
	t.Cleanup(func() { // after the lab's end
		_, _ = lab.Command("docker", nil, "--host", engine, "volume", "rm", "--force", "vault_data", "vault_dumps")
	})
	l := lab.New(t, 1, 1, "--log-level", "debug")
	webhook, viewer := l.Watch(t, time.Second), filepath.Join(l.Dir, "viewer")
	l.On(t, 1, "access", "add", "--role", "viewer", "--logs", "--output", viewer, "vic")
	file := deployValues(t, l)
	lab.Eventually(t, time.Minute, "the task with pre_stop", func() error {
		return hasAll(l.On(t, 1, "service", "ps", "vault_stops", "--format", "{{.CurrentState}}"), "Running")
	})
	printed := file.newSecret("the output of run")
	if err := hasAll(l.On(t, 1, "run", "vault_stops", "busybox", "echo", printed), printed); err != nil {
		t.Error(err)
	}
	if out, err := l.Run("-H", l.Socket(1), "run", "vault_stops", "/"+printed); err == nil {
		t.Errorf("a program that does not exist has run: %s", out)
	}
	out, _ := lab.Command("bash", nil, "-c", `"$@" | head -n 1; echo ${PIPESTATUS[0]}`, "bash", l.Binary, "-H",
		l.Socket(1), "run", "vault_stops", "busybox", "sh", "-c", "trap exit TERM; while echo a; do sleep 0.1; done")
	if want := "a\nStopping the command\n141\n"; out != want {
		t.Errorf("a command whose reader leaves prints %q, want %q", out, want)
	}
	l.On(t, 1, "service", "scale", "--detach", "vault_stops=0")
	l.On(t, 1, "service", "run", "--detach", "vault_report")

	answers := map[string]string{}
	lab.Eventually(t, time.Minute, "the notifications", func() error {
		answers["notifications"] = fmt.Sprint(webhook.Got("ops"))
		return hasAll(answers["notifications"], causes...)
	})
	lab.Eventually(t, time.Minute, "the removal of the commands' containers", func() error {
		left := l.OnEngine(t, "ps", "-aq", "--filter", l.SwarmFilter(t), "--filter", "label=meshswarm.hook=run")
		if left != "" {
			return errors.New(left)
		}
		return nil
	})
	awaitAccess(t, l, viewer)
	answers["a viewer's answers"] = describeSwarm(t, l, viewer)
	logFile := filepath.Join(l.Dir, "node1", "log") // other nodes than a lab's have it in their data directory
	if err := os.Symlink(logFile, filepath.Join(l.Data(1), "log")); err != nil {
		t.Fatal(err)
	}
	answers["the support bundle"] = supportBundle(t, l)
	answers["the dashboard"] = readDashboard(t, l)
	for from, text := range answers {
		if err := hasAll(text, causes...); err != nil {
			t.Errorf("%s: %.1000s", from, err)
		}
	}
	const logged = `err="post_start failed: exit code 6`
	log, err := os.ReadFile(logFile)
	if err := errors.Join(err, hasAll(string(log), logged), hasAll(answers["the support bundle"], logged)); err != nil {
		t.Errorf("the node's log: %.1000s", err)
	}
	answers["the node's log"] = string(log)
	answers["the service's log"], _ = l.Run("--host", viewer, "service", "logs", "vault_stops")

	whole := strings.ToLower(describeSwarm(t, l, l.Socket(1))) // header names get capitals
	for secret, where := range file.secrets {
		if strings.Contains(whole, secret) == (secret == printed) && !unstored.MatchString(where) {
			t.Errorf("an admin sees %s: %t", where, secret == printed)
		}
		encoded := base64.RawStdEncoding.EncodeToString([]byte(secret))
		for from, text := range answers {
			if strings.Contains(strings.ToLower(text), secret) || strings.Contains(text, encoded) {
				t.Errorf("%s: %s (%s)", from, where, secret)
			}
		}
	}

	// Its stack fails in each way that could reveal a value.
	for _, code := range []health.Code{
		health.CodeTasksMissing, health.CodeTaskFailed, health.CodeUpdate, health.CodeDeployFailed, health.CodeCronRun,
		health.CodePreStop, health.CodeSiteFails, health.CodeVolumeCopy,
	} {
		lab.ExpectProblem(t, code)
	}
}

func hasAll(text string, parts ...string) error {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return fmt.Errorf("no %q in %s", part, text)
		}
	}
	return nil
}

func deployValues(t *testing.T, l *lab.Lab) *planted {
	t.Helper()
	file, dir := plant(t), t.TempDir()
	writeFile(t, filepath.Join(dir, "compose.yaml"), file.text)
	writeFile(t, filepath.Join(dir, ".env"), "DOT_ENV="+file.newSecret(".env"))
	writeFile(t, filepath.Join(dir, "values.env"), "FROM_FILE="+file.newSecret("values.env"))
	deploy := []string{"deploy", "vault", "--resolve-image=never", "-c", filepath.Join(dir, "compose.yaml")}
	out, _ := l.Run(append([]string{"-H", l.Socket(1)}, append(deploy, "--profile", "first")...)...)
	if err := hasAll(out, "failure of pre_start"); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, append(deploy, "--detach")...)
	return file
}

// describeSwarm returns what the commands that list and inspect print at a host.
func describeSwarm(t *testing.T, l *lab.Lab, host string) string {
	t.Helper()
	run := func(args ...string) string {
		out, err := l.Run(append([]string{"--host", host}, args...)...)
		if err != nil && args[0] != "status" { // it fails if there are errors
			t.Errorf("%s: %v\n%s", args, err, out)
		}
		return out
	}
	text := run("status") + run("stack", "ps", "--no-trunc", "vault") + run("stack", "history", "vault") +
		run("service", "explain", "vault_nowhere") + run("web", "ls")
	for _, kind := range []string{"service", "network", "volume", "secret", "config"} {
		names := regexp.MustCompile(`(?m)^vault_\S+`).FindAllString(run(kind, "ls", "--format", "{{.Name}}"), -1)
		text += run(append([]string{kind, "inspect"}, names...)...)
	}
	return text
}

// readDashboard returns the tables and the lookups of an admin's page.
func readDashboard(t *testing.T, l *lab.Lab) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), l.Binary, "-H", l.Socket(1), "dashboard", "--no-browser")
	out, err := cmd.StdoutPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	link, _ := bufio.NewReader(out).ReadString('\n')
	origin, key, _ := strings.Cut(strings.TrimSpace(link), "/#token=")
	page := http.Client{Timeout: time.Minute}
	ask := func(method, path string) io.Reader {
		request, _ := http.NewRequestWithContext(t.Context(), method, origin+"/api/"+path, nil)
		request.Header = http.Header{"Authorization": {"Bearer " + key}, "Origin": {origin}}
		response, err := page.Do(request)
		if err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("%s: %v, %v", path, response, err)
		}
		t.Cleanup(func() { response.Body.Close() })
		return response.Body
	}
	if err := json.NewDecoder(ask("POST", "session")).Decode(&key); err != nil {
		t.Fatal(err)
	}
	var text string
	for stream := bufio.NewReader(ask("GET", "stream")); hasAll(text, `"problems"`, `"Action":"create"`) != nil; {
		line, err := stream.ReadString('\n')
		text += line
		if err != nil {
			t.Fatalf("%v after %s", err, text)
		}
	}
	node := strings.TrimSpace(l.On(t, 1, "node", "ls", "--quiet"))
	service := strings.TrimSpace(l.On(t, 1, "service", "inspect", "--format", "{{.ID}}", "vault_nowhere"))
	for _, what := range []string{
		"volumes", "webhooks", "deploys?id=vault", "node?id=" + node, "service?id=" + service, "explain?id=" + service,
	} {
		answer, err := io.ReadAll(ask("GET", "lookup/"+what))
		if err := errors.Join(err, hasAll(string(answer), `{"Value":`)); err != nil {
			t.Errorf("%s: %v", what, err)
		}
		text += string(answer)
	}
	return text
}
