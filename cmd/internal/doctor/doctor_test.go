package doctor

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
)

// A manager without a leader answers late. The doctor's check of the mesh does not wait for it.
func TestDoctorWithoutLeader(t *testing.T) {
	askedPeers := make(chan struct{})
	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.51") })
	mux.HandleFunc("/v1.51/info", func(w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte(`{"Swarm":{"NodeID":"n1","NodeAddr":"192.0.2.1","LocalNodeState":"active",` +
			`"ControlAvailable":true,"Managers":2,"Nodes":2}}`))
	})
	mux.HandleFunc("/v1.51/nodes", func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-askedPeers:
		case <-r.Context().Done():
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		w.Write([]byte(`{"message":"no leader"}`))
	})
	mux.HandleFunc("/meshswarm/peers", func(w http.ResponseWriter, _ *http.Request) {
		close(askedPeers)
		w.Write([]byte(`[]`))
	})
	node := httptest.NewServer(mux)
	defer node.Close()
	d := doctor{p: &command.Program{Host: "tcp://" + node.Listener.Addr().String()}}
	want := []finding{
		{Check: "node", State: stateOK, Found: "manager n1 at 192.0.2.1, 2 nodes in the swarm"},
		{Check: "managers", State: stateBroken, Found: "Error response from daemon: no leader",
			Fix: "start the other managers; if they are lost for good, run here: meshswarm swarm init " +
				"--force-new-cluster"},
		{Check: "mesh", State: stateOK, Found: "no other nodes"},
	}
	if diff := cmp.Diff(want, d.checkNode(t.Context())); diff != "" {
		t.Error(diff)
	}
}

// A manager that came back alone is not reported as a worker, and a worker without a connection to a leader is not
// "ok".
func TestDoctorNodeAlone(t *testing.T) {
	for name, c := range map[string]struct {
		role  string
		alone bool
		want  finding
	}{
		"manager": {"active/manager", true, finding{
			Check: "node", State: stateBroken, Fix: command.LostMajority,
			Found: "manager n1 at 192.0.2.1, without a majority of the managers: nothing can be changed",
		}},
		"worker": {"active/worker", true, finding{
			Check: "node", State: stateLimited, Fix: "start the managers, and let TCP through to them",
			Found: "worker n1 at 192.0.2.1, without a connection to a leader: none of its tasks is changed or " +
				"replaced, and `meshswarm status` lists those that do not run",
		}},
		"worker that is heard": {"active/worker", false,
			finding{Check: "node", State: stateOK, Found: "worker n1 at 192.0.2.1"}},
	} {
		mux := http.NewServeMux()
		mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Api-Version", "1.51")
			w.Header().Set("Swarm", c.role)
		})
		mux.HandleFunc("/v1.51/info", func(w http.ResponseWriter, _ *http.Request) {
			w.Write([]byte(`{"Swarm":{"NodeID":"n1","NodeAddr":"192.0.2.1","LocalNodeState":"active"}}`))
		})
		mux.HandleFunc("/meshswarm/peers", func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte(`[]`)) })
		node := httptest.NewServer(mux)
		p := &command.Program{Host: "tcp://" + node.Listener.Addr().String()}
		d := doctor{p: p, node: api.Machine{NoLeader: c.alone}}
		if diff := cmp.Diff(c.want, d.checkNode(t.Context())[0]); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
		node.Close()
	}
}

// If services publish ports that this node cannot open, the finding is not "all".
func TestDoctorPublishedPorts(t *testing.T) {
	d := doctor{node: api.Machine{PortErrors: map[string]string{
		"8080/tcp": "port 8080: address already in use by nginx (pid 7)", "53/udp": "port 53: permission denied",
	}}}
	found := d.checkPorts(t.Context())
	if len(found) != 2 || found[0].State != stateLimited || found[0].Found != "53/udp of a service is not served "+
		"here: permission denied" ||
		found[1].Found != "8080/tcp of a service is not served here: address already in use by nginx (pid 7)" {
		t.Errorf("%+v", found)
	}
}

// Nobody can start the built-in engine by itself, so only the node's check has advice.
func TestDoctorWithStoppedBuiltinEngine(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "node.json"), []byte(`{"LastEngine": "builtin"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	d := doctor{p: &command.Program{Host: "unix://" + dir + "/none"}, dataDir: dir}
	for _, f := range d.checkEngine(t.Context()) {
		if strings.Contains(f.Found, "none answers") {
			t.Errorf("%+v", f)
		}
	}
}

// A machine's feature that is present but does not work is not "ok".
func TestDoctorEngine(t *testing.T) {
	for name, c := range map[string]struct {
		engine agent.Engine
		hybrid bool
		want   string
	}{
		"fine": {agent.Engine{Driver: "overlay2", DefaultRuntime: "runc"}, true,
			""},
		"Podman on one version": {agent.Engine{Podman: true, DefaultRuntime: "crun"}, false, ""},
		"Podman on both": {agent.Engine{Podman: true, DefaultRuntime: "crun"}, true,
			"install runc"},
		"images without sharing": {agent.Engine{Driver: "vfs"}, false, "--storage-driver"},
	} {
		fix := ""
		for _, f := range engineLimits(c.engine, c.hybrid) {
			fix += f.Fix
		}
		if !strings.Contains(fix, c.want) || (fix == "") != (c.want == "") {
			t.Errorf("%s: %q", name, fix)
		}
	}
	if got := describeEngine("A", agent.Engine{CgroupDriver: "none",
		Driver: "vfs"}); got != "Docker  at A, as root, no CPU or memory limits, images on vfs" {
		t.Error(got)
	}
}

func TestFindCgroups(t *testing.T) {
	const all = "cpuset cpu io memory pids"
	for _, c := range []struct {
		kernel, delegated string
		lingers           bool
		want              string
	}{
		{all, "cpu memory pids", true, "delegated to this account"},
		{all, "cpu memory pids", false, "does not linger"},
		{all, "cpuset memory pids", true, "may not limit cpu"},
		{"cpuset cpu io pids", "cpu pids", true, "the kernel offers no controller for memory"},
	} {
		groups := fstest.MapFS{
			"init.scope":         {},
			"cgroup.controllers": {Data: []byte(c.kernel)},
			"user.slice/user-7.slice/user@7.service/cgroup.controllers": {Data: []byte(c.delegated)},
		}
		found, fix, lacks := findCgroups(groups, 7, c.lingers)
		if !strings.HasSuffix(found, c.want) || lacks != (fix != "") {
			t.Errorf("%+v: got %q, the fix %q, and lacks is %t", c, found, fix, lacks)
		}
	}
}

// Without control groups a limit is never ignored: the built-in engine enforces it, or the task waits.
func TestDoctorCgroups(t *testing.T) {
	for builtin, want := range map[bool]string{true: "enforces --limit-memory and --limit-pids", false: "waits for"} {
		f := cgroupFinding("not mounted", "", true, builtin)[0]
		if f.State != stateLimited || !strings.Contains(f.Found, want) {
			t.Errorf("built in %t: %+v", builtin, f)
		}
	}
}

func TestDoctorRootless(t *testing.T) {
	path := filepath.Join(t.TempDir(), "subuid")
	if err := os.WriteFile(path, []byte("alice:100000:65536\n1007:165536:65536\n\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"alice": true, "bob": true, "carol": false} {
		has, free := subIDs(path, &user.User{Username: name, Uid: map[string]string{"bob": "1007"}[name]})
		if has != want || free != 231072 {
			t.Errorf("%s: %v, %d", name, has, free)
		}
	}
	if f := rootlessFinding("carol", nil, false, 231072)[0]; f.State != stateLimited ||
		f.Fix != "sudo usermod --add-subuids 231072-296607 --add-subgids 231072-296607 carol" {
		t.Errorf("%+v", f)
	}
	if f := rootlessFinding("alice", []string{"newuidmap"}, true, 0)[0]; f.State != stateLimited ||
		!strings.Contains(f.Found, "newuidmap") || !strings.Contains(f.Fix, " uidmap ") {
		t.Errorf("%+v", f)
	}
	if f := rootlessFinding("alice", nil, true, 0)[0]; f.State != stateOK || !strings.Contains(f.Fix, rootlessScript) {
		t.Errorf("%+v", f)
	}
}

// The doctor names the packages of the machine's own distribution.
func TestDoctorPodmanPackages(t *testing.T) {
	for release, want := range map[string]string{
		"NAME=\"Debian GNU/Linux\"\nID=debian\n":    "",
		"ID=ubuntu\nID_LIKE=debian\n":               "sudo apt install podman uidmap",
		"ID=linuxmint\nID_LIKE=\"ubuntu debian\"\n": "sudo apt install podman uidmap",
		"ID=fedora\n": "sudo dnf install podman",
		"ID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"\n": "sudo dnf install podman",
	} {
		if got := installPodman(release); got != want {
			t.Errorf("%q: %q", release, got)
		}
	}
}

// A port that another program uses is reported before `up` fails because of it.
func TestDoctorPorts(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	found := checkPortsFree(strconv.Itoa(port), 0, local.Neighbours{})
	if len(found) != 1 || !strings.Contains(found[0].Fix, "--listen-addr") {
		t.Errorf("%+v", found)
	}
}

// Docker's swarm is named as the owner of its port, and neither it nor Compose counts as a problem.
func TestDoctorNeighbours(t *testing.T) {
	mux := http.NewServeMux()
	engine := httptest.NewServer(mux)
	defer engine.Close()
	addr := engine.Listener.Addr().String() // it stands for the swarm's control port, too
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.51") })
	mux.HandleFunc("/v1.51/info", func(w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte(`{"Swarm":{"LocalNodeState":"active","NodeID":"a","RemoteManagers":[{"NodeID":"a","Addr":"` +
			addr + `"}]}}`))
	})
	mux.HandleFunc("/v1.51/containers/json", func(w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte(`[{"Labels":{"com.docker.compose.project":"crm","com.docker.compose.container-number":"1"}}]`))
	})
	d := doctor{p: &command.Program{Host: "unix://" + t.TempDir() + "/s"}, engine: "tcp://" + addr}
	found := d.checkNeighbours(t.Context())
	if len(found) != 2 || found[0].State != stateOK || found[1].State != stateOK ||
		!strings.Contains(found[0].Found, "docker swarm leave") || !strings.Contains(found[1].Found, "crm") {
		t.Errorf("%+v", found)
	}
	_, port, _ := net.SplitHostPort(addr)
	found = checkPortsFree(port, 0, d.findNeighbours(t.Context()))
	if len(found) != 1 || !strings.HasPrefix(found[0].Found, "Docker's swarm has TCP") ||
		found[0].Fix != local.SideBySide {
		t.Errorf("%+v", found)
	}
}
