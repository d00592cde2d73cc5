package api

import (
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestRouteFor(t *testing.T) {
	for _, c := range []struct {
		got  Request
		want Request
	}{
		{RouteStats.Request(), Request{"GET", "/meshswarm/stats"}},
		{RoutePeers.Request("node", "", "measure", "1"), Request{"GET", "/meshswarm/peers?measure=1"}},
		{RouteRemoveUser.For("a/b?c"), Request{"DELETE", "/meshswarm/access/a%2Fb%3Fc"}},
		{RouteRun.For("{name}", "a", "b&c"), Request{"POST", "/meshswarm/services/%7Bname%7D/run?a=b%26c"}},
	} {
		if c.got != c.want {
			t.Errorf("got %v, want %v", c.got, c.want)
		}
	}
}

func TestRoutesAreConsistent(t *testing.T) {
	for _, r := range Routes() {
		namesNode := r.ServedBy == ByNamedNode || r.ServedBy == ByMeshPort
		isOpenToViewers := r.Viewer != nil && !r.Viewer.InTask
		namesStack := strings.HasPrefix(r.Path, "/meshswarm/stacks/{name}/")
		hasRule := r.Viewer != nil || r.Deployer.Gets != Nothing
		isHeld := r.Body == JSONBody || r.Body == ContentBody

		for mistake, isMade := range map[string]bool{
			"is not below /meshswarm/":                  !strings.HasPrefix(r.Path, "/meshswarm/"),
			"has a path that does not fit its ServedBy": namesNode != (r.MeshPath() != r.Path),
			"needs IfDown only with ByNamedNode":        (r.IfDown != "") != (r.ServedBy == ByNamedNode),
			"has CatchesUp without ByManager":           r.CatchesUp && r.ServedBy != ByManager,
			"has Needs, which the mesh port ignores":    r.Needs != nil && r.ServedBy == ByMeshPort,
			"has fields that need ByLeader":             (r.Publishes || r.RecordsUser) && r.ServedBy != ByLeader,
			"has MaxBody for a body that is not read":   r.MaxBody != 0 && !isHeld,
			"lets viewers do more than read":            isOpenToViewers && r.Method != http.MethodGet,
			"gives deployers a stack, but names none":   r.Deployer.Gets == OwnStack && !namesStack,
			"has AsViewer, but no rule for viewers":     r.Deployer.Gets == AsViewer && !isOpenToViewers,
			"has SocketOnly, and a rule for users":      r.SocketOnly && hasRule,
			"has Audit.Verb, but no object":             r.Audit.Verb != "" && !strings.Contains(r.Path, "{"),
		} {
			if isMade {
				t.Errorf("%s %s", r, mistake)
			}
		}
	}
}

// documentedRole returns what the reference has to say about who may call a route.
func documentedRole(r *Route) string {
	role := "admin"
	switch {
	case r.SocketOnly:
		role = "admin, but not with an access file"
	case r.Viewer == nil:
	case r.Viewer.InTask:
		role = "viewer for some paths"
	case r.Viewer.NeedsLogs:
		role = "viewer with `--logs`"
	default:
		role = "viewer"
	}

	if r.Deployer.Gets != Nothing {
		return strings.TrimPrefix(role+", deployer", "admin, ")
	}
	return role
}

// TestRoutesAreDocumented: the reference lists the socket's routes and no others, under who serves them, and with who
// may call them.
func TestRoutesAreDocumented(t *testing.T) {
	text, err := os.ReadFile("../../docs/reference/api.md")
	if err != nil {
		t.Fatal(err)
	}

	type entry struct{ section, role string }
	documented := map[string]entry{}
	row := regexp.MustCompile("(?m)^\\| (.+?) \\| `(/.+?)` \\| (.+?) \\|")
	for section := range strings.SplitSeq(string(text), "\n## ") {
		heading, _, _ := strings.Cut(section, "\n")
		for _, cells := range row.FindAllStringSubmatch(section, -1) {
			for method := range strings.SplitSeq(cells[1], ", ") {
				documented[method+" "+cells[2]] = entry{heading, cells[3]}
			}
		}
	}

	sections := map[Server]string{
		ByNode: "Routes on any node", ByNamedNode: "Routes on any node",
		ByManager: "Routes on any manager", ByLeader: "Routes on the leader",
	}
	for _, r := range Routes() {
		if r.ServedBy == ByMeshPort {
			continue
		}

		got, want := documented[r.String()], entry{sections[r.ServedBy], documentedRole(r)}
		if r.ServedBy == ByEither { // the handler decides
			want.section = got.section
		}
		if got != want {
			t.Errorf("docs/reference/api.md has %s as %q, want %q", r, got, want)
		}
		delete(documented, r.String())
	}
	for route := range documented {
		t.Errorf("docs/reference/api.md has %s, which is no route of the socket", route)
	}
}
