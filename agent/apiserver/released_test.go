package apiserver

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
)

// removedRoutes are the released routes that are gone on purpose. Only commands before 0.6 called them.
var removedRoutes = map[string]struct{ replacement, auditAction string }{
	"POST /meshswarm/stacks/{name}/deploy":  {"POST /meshswarm/stacks/{name}/submit", "stack deploy"},
	"POST /meshswarm/stacks/{name}/outcome": {"GET /meshswarm/stacks/{name}/progress", ""},
	"POST /meshswarm/services/{id}/restore": {"POST /meshswarm/stacks/{name}/submit", "service restore"},
}

// isRecording reports whether the tests write the lists of a new release, which must not have removedRoutes.
func isRecording(t *testing.T) bool { return updatetest.Requested(t).Release != "" }

// TestReleasedRoutes: the socket has all routes of a released version, and supports its versions of Docker's API.
func TestReleasedRoutes(t *testing.T) {
	s, err := New(Config{Socket: "none", Node: &fakeNode{}, Engine: deadEngine(t)})
	if err != nil {
		t.Fatal(err)
	}
	routes := map[string]string{}
	for _, r := range s.routes {
		routes[r.Method+" "+r.Path] = ""
	}
	if s.fallback("GET", "/images/json").Path == "engine" {
		routes["any other path"] = "the engine answers"
	}
	for removed, r := range removedRoutes {
		if _, exists := routes[removed]; exists {
			t.Errorf("%s is listed as removed, but exists", removed)
		}
		if _, exists := routes[r.replacement]; !exists {
			t.Errorf("%s replaces %s, but does not exist", r.replacement, removed)
		}
		if !isRecording(t) {
			routes[removed] = ""
		}
	}
	releasedtest.Check(t, "routes", routes, nil)

	var first, last int
	if _, err := fmt.Sscanf(MinVersion+" "+MaxVersion, "1.%d 1.%d", &first, &last); err != nil {
		t.Fatal(err)
	}
	versions := map[string]string{}
	for v := first; v <= last; v++ {
		versions[fmt.Sprintf("Docker API v1.%d", v)] = ""
	}
	releasedtest.Check(t, "versions", versions, nil)
}

// TestReleasedAuditActions: the audit log names each change as a released version did, because programs search it.
func TestReleasedAuditActions(t *testing.T) {
	s, err := New(Config{Socket: "none", Node: &fakeNode{}, Engine: deadEngine(t)})
	if err != nil {
		t.Fatal(err)
	}
	today := map[string]string{}
	for _, r := range s.routes {
		if r.Method == http.MethodGet || r.Method == http.MethodHead || strings.Contains(r.Path, "...") ||
			!strings.HasPrefix(r.Path, "/") {
			continue
		}
		path := regexp.MustCompile(`\{.*?\}`).ReplaceAllString(r.Path, "NAME")
		kind, verb, _ := describeChange(httptest.NewRequest(r.Method, path, nil), path, r.Audit)
		if action := strings.TrimSpace(kind + " " + verb); !r.Audit.Omit && !slices.Contains(changesNothing, action) {
			today[r.Method+" "+r.Path] = action
		}
	}
	for removed, r := range removedRoutes {
		if !isRecording(t) {
			today[removed] = r.auditAction
		}
	}
	// These names were those of other actions. The upgrade guide lists them.
	corrected := map[string][]string{
		"volume snapshot":  {"volume snapshot read"},
		"volume snapshots": {"volume snapshot"},
		"volume remove":    {"volume snapshot remove", "volume move cancel"},
	}
	releasedtest.Check(t, "audit-actions", today,
		func(was, now string) bool { return slices.Contains(corrected[was], now) })
}
