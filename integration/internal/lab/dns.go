package lab

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/agent/site/dnszone/zonetest"
)

// UseDNS makes a server the swarm's DNS provider, with the secret "dns".
func (l *Lab) UseDNS(t testing.TB, s *zonetest.Server) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "credential")
	if err := os.WriteFile(file, s.Secret, 0o600); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "secret", "create", "dns", file)
	l.On(t, 1, "swarm", "update", "--dns-provider", s.Setting("dns"))
}
