package access

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// Files and audit logs outlive the version that wrote them, and command lines of other versions call the routes.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "context", goldentest.JSON[Context]())
	goldentest.Check(t, "request", goldentest.JSON[Request]())
	goldentest.Check(t, "grant", goldentest.JSON[Grant]())
	goldentest.Check(t, "list", goldentest.JSON[List]())
	goldentest.Check(t, "audit-entry", goldentest.JSON[Entry]())
	goldentest.CheckWords(t, map[string]any{
		"admin": Admin, "viewer": Viewer, "audit.log": api.AuditFile, "meta.json": metaName, "tls/docker/": tlsDir,
	})
}
