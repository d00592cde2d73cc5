package lab

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/meshswarm/meshswarm/agent/site/acmetest"
)

// UseCA starts an ACME server that validates challenges at HTTPPort and HTTPSPort. It configures the swarm to use that
// server and those ports.
func (l *Lab) UseCA(t testing.TB, o acmetest.Options) *acmetest.CA {
	t.Helper()
	o.HTTPPort, _ = strconv.Atoi(HTTPPort)
	o.TLSPort, _ = strconv.Atoi(HTTPSPort)
	ca, file := acmetest.New(t, o), filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, ca.ServerPEM, 0o600); err != nil {
		t.Fatal(err)
	}
	l.UseWebPorts(t, "--acme-directory", ca.Directory, "--acme-ca", file, "--acme-email", "ops@example.org")
	return ca
}
