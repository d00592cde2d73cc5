package constraint

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestConstraints(t *testing.T) {
	n := &state.Node{ID: "abc", Role: swarm.NodeRoleManager}
	n.Spec.Labels = map[string]string{"disk": "SSD", "Case": "x"}
	n.Description.Hostname = "host1"
	n.Description.Platform = swarm.Platform{OS: "linux", Architecture: "x86_64"}
	n.Description.Engine.Labels = map[string]string{"os": "debian"}
	n.Status.Addr = "192.0.2.7"
	for expr, want := range map[string]bool{
		"node.id==abc": true, "node.id == ABC": true, "node.id!=abc": false, "NODE.HOSTNAME==host1": true,
		"node.hostname!=other": true,
		"node.role==manager":   true, "node.role==worker": false, "node.platform.os==linux": true,
		"node.platform.arch!=arm":   true,
		"node.platform.arch==amd64": true, "node.platform.arch!=amd64": false,
		"node.labels.disk==ssd": true, "node.labels.disk!=ssd": false, "node.labels.none==x": false,
		"node.labels.none!=x": true,
		"node.labels.Case==x": true, "node.labels.case==x": false, "engine.labels.os==debian": true,
		"node.ip==192.0.2.7": true, "node.ip!=192.0.2.7": false, "node.ip==192.0.2.0/24": true,
		"node.ip!=192.0.2.0/24": false,
		"node.ip==nonsense":     false, "node.ip!=nonsense": false, "unknown==x": false, "unknown!=x": false,
		"node.labels.==x": false,
	} {
		if _, err := parseConstraint(expr); err != nil {
			t.Errorf("%s: %v", expr, err)
		}
		if got := Parse([]string{expr}).Match(n); got != want {
			t.Errorf("%s: %v", expr, got)
		}
	}
	for _, expr := range []string{"", "node.id", "node.id=abc", "==x", "node.id==", "node id==x", "node.id==a,b",
		"-x==y"} {
		if Check([]string{expr}) == nil || Parse([]string{expr}).Match(n) {
			t.Errorf("%q is taken", expr)
		}
	}
}

func FuzzConstraint(f *testing.F) {
	for _, s := range []string{"node.id==x", "node.labels.a!=b", "node.ip==10.0.0.0/8", "engine.labels.==", "a==b!=c"} {
		f.Add(s)
	}
	n := &state.Node{ID: "x"}
	f.Fuzz(func(t *testing.T, s string) {
		c, err := parseConstraint(s)
		if err != nil {
			if Parse([]string{s}).Match(n) {
				t.Errorf("%q is not understood, and matches", s)
			}
			return
		}
		known := strings.HasPrefix(strings.ToLower(c.key), "node.") ||
			strings.HasPrefix(strings.ToLower(c.key), "engine.")
		if c.match(n) && !known {
			t.Errorf("unknown key in %q matches", s)
		}
	})
}
