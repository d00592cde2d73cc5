package project

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile/keyfiletest"
)

const (
	// storeFile is the content of a store's file, in the form of writeCheckout. notYet has the same length.
	storeFile = "key=" + keyfiletest.Random + `\ndirectory=/mnt`
	notYet    = "KEY=" + keyfiletest.Random + `\ndirectory=/mnt`
)

func TestKeysAreNotSent(t *testing.T) {
	const (
		files = "p/a=1 p/notes=" + storeFile
		grant = "a: {image: i, volumes: ['./p:/p:ro'], secrets: [s]}\nsecrets: {s: {file: p/notes}}"
		other = "a: {image: i, volumes: ['./p:/p:ro']}\nsecrets: {s: {file: p/notes}}"
		isKey = "notes is the file of an off-site store, "
	)
	for name, c := range map[string]struct {
		deploy
		want   string
		isSent bool
	}{
		"read-only": {deploy{files: files, services: a("'./p:/p:ro'")}, isKey + "so it is not sent", false},
		"seed":      {deploy{files: files, services: a("'.:/app'")}, isKey + "so it is not sent", false},
		"itself":    {deploy{files: files, services: a("'./p/notes:/n:ro'")}, isKey + "and no task", false},
		"its seed":  {deploy{files: files, services: a("'./p/notes:/n'")}, isKey + "and no task", false},
		"embedded": {
			deploy{files: `.env=A=1\nT=` + keyfiletest.JoinToken, services: a("'.:/app'")},
			".env contains a join token, and no task", false,
		},
		"the service's secret": {deploy{files: files, services: grant}, "it is sent to the swarm", true},
		"another's secret":     {deploy{files: files, services: other}, isKey + "so it is not sent", false},
	} {
		t.Run(name, func(t *testing.T) {
			stack, got := c.run(t, nil)
			if !strings.Contains(got, c.want) {
				t.Errorf("got\n%s\nwant %q", got, c.want)
			}
			if stack == nil {
				return
			}

			isSent := false
			for _, s := range stack.Secrets {
				isSent = isSent || (s.Key != "s" && bytes.Contains(s.Spec.Data, []byte(keyfiletest.Random)))
			}
			if isSent != c.isSent {
				t.Errorf("the key is sent: %t, want %t", isSent, c.isSent)
			}
		})
	}
}

func TestKeysInBindMounts(t *testing.T) {
	const grant = "a: {image: i, volumes: ['.:/app'], secrets: [s]}\nsecrets: {s: {file: p/notes}}"
	for services, isRefused := range map[string]bool{
		a("'.:/app'"):           true,
		a("'./p/notes:/n:ro'"):  true,
		a("'./q:/q'"):           false,
		a("'.:/app', '/app/p'"): false,
		grant:                   false,
	} {
		_, got := deploy{files: "q/a=1 p/notes=" + storeFile, services: services, onNode: true}.run(t, nil)
		namesIt := strings.Contains(got, "p/notes is the file of an off-site store")
		if strings.Contains(got, "error: ") != isRefused || namesIt != isRefused {
			t.Errorf("%s: got\n%s\nwant a refusal: %t", services, got, isRefused)
		}
	}
}

func TestKeysInAPathThatANodeHas(t *testing.T) {
	_, got := deploy{files: "p/notes=" + storeFile, services: a("'./p:/p'"), has: "$DIR/p"}.run(t, nil)
	if want := "it mounts ./p, where $DIR/p/notes is the file of an off-site store"; !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant %q", got, want)
	}
}

// deployAs06 deploys files in which notYet becomes a key on its way, as 0.6 has sent keys.
func (s *site) deployAs06(files string) {
	s.Helper()
	s.deploy(files)

	var changed bytes.Buffer
	secret := &s.secrets[len(s.secrets)-1]
	r, w := tar.NewReader(bytes.NewReader(secret.Spec.Data)), tar.NewWriter(&changed)
	for h, err := r.Next(); !errors.Is(err, io.EOF); h, err = r.Next() {
		content, readErr := io.ReadAll(r)
		s.must(errors.Join(err, readErr, w.WriteHeader(h)))
		_, err = w.Write(bytes.ReplaceAll(content, []byte("KEY="), []byte("key=")))
		s.must(err)
	}
	s.must(w.Close())

	secret.Spec.Data = changed.Bytes()
	if s.files != nil {
		s.merge(secret.ID)
	}
}

func TestSentKeysAreRemoved(t *testing.T) {
	const warning = "./p/k/x is the file of an off-site store, and an earlier deploy has sent it"
	for name, c := range map[string]struct{ others, written, now, want string }{
		"ignored, and still here": {"+a=1 +.gitignore=x", "up=1", " k/x=" + storeFile, "a=1 up=1"},
		"ignored, and moved away": {"+a=1 +.gitignore=x", "up=1", "", "a=1 up=1"},
		"untracked, and moved":    {"+a=1", "up=1", "", "a=1 up=1"},
		"without git":             {"a=1", "up=1", " k/x=" + storeFile, "a=1 up=1"},
		"beside a task's files":   {"+a=1 +.gitignore=k", "k/up=1", " k/x=" + storeFile, "a=1 k/up=1 k/x="},
	} {
		t.Run(name, func(t *testing.T) {
			s := &site{T: t}
			s.deployAs06(c.others + " k/x=" + notYet)
			s.write(c.written)

			s.deploy(c.others + c.now)
			s.expect(c.want)
			s.expectPlan(warning, "backup --stop")
			if got := s.report.WithKeys; len(got) != 1 || got[0] != s.secrets[0].Spec.Name {
				t.Errorf("the versions with keys are %q, want the first", got)
			}

			s.deployUnchanged(c.others + c.now)
			s.expectPlan("!" + warning)
		})
	}

	for name, now := range map[string]string{"read-only": " k/x=" + storeFile, "read-only, and moved away": ""} {
		t.Run(name, func(t *testing.T) {
			s := &site{T: t, readOnly: true}
			s.deployAs06("a=1 k/x=" + notYet)

			s.deploy("a=1" + now)
			s.expectPlan(warning)
			if got := s.report.WithKeys; len(got) != 1 || got[0] != s.secrets[0].Spec.Name {
				t.Errorf("the versions with keys are %q, want the first", got)
			}

			s.deploy("a=1" + now)
			s.expectPlan("!" + warning)
		})
	}
}

func TestLargeKeystoresAreSecret(t *testing.T) {
	for file, want := range map[string]bool{"tls/site.p12": true, "trust.jks": true, "slides.key": false} {
		if got := new(tree).isSecret(file, nil, 2*headSize); got != want {
			t.Errorf("isSecret(%q) = %t, want %t", file, got, want)
		}
	}
}
