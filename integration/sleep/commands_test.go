package sleep

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// shop has no `restart`. Its mailing takes several idle times, and its db is a server that only the stack reaches. Both
// write to a file that web serves. db refuses the password "bad".
const shop = `
x-sleep: 2s
x-common: &common
  image: meshswarm-example/shell:1
  init: true
  volumes: ["data:/data"]
services:
  web:
    <<: *common
    command: [httpd, -f, -p, "8080", -h, /data]
    x-web: shop.test:8080,http
  db:
    <<: *common
    secrets: [password]
    command: [sh, -c, "grep -v bad /run/secrets/password >/data/db && exec httpd -f -p 5432"]
  mailing:
    <<: *common
    secrets: [password]
    command: [sh, -c, "echo began >>/data/mailing; sleep 20; echo ended >>/data/mailing"]
volumes: {data: }
secrets: {password: {external: true}}
`

// Neither sleep nor a rotation interrupts or repeats a command. A server without `restart` takes part in both.
func TestCommandRunsOnce(t *testing.T) {
	skiptest.NotInCI(t)
	s := newSwarm(t, 1, images.Shell)
	password := func(text string) string {
		path := filepath.Join(t.TempDir(), "password")
		check(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	want := func(when, dbPassword string) {
		t.Helper()
		lab.Eventually(t, patience, "the password of db "+when, func() error {
			if got := request(1, http.MethodGet, "shop.test", "/db", ""); got != "200 "+dbPassword {
				return fmt.Errorf("it is %q, want %q", got, dbPassword)
			}
			return nil
		})

		s.awaitAsleep(t, "shop")
		if got := request(1, http.MethodGet, "shop.test", "/mailing", ""); got != "200 began\nended" {
			t.Fatalf("%s, the mailing has written %q, want one whole run", when, got)
		}
	}
	s.On(t, 1, "secret", "create", "password", password("one"))
	s.deploy(t, "shop", composeFile(t, shop))
	want("after the deploy", "one")

	s.awaitAsleep(t, "shop")
	s.On(t, 1, "secret", "rotate", "--detach", "password", password("two"))
	want("after a rotation during sleep", "two")

	s.deploy(t, "shop", composeFile(t, strings.Replace(shop, "2s", "never", 1)))
	s.On(t, 1, "secret", "rotate", "password", password("three"))
	lab.ExpectProblem(t, health.CodeTaskFailed, "shop_db")
	if out, err := s.Run("-H", s.Socket(1), "secret", "rotate", "password", password("bad")); err == nil {
		t.Fatalf("the rotation to a bad password has succeeded:\n%s", out)
	}
	s.deploy(t, "shop", composeFile(t, shop))
	want("after a rotation, and one that was taken back", "three")
}
