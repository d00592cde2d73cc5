package builds

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/delta/deltatest"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/linktest"
)

const (
	uploadsDockerfile = "FROM " + images.Shell + `
COPY . /built/
CMD ["busybox", "sleep", "1d"]
`
	uploadsCompose = `services:
  web:
    build: app
    volumes: ["./app:/mounted:ro"]
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1ms}}
`
)

// overLink returns a copy of an access file that reaches its managers over a link.
func overLink(t *testing.T, link *linktest.Link, path string) string {
	content, err := os.ReadFile(path)
	check(t, err)
	file, err := access.ReadFile(bytes.NewReader(content))
	check(t, err)

	for i, manager := range file.Managers {
		host, _, _ := net.SplitHostPort(manager.Addr) // the certificate names it
		listener, err := net.Listen("tcp", host+":0")
		check(t, err)
		link.Forward(listener, func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", manager.Addr)
		})
		file.Managers[i].Addr = listener.Addr().String()
	}

	content, err = file.Encode()
	check(t, err)
	path = filepath.Join(t.TempDir(), "linked.access")
	check(t, os.WriteFile(path, content, 0o600))
	return path
}

// testUploads deploys a directory as a build context and as a project path, and then a fresh clone with one edit.
func testUploads(t *testing.T, l *lab.Lab, deployer string) {
	link := linktest.New(t, linktest.Config{})
	host := overLink(t, link, deployer)

	deploy := func(files deltatest.Project, checkout time.Time) (bytesUp int) {
		s := site{Lab: l, t: t, dir: t.TempDir(), stack: "preview-uploads"}
		files.Checkout(t, filepath.Join(s.dir, "app"), checkout)
		put(t, s.dir, "app/Dockerfile", uploadsDockerfile)
		put(t, s.dir, "compose.yaml", uploadsCompose)
		counts := link.Measure(func() { s.run(host, "deploy --build --wait "+s.stack) })

		sum := sha256.New()
		for _, name := range slices.Sorted(maps.Keys(files)) {
			sum.Write(files[name])
		}
		for _, dir := range []string{"/built", "/mounted"} {
			script := "busybox cat $(busybox find " + dir + "/src -type f | busybox sort) | busybox sha256sum"
			got := l.On(t, 1, "exec", s.stack+"_web", "busybox", "sh", "-c", script)
			if want := fmt.Sprintf("%x", sum.Sum(nil)); !strings.Contains(got, want) {
				t.Errorf("the files in %s have the digest %s, want %s", dir, got, want)
			}
		}
		return int(counts.Up)
	}

	files := deltatest.NewProject(600, 4000)
	first := deploy(files, time.Now().Add(-time.Hour))
	second := deploy(files.Edited(), time.Now())
	t.Logf("the deploys have sent %d and %d bytes", first, second)
	if second > first/8 {
		t.Errorf("after one edit, the deploy has sent %d bytes, want far fewer than the first one's %d", second, first)
	}
}
