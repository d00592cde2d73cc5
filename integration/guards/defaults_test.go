package guards

import (
	"net/http"
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// smallShop has a task that asks a server on its machine, and a site with paths that only the office may use.
const smallShop = `name: shop
services:
  nginx:
    image: ` + images.Nginx + `
    ports: ["0.0.0.0:8081:80"]
    deploy: {update_config: {monitor: 1ms}}
    x-web:
      - crm.test:80,http,allow=` + office + `
      - crm.test/api:80,http
      - crm.test/hooks:80,http,public
  reports:
    image: ` + images.Shell + `
    command: [sh, /repeat.sh, wget, -qO-, "http://10.88.0.1:7001/passwd"]
    configs: [repeat.sh]
    deploy: {update_config: {monitor: 1ms}}
configs:
  repeat.sh: {file: ./repeat.sh}
`

// TestClosedByDefault is the short form of TestRealServers: a path inherits its site's guard, which also protects its
// port, an IPv6 client gets a stand-in address, and a task reaches its machine only once its service has the line that
// `status` names.
func TestClosedByDefault(t *testing.T) {
	s := newSwarm(t, lab.Binary(t), 1)
	s.load(1, images.Nginx, images.Shell)

	script, err := os.ReadFile("integration/guards/testdata/shop/repeat.sh")
	if err != nil {
		t.Fatal(err)
	}
	s.write("repeat.sh", string(script))
	s.write("compose.yaml", smallShop)

	s.serve(1, s.unpack(images.Shell), "nobody", "httpd", "-f", "-p", "7001", "-h", "/etc")
	s.await("the machine's server", func() error {
		_, err := client{swarm: s, from: office, node: 1}.get("http://machine:7001/passwd", http.StatusOK)
		return err
	})
	t.Cleanup(s.logFailure)
	s.deploy()

	visitor := client{swarm: s, from: publicIPv6, node: 1}
	operator := client{swarm: s, from: office, node: 1}
	s.await("the public path", func() error { return visitor.expect("http://crm.test/hooks", http.StatusOK, "nginx") })
	check(t, operator.expect("http://crm.test/api", http.StatusOK, "nginx"))
	check(t, visitor.expect("http://crm.test/api", http.StatusForbidden, "Forbidden"))

	var seen string
	s.await("the published port", func() (err error) {
		seen, err = visitor.seenBy("http://shop.example.org:8081/")
		return err
	})
	check(t, visitor.checkPeer(seen))

	s.wantPortGuarded(visitor)

	s.wantOnlyFailures("shop_reports")
	s.followAdvice("reports", "7001")
	s.deploy()
	s.awaitSuccess("shop_reports")
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}
