package provider

import (
	"net/http"
	"path/filepath"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/agent/provider/providertest"
)

// A program for version 0.1 can still ask a secret driver.
func TestOldNames(t *testing.T) {
	dir := t.TempDir()
	providertest.Serve(t, filepath.Join(dir, "v.sock"), "secretprovider", func(r Request) (int, any) {
		return http.StatusOK, map[string][]byte{"Value": []byte("of " + r.SecretName)}
	})
	sockets, specs := Usual(dir, "/run/user/7")
	if !slices.Equal(sockets, []string{dir, "/run/user/7/docker/plugins", "/run/docker/plugins"}) || specs[0] != dir {
		t.Fatalf("the directories are %q and %q", sockets, specs)
	}
	f := &Finder{Sockets: sockets[:1]}
	value, err := f.Secret(t.Context(), "v", Request{SecretName: "db"})
	if err != nil || string(value) != "of db" {
		t.Errorf("%q, %v", value, err)
	}
	for name, valid := range map[string]bool{"vault": true, "org/vault:1.0": true, "../vault": false, "": false} {
		if err := CheckName(name); (err == nil) != valid {
			t.Errorf("%q: %v", name, err)
		}
	}
}
