package image

import (
	"errors"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/keyfile"
	"github.com/meshswarm/meshswarm/agent/keyfile/keyfiletest"
	"github.com/meshswarm/meshswarm/cmd/compose"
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
