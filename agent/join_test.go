package agent

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

func TestMemberWaitsForItsClock(t *testing.T) {
	cfg := config.Config{DataDir: t.TempDir(), Socket: "/s", ListenAddr: "127.0.0.1:1"}
	id := secretstest.IdentityAt(t, secretstest.Authority(t), "n1", secrets.RoleWorker, time.Now().Add(48*time.Hour),
		time.Hour)
	if err := id.Save(filepath.Join(cfg.DataDir, datadir.Certs)); err != nil {
		t.Fatal(err)
	}
	_, err := becomeMember(t.Context(), &order{cfg: cfg})
	if wait, ok := errors.AsType[*notYet](err); !ok || wait.what != "clock" {
		t.Errorf("it does not wait: %v", err)
	}
}

// No manager answers here, so only the CAs and the known addresses decide.
func TestTokenOfMember(t *testing.T) {
	own := secretstest.Authority(t)
	id := secretstest.Identity(t, own, "n1", secrets.RoleWorker)
	token := func(a *secrets.Authority) string {
		digest, err := secrets.RootDigest(a.CertPEM())
		text, terr := secrets.NewToken(digest)
		if err := errors.Join(err, terr); err != nil {
			t.Fatal(err)
		}
		return text
	}
	const known, unknown = "127.0.0.1:1", "127.0.0.1:2"
	for name, tc := range map[string]struct {
		join, token string
		refused     bool
	}{
		"its own swarm":          {unknown, token(own), false},
		"no token":               {unknown, "any", false},
		"before a change of CAs": {known, token(secretstest.Authority(t)), false},
		"another swarm":          {unknown, token(secretstest.Authority(t)), true},
	} {
		s := config.Settings{Join: tc.join, Token: tc.token}
		err := checkToken(t.Context(), s, config.Stored{Managers: []string{known}}, id)
		if tc.refused != (err != nil) || (err != nil && !strings.Contains(err.Error(), "meshswarm leave --force")) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestPortsTaken: a new swarm whose ports are taken is not begun, and every port in the way is named.
func TestPortsTaken(t *testing.T) {
	control, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer control.Close()
	mesh, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mesh.Close()
	port := netip.MustParseAddrPort(mesh.LocalAddr().String()).Port()
	for name, c := range map[string]struct {
		cfg     config.Config
		control bool // the control port is named, too
	}{
		"create":                  {cfg: config.Config{}, control: true},
		"join with a chosen port": {cfg: config.Config{Join: "127.0.0.1:1", Token: "SWMTKN-1-a-b"}},
	} {
		cfg := c.cfg
		cfg.Socket = filepath.Join(t.TempDir(), "s")
		cfg.DataDir, cfg.ListenAddr, cfg.DataPathPort, cfg.Logger = t.TempDir(), control.Addr().String(), port,
			slog.New(slog.DiscardHandler)
		_, err := becomeMember(t.Context(), &order{cfg: cfg})
		if err == nil || !strings.Contains(err.Error(), "--data-path-port") ||
			strings.Contains(err.Error(), "--listen-addr") != c.control {
			t.Errorf("%s: %v", name, err)
		}
		if left, err := os.ReadDir(cfg.DataDir); err != nil || len(left) > 0 {
			t.Errorf("%s: left in the data directory: %v, %v", name, left, err)
		}
	}
}

// TestMemberWaitsForItsNetwork: after a machine's start its addresses may come later than the node. Only a member waits
// for them: at a first start a user reads what is wrong.
func TestMemberWaitsForItsNetwork(t *testing.T) {
	for _, listen := range []string{"192.0.2.77:2377", "nosuch0:2377"} {
		for _, member := range []bool{true, false} {
			cfg := config.Config{DataDir: t.TempDir(), Socket: "/s", Logger: slog.New(slog.DiscardHandler),
				ListenAddr: listen}
			if member {
				if err := secretstest.Identity(t, secretstest.Authority(t), "n1", secrets.RoleWorker).
					Save(filepath.Join(cfg.DataDir, datadir.Certs)); err != nil {
					t.Fatal(err)
				}
			}
			_, err := becomeMember(t.Context(), &order{cfg: cfg})
			var waits *notYet
			if err == nil || errors.As(err, &waits) != member {
				t.Errorf("listen at %s, member %t: %v", listen, member, err)
			}
		}
	}
}
