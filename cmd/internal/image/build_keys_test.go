package image

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile"
	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile/keyfiletest"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestContextLacksKeys(t *testing.T) {
	const builtin = true
	b := &compose.Build{
		Context: directory(t, "a=1", "conf/notes="+keyfiletest.Store, "ignored=T="+keyfiletest.JoinToken,
			".dockerignore=ignored\n.d*"),
		Contexts: map[string]string{"more": directory(t, "k="+keyfiletest.Passphrase)},
		Inline:   "FROM scratch",
	}
	c, err := newBuildContext(b, builtin)
	if err != nil {
		t.Fatal(err)
	}

	const want = "dockerfile Dockerfile=FROM scratch, a, conf/, context:more ./="
	if got := strings.Join(sent(t, c), ", "); got != want || len(c.keyNotes) != 2 {
		t.Errorf("sent %s with the notes %q, want %s with two notes", got, c.keyNotes, want)
	}

	b.Context = directory(t, ".env=A=1\nT="+keyfiletest.JoinToken)
	if _, err := newBuildContext(b, builtin); !errors.Is(err, keyfile.ErrRefused) {
		t.Errorf("with a token in .env: got %v, want a refusal", err)
	}
}

func TestKeysInGit(t *testing.T) {
	for name, c := range map[string]struct {
		repository, staged, ignored, want string
	}{
		"tracked":               {".", keyfiletest.Store, "", "add .git to .dockerignore, and change the store's"},
		"and ignored":           {".", keyfiletest.Store, "sub/k", "sub/k is the file of an off-site store, which git"},
		"in a repository below": {"sub", keyfiletest.Store, ".git", "add sub/.git to .dockerignore"},
		"after the remedy":      {".", keyfiletest.Store, ".git", ""},
		"only the commit's ID":  {".", keyfiletest.Store, ".git\n!.git/HEAD", ""},
		"git has a placeholder": {".", "key=", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := directory(t, "sub/k="+c.staged, ".dockerignore="+c.ignored)
			for _, args := range [][]string{{"init", "-q", "--template="}, {"add", "-f", "."}} {
				git := exec.Command(skiptest.Program(t, "git", "git"), args...)
				git.Dir = filepath.Join(dir, c.repository)
				if out, err := git.CombinedOutput(); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
			}
			if err := os.WriteFile(filepath.Join(dir, "sub/k"), []byte(keyfiletest.Store), 0o600); err != nil {
				t.Fatal(err)
			}

			_, err := newBuildContext(&compose.Build{Context: dir, Inline: "FROM scratch"}, true)
			if (err != nil) != (c.want != "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
