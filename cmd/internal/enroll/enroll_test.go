package enroll

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/upgrade"
	"github.com/meshswarm/meshswarm/state"
)

func TestParse(t *testing.T) {
	for _, c := range []struct{ args, advertise, role, wantUp, wantErr string }{
		{args: "ssh://a@one ssh://two:22/ --label a=b", advertise: "eth1", wantUp: "--advertise-addr=eth1 --label a=b"},
		{args: "--label a=b", wantErr: "at least 1 machine"},
		{args: "ada@one two:22"},
		{args: "tcp://one", wantErr: "is not a machine"},
		{args: "ssh://one/run/socket", wantErr: "is not a machine"},
		{args: "ssh://-oProxyCommand=x", wantErr: "is not a machine"},
		{args: "ssh://one", role: "leader", wantErr: "unknown role"},
		{args: "ssh://one ssh://two", advertise: "192.0.2.1", wantErr: "only one machine"},
		{args: "ssh://one ssh://two", advertise: "[2001:db8::1]:2377", wantErr: "only one machine"},
	} {
		a := adding{role: "worker"}
		if c.role != "" {
			a.role = c.role
		}
		_, err := a.parse(strings.Fields(c.args), c.advertise)
		if (err == nil) != (c.wantErr == "") || (err != nil && !strings.Contains(err.Error(), c.wantErr)) {
			t.Errorf("%s: %v, want %q", c.args, err, c.wantErr)
		}
		if got := strings.Join(a.up, " "); err == nil && got != c.wantUp {
			t.Errorf("%s: the flags of up are %q", c.args, got)
		}
	}
}

// node returns a node whose ID and name are its architecture. Without a status it is a worker.
func node(arch, version string, level int, status *swarm.ManagerStatus) swarm.Node {
	n := swarm.Node{ID: arch, Description: swarm.NodeDescription{Hostname: arch}, ManagerStatus: status}
	state.SetProgram(&n.Description, state.Program{Version: version, Level: level})
	return n
}

func manager(addr string, leads bool) *swarm.ManagerStatus {
	return &swarm.ManagerStatus{Addr: addr, Leader: leads, Reachability: swarm.ReachabilityReachable}
}

// addingTo returns the command for a swarm of some nodes.
func addingTo(t *testing.T, token string, nodes ...swarm.Node) *adding {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = nodes
		switch path := strings.Split(r.URL.Path, "/"); path[len(path)-1] {
		case "swarm":
			answer = swarm.Swarm{JoinTokens: swarm.JoinTokens{Worker: token}}
		case "program":
			answer = api.Program{Arch: path[len(path)-2], SHA256: "of " + path[len(path)-2]}
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	t.Cleanup(server.Close)
	own, err := command.DialHost("tcp://" + server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return &adding{Program: &command.Program{Err: io.Discard}, swarm: own}
}

func TestInvite(t *testing.T) {
	a := addingTo(t, "token", node("a", "0.8", 7, manager("10.0.0.1:2377", false)), node("b", "0.7", 7, nil),
		node("c", "0.7", 7, manager("10.0.0.3:2377", true)), node("d", "0.7", 7, &swarm.ManagerStatus{Addr: "down"}))
	// This ssh knows the host by another address.
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/ssh", []byte("#!/bin/sh\necho hostname 2001:db8::1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	a.Host = "ssh://ada@cloud"
	var got Request
	_, err := a.invite(t.Context(), &got)
	want := Request{
		Token: "token", Version: "0.7", Managers: []string{"10.0.0.1:2377", "10.0.0.3:2377", "[2001:db8::1]:2377"},
		Fallbacks: []string{"[2001:db8::1]:2377"},
	}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Error(err, diff)
	}
	for want, a := range map[string]*adding{
		"no longer supports": addingTo(t, "token", node("a", "0.6.0", 6, manager("", true))),
		"only an admin":      addingTo(t, "", node("a", "0.7", 7, manager("", true))),
		"no leader":          addingTo(t, "token", node("a", "0.7", 7, manager("", false))),
	} {
		if _, err := a.invite(t.Context(), &Request{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestChooseBinary(t *testing.T) {
	command.Version = "0.7"
	for _, c := range []struct {
		name, arch, installed string
		laptop                bool
		want                  string // the source; "?" if there is none
	}{
		{name: "the release comes first", arch: "both", want: "the release"},
		{name: "a manager", arch: "manager", installed: "sum", want: "manager"},
		{name: "never a worker", arch: "worker", want: "?"},
		{name: "no manager of another version", arch: "newer", want: "?"},
		{name: "this binary", arch: runtime.GOARCH, installed: "sum", want: "this machine"},
		{name: "never that of a laptop", arch: runtime.GOARCH, laptop: true, want: "?"},
		{name: "the machine's own", arch: "other", installed: "sum", want: ""},
	} {
		a := addingTo(t, "token", node("both", "0.7", 7, manager("", true)), node("worker", "0.7", 7, nil),
			node("manager", "0.7", 7, manager("", false)), node("newer", "0.8", 7, manager("", false)))
		a.Laptop, a.release = c.laptop, map[string]upgrade.Binary{"both": {}}
		var r Request
		in, err := a.invite(t.Context(), &r)
		if err != nil {
			t.Fatal(err)
		}
		b, err := a.chooseBinary(t.Context(), &login{arch: c.arch, installed: c.installed}, r.Version, in.managers)
		if err != nil {
			b.from = "?"
		}
		if b.from != c.want {
			t.Errorf("%s: from %q, want %q: %v", c.name, b.from, c.want, err)
		}
	}
}
