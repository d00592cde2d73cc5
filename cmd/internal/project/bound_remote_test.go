package project

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// renewed is when the node has written its files.
var renewed = time.Date(2020, 6, 1, 0, 0, 0, 0, time.UTC)

// taskFiles has the content of each path. The node has written those that begin with "later" after the checkout's.
type taskFiles map[string]string

func (f taskFiles) Close() error { return nil }

func (f taskFiles) Entry(path string, _ int64) (e projectfiles.Entry, err error) {
	content, exists := f[path]
	if !exists {
		return e, fs.ErrNotExist
	}

	if content == "unreadable" {
		return e, fs.ErrPermission
	}

	e.Kind = projectfiles.File
	e.Modified = renewed.Unix()
	if strings.HasPrefix(content, "later") {
		e.Modified = time.Now().Add(time.Hour).Unix()
	}
	e.Hash, err = projectfiles.Hash(strings.NewReader(content))
	return e, err
}

func TestEditsOfNodesPathsElsewhere(t *testing.T) {
	const (
		files = "app.conf=1 certs/a.pem=1 lists/bad=1 up/a=1"
		rest  = ", './certs:/certs:ro', './lists:/lists:ro', './up:/up'"
	)
	mounts := a("'./app.conf:/d:ro'" + rest)
	onNode := deploy{onNode: true, today: true, files: files, services: mounts,
		has: "$DIR/app.conf $DIR/certs $DIR/lists $DIR/up"}
	with := func(as string) string {
		return a("{type: bind, source: ./app.conf, target: /d, read_only: true, x-mount: " + as + "}" + rest)
	}
	task := func(path, content string) taskFiles {
		f := taskFiles{"/d": "1", "/certs/a.pem": "1", "/lists/bad": "1"}
		f[path] = content
		return f
	}

	for name, c := range map[string]struct {
		services string
		running  TaskFiles
		more     string
		want     []string
	}{
		"the same files": {mounts, task("/up/a", "other"), "", []string{"!error"}},
		"an edit": {mounts, task("/d", "0"), "", []string{
			"error: c.yml:2: service a: your edit of ./app.conf cannot arrive", "x-mount: send}", "x-mount: node}"}},
		"a new file":          {mounts, task("/d", "1"), " lists/new=1", []string{"error:", "./lists/new"}},
		"yours is sent":       {with("send"), task("/d", "0"), "", []string{"!error", "[.]@/d"}},
		"the node's stays":    {with("node"), task("/d", "0"), "", []string{"!error", "001/shop/app.conf@/d:ro"}},
		"a program renews it": {mounts, task("/lists/bad", "later"), "", []string{"!error"}},
		"an older certificate": {mounts, task("/certs/b.crt", "2"), " certs/a.pem=2 certs/b.crt=" +
			certificateOf(t, renewed.AddDate(0, -2, 0)), []string{"!error"}},
		"a newer one": {mounts, task("/certs/b.crt", "2"), " certs/b.crt=" + certificateOf(t, renewed.AddDate(0, 2, 0)),
			[]string{"error:", "edit of ./certs/b.crt"}},
		"a key without one": {mounts, task("/certs/a.pem", "2"), "", []string{"error:", "edit of ./certs/a.pem"}},
		"no task runs": {mounts, nil, "", []string{
			"error: c.yml:2: service a: the service mounts", "compared with your ./app.conf", "x-mount: node}"}},
		"a file cannot be read": {mounts, task("/d", "unreadable"), "", []string{"error:", "permission denied"}},
	} {
		now := deploy{today: true, files: files + c.more, services: c.services, running: c.running}
		t.Run(name, adaptation{before: onNode, now: now, want: c.want}.check)
	}
}

// certificateOf returns a certificate in the form of deploy.files.
func certificateOf(t *testing.T, issued time.Time) string {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{NotBefore: issued, NotAfter: issued.AddDate(0, 3, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}

	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	return strings.NewReplacer(" ", "_", "\n", `\n`).Replace(string(text))
}

// A cron job or a stopped stack has no task to ask, but the digest shows that nothing was edited.
func TestNodesPathWithoutTask(t *testing.T) {
	files, services := "c="+strings.Repeat("1", guessableSize), a("'./c:/c:ro'")
	onNode := deploy{onNode: true, today: true, files: files, has: "$DIR/c", services: services}
	for edit, want := range map[string]string{"": "!error", "2": "cannot be compared"} {
		now := deploy{today: true, files: files + edit, services: services}
		adaptation{before: onNode, now: now, want: []string{want}}.check(t)
	}
}

func TestRollbackOfNodesPaths(t *testing.T) {
	specWith := func(content string) swarm.ServiceSpec {
		d := deploy{onNode: true, today: true, files: "c=" + strings.Repeat(content, guessableSize), has: "$DIR/c",
			services: a("'./c:/c:ro'")}
		stack, _ := d.run(t, nil)
		stack.Services[0].Spec.TaskTemplate.ContainerSpec.Mounts[0].Source = "/shop/c"
		return stack.Services[0].Spec
	}

	s := &Swarm{Deployed: map[string]swarm.ServiceSpec{"s_a": specWith("2")}}
	if got := s.rollback([]swarm.ServiceSpec{specWith("1")}); len(got) != 1 || got[0].Path != "/shop/c" {
		t.Errorf("the rollback of an edit reports %+v, want a warning of /shop/c", got)
	}
	if got := s.rollback([]swarm.ServiceSpec{specWith("2")}); len(got) > 0 {
		t.Errorf("a rollback without an edit reports %+v", got)
	}
}
