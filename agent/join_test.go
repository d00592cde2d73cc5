package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

func TestMemberWaitsForItsClock(t *testing.T) {
	cfg := Config{DataDir: t.TempDir(), Socket: "/s", Flags: Flags{ListenAddr: "127.0.0.1:1"}}
	id := secretstest.IdentityAt(t, secretstest.Authority(t), "n1", secrets.RoleWorker, time.Now().Add(48*time.Hour),
		time.Hour)
	if err := id.Save(filepath.Join(cfg.DataDir, certDir)); err != nil {
		t.Fatal(err)
	}
	_, _, err := becomeMember(t.Context(), &order{cfg: cfg})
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
		s := settings{Config: Config{Join: tc.join, Token: tc.token}}
		err := checkToken(t.Context(), s, persistentState{Managers: []string{known}}, id)
		if tc.refused != (err != nil) || err != nil && !strings.Contains(err.Error(), "meshswarm leave --force") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A restored folder chooses its engine like a new one.
func TestRestoredFolderHasNotRun(t *testing.T) {
	dir := t.TempDir()
	id := secretstest.Identity(t, secretstest.Authority(t), "n1", secrets.RoleManager)
	restored := persistentState{RaftMember: true}
	if err := errors.Join(restored.save(dir), id.Save(filepath.Join(dir, certDir))); err != nil {
		t.Fatal(err)
	}
	if hasRun(dir) {
		t.Error("it counts as one with containers")
	}
	if err := os.WriteFile(filepath.Join(dir, assignmentsFile), nil, 0o600); err != nil || !hasRun(dir) {
		t.Errorf("with assignments it counts as new: %v", err)
	}
}
