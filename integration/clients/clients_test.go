package clients

import (
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

//go:embed testdata
var clientFiles embed.FS

// clientFile writes one of the files for other programs to disk, and returns its path.
func clientFile(t *testing.T, name string) string {
	t.Helper()
	data, err := clientFiles.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestClients: unmodified programs for Swarm managers, as the distribution packages them.
func TestClients(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.Shared(t)
	env := []string{"DOCKER_HOST=" + l.Socket(1), "IMAGE=" + images.Probe}

	t.Run("python3-docker", func(t *testing.T) {
		t.Parallel()
		lab.Installed(t, "/usr/bin/python3", "-c", "import docker")
		out, err := lab.Command("/usr/bin/python3", env, clientFile(t, "sdk.py"), images.Probe)
		if err != nil || strings.TrimSpace(out) != "all well" {
			t.Errorf("%v\n%s", err, out)
		}
	})

	t.Run("ansible", func(t *testing.T) {
		skiptest.Long(t)
		t.Parallel()
		lab.Installed(t, "ansible-playbook", "--version")
		home := t.TempDir() // ansible writes there
		env := append(slices.Clone(env), "ANSIBLE_HOME="+home, "ANSIBLE_LOCAL_TEMP="+home, "ANSIBLE_REMOTE_TEMP="+home,
			"LC_ALL=C.UTF-8", "ANSIBLE_PIPELINING=true")
		out, err := lab.Command("ansible-playbook", env, "-i", "localhost,", "-c", "local",
			"-e", "ansible_python_interpreter=/usr/bin/python3", clientFile(t, "playbook.yaml"))
		if err != nil || !strings.Contains(out, "failed=0") {
			t.Errorf("%v\n%s", err, out)
		}
	})

	t.Run("prometheus", func(t *testing.T) {
		t.Parallel()
		lab.Installed(t, "/usr/bin/prometheus", "--version")
		l.On(t, 1, "config", "create", "prometheus", clientFile(t, "prometheus.yaml"))
		l.On(t, 1, "network", "create", "watch")
		// Both replicas use the manager's socket. They can, because both nodes run on this machine.
		l.Deploy(t, lab.Unwatched, "--name", "prometheus", "--replicas", "2", "--network", "watch",
			"--publish", "9191:9090", "--label", "job=prometheus", "--user", "0",
			"--config", "source=prometheus,target=/etc/prometheus.yaml",
			"--mount", "type=bind,source=/usr/bin/prometheus,target=/prometheus,readonly",
			"--mount", "type=bind,source="+strings.TrimPrefix(l.Socket(1), "unix://")+",target=/run/swarm.sock",
			images.Tools, "/prometheus", "--config.file=/etc/prometheus.yaml", "--storage.tsdb.path=/tmp/data")
		lab.Eventually(t, 2*time.Minute, "both tasks, the service and both nodes are found and scraped", func() error {
			text, err := lab.Fetch("http://127.0.0.1:9191/api/v1/targets?state=active", 5*time.Second)
			if err != nil {
				return err
			}
			var got struct {
				Data struct {
					ActiveTargets []struct {
						Labels    map[string]string
						Health    string
						LastError string
					}
				}
			}
			if err := json.Unmarshal([]byte(text), &got); err != nil {
				return err
			}
			found := map[string]int{}
			for _, target := range got.Data.ActiveTargets {
				if target.Health != "up" {
					return fmt.Errorf("%v is %s: %s", target.Labels, target.Health, target.LastError)
				}
				found[strings.Join([]string{target.Labels["job"], target.Labels["node"], target.Labels["service"]},
					" ")]++
			}
			want := map[string]int{"tasks node1 ": 1, "tasks node2 ": 1, "services  prometheus": 1, "nodes node1 ": 1,
				"nodes node2 ": 1}
			if !maps.Equal(found, want) {
				return fmt.Errorf("found %v", found)
			}
			return nil
		})
	})

	t.Run("reach", func(t *testing.T) {
		t.Parallel()
		// A command runs in the container of each task, wherever that is.
		l.On(t, 1, "network", "create", "reach")
		l.Deploy(t, lab.Unwatched, "--name", "reach", "--mode", "global", "--network", "reach", images.Probe)
		for _, node := range []string{"node1", "node2"} {
			lab.Eventually(t, time.Minute, "exec on "+node+", which knows the service", func() error {
				out := l.On(t, 1, "service", "exec", "reach."+node, "/probe", "lookup", "reach")
				if !strings.HasPrefix(out, "NOERROR ") {
					return errors.New(out)
				}
				return nil
			})
		}
		if strings.TrimSpace(l.OnEngine(t, "info", "--format", "{{.CgroupDriver}}")) == "none" {
			t.Log("this engine has no control groups, and so cannot list processes")
			return
		}
		out := l.On(t, 1, "service", "top", "reach")
		if !strings.Contains(out, "reach.node1") || !strings.Contains(out, "reach.node2") ||
			strings.Count(out, "/probe serve") != 2 {
			t.Errorf("top:\n%s", out)
		}
	})
}
