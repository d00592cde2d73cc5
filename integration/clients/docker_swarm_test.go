package clients

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// dockerSwarm starts a Docker engine of the test's own, and makes it a swarm. It has its own network, its own /run and
// its own processes, so it shares nothing with the machine's engine, and all that it starts ends with it.
// pid is the engine's process.
func dockerSwarm(t *testing.T) (_ *client.Client, pid int) {
	lab.AsRoot(t, "start a Docker engine")
	program, err := exec.LookPath("dockerd")
	if err != nil {
		skiptest.Lacks(t, "Docker's engine: %v", err)
	}
	dir, err := os.MkdirTemp("", "dockerd") // short, for the sockets in it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	config := fmt.Sprintf(`{"data-root": "%[1]s/data", "exec-root": "%[1]s/exec", "pidfile": "%[1]s/pid",
		"hosts": ["unix://%[1]s/s"], "storage-driver": "vfs", "bridge": "none", "iptables": false, "ip6tables": false,
		"ip-forward": false, "ip-masq": false}`, dir)
	if err := os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	cmd := exec.Command("sh", "-ec", `mount -t proc proc /proc; mount -t tmpfs run /run; ip link set lo up
		exec "$0" --config-file "$1/config"`, program, dir)
	cmd.Stdout, cmd.Stderr = &log, &log
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWPID | syscall.CLONE_NEWNET,
		Unshareflags: syscall.CLONE_NEWNS,
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	c, started := lab.Connect(t, "unix://"+dir+"/s"), false
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if !started {
			t.Logf("dockerd:\n%s", &log)
		}
	})
	lab.Eventually(t, time.Minute, "the start of Docker's engine", func() error {
		_, err := c.Ping(t.Context())
		return err
	})
	if _, err := c.SwarmInit(t.Context(), swarm.InitRequest{
		ListenAddr: "127.0.0.1:2377", AdvertiseAddr: "127.0.0.1", Availability: swarm.NodeAvailabilityDrain,
	}); err != nil {
		t.Fatal(err)
	}
	started = true
	return c, cmd.Process.Pid
}

// rawAPI sends JSON as it is written. It speaks the oldest version of the API that the tests' engines all have.
type rawAPI struct {
	*client.Client
	// ids has the IDs of the objects that were created, by name. $NAME in a request stands for one.
	ids map[string]string
}

func (a rawAPI) call(t *testing.T, method, path, body string) (code int, answer map[string]any) {
	t.Helper()
	body = os.Expand(body, func(name string) string { return a.ids[name] })
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+client.DummyHost+"/v1.41"+path,
		strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := a.HTTPClient().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	if len(text) > 0 {
		if err := json.Unmarshal(text, &answer); err != nil {
			t.Fatalf("%s %s: %v: %s", method, path, err, text)
		}
	}
	return resp.StatusCode, answer
}

// exchange sends a spec, and returns what comes back, as values by path.
func (a rawAPI) exchange(t *testing.T, kind, name, parts string) map[string]string {
	body := strings.TrimSuffix(`{"Name":"`+name+`",`+parts, ",") + "}"
	path, id := "/"+kind+"/create", name
	if kind == "nodes" {
		nodes, err := a.NodeList(t.Context(), swarm.NodeListOptions{})
		if err != nil {
			t.Fatal(err)
		}
		n := nodes[slices.IndexFunc(nodes, func(n swarm.Node) bool { return n.ManagerStatus != nil })]
		path, id, body = fmt.Sprintf("/nodes/%s/update?version=%d", n.ID, n.Version.Index), n.ID, "{"+parts+"}"
	}
	code, answer := a.call(t, http.MethodPost, path, body)
	out := map[string]string{"status": fmt.Sprint(code)}
	if code >= http.StatusBadRequest {
		t.Logf("%s: %s: %v", a.DaemonHost(), name, answer["message"])
		return out
	}
	for _, key := range []string{"ID", "Id"} {
		if made, ok := answer[key].(string); ok {
			a.ids[name] = made
		}
	}
	lab.Eventually(t, time.Minute, "the allocation of "+name, func() error {
		_, answer = a.call(t, http.MethodGet, "/"+kind+"/"+id, "")
		if ipam, _ := answer["IPAM"].(map[string]any); kind == "networks" {
			if subnets, _ := ipam["Config"].([]any); !strings.Contains(fmt.Sprint(subnets), "Gateway:1") {
				return fmt.Errorf("no gateway: %v", answer)
			}
		}
		return nil
	})
	if kind == "networks" {
		delete(answer, "Created")
		a.flatten(out, "", answer)
		return out
	}
	a.flatten(out, "", answer["Spec"])
	if kind == "services" {
		_, answer = a.call(t, http.MethodGet, "/services/"+id+"?insertDefaults=true", "")
		filled := map[string]string{}
		a.flatten(filled, "", answer["Spec"])
		for path, value := range filled {
			if out[path] != value {
				out["defaults"+path] = value
			}
		}
	}
	return out
}

// flatten adds each value of a tree to out. An object is a value, too: tools tell an empty one from none.
func (a rawAPI) flatten(out map[string]string, path string, v any) {
	switch v := v.(type) {
	case nil:
	case map[string]any:
		out[path] = "{}"
		for key, part := range v {
			a.flatten(out, path+"."+key, part)
		}
	case []any:
		for i, part := range v {
			a.flatten(out, fmt.Sprint(path, ".", i), part)
		}
	default:
		out[path] = fmt.Sprint(v)
		for name, id := range a.ids {
			if v == id {
				out[path] = "$" + name
			}
		}
	}
}

// Tools such as Terraform compare what they have sent with what they read, and were written for Docker's answers.
func TestSpecsComeBackAsFromDocker(t *testing.T) {
	skiptest.NotInCI(t)
	engine, pid := dockerSwarm(t)
	theirs := rawAPI{engine, map[string]string{}}
	l := lab.New(t, 1, 1)
	ours := rawAPI{lab.Connect(t, l.Socket(1)), map[string]string{}}
	lab.ExpectProblem(t, health.CodeTasksMissing) // only the specs matter
	t.Run("an image with its ID", func(t *testing.T) { checkPinnedImage(t, ours.Client) })
	for _, s := range sentSpecs {
		want, got := theirs.exchange(t, s.kind, s.name, s.parts), ours.exchange(t, s.kind, s.name, s.parts)
		both := maps.Clone(want)
		maps.Copy(both, got)
		if want["status"] != got["status"] {
			both = map[string]string{"status": ""}
		}
		for _, path := range slices.Sorted(maps.Keys(both)) {
			if want[path] != got[path] && !knownDifference(s.name, path, want[path]) {
				t.Errorf("%s: %s is %q, and %q with Docker", s.name, path, got[path], want[path])
			}
		}
	}
	// It is last, because it ends Docker's swarm.
	t.Run("moving in", func(t *testing.T) { checkMoving(t, l, engine.DaemonHost(), pid) })
}

// checkPinnedImage follows the advice of docs/reference/tools.md for an image that no registry knows.
func checkPinnedImage(t *testing.T, c *client.Client) {
	found, err := c.ImageInspect(t.Context(), images.Probe)
	if err != nil {
		t.Fatal(err)
	}
	sent, none := images.Probe+"@"+found.ID, uint64(0)
	made, err := c.ServiceCreate(t.Context(), swarm.ServiceSpec{
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: sent}},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &none}},
	}, swarm.ServiceCreateOptions{QueryRegistry: true})
	if err != nil {
		t.Fatal(err)
	}
	s, _, err := c.ServiceInspectWithRaw(t.Context(), made.ID, swarm.ServiceInspectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Spec.TaskTemplate.ContainerSpec.Image; got != sent {
		t.Errorf("sent %s, got %s", sent, got)
	}
}
