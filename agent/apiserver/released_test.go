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
)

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
	releasedtest.Check(t, "audit-actions", today, nil)
}
