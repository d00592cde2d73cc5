package guards

import (
	"errors"
	"net/http"
	"net/textproto"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestRealServers deploys the shop with default settings. Its file says only that the webhook is public. Tasks reach
// the servers on their machine once their services have the line that `status` names.
func TestRealServers(t *testing.T) {
	skiptest.NotInCI(t)
	s := newShop(t, lab.Binary(t))
	s.appendAfter("crm.test/hooks:8080", ",public")
	s.open()
	s.wantClosedToVisitors()
	s.awaitSuccess("shop_newsletter") // Postfix relays for a neighbor

	s.wantOnlyFailures("shop_reports")
	s.awaitScrapes(down)
	s.followAdvice("reports", "5432")
	s.followAdvice("prometheus", "9100")

	s.deploy()
	s.awaitSuccess("shop_reports")
	s.awaitScrapes(up)
	s.awaitNoProblem(ownMachine, "crm.test", "prometheus.internal")
}

// wantClosedToVisitors checks what clients with public addresses must not reach.
func (s *shop) wantClosedToVisitors() {
	s.T.Helper()
	for _, c := range s.visitors {
		check(s.T, c.expect("https://crm.test/", http.StatusForbidden, "Sign In"))
		check(s.T, c.expect("https://crm.test/api/orders", http.StatusForbidden, "Sign In"))
		check(s.T, c.expect(prometheusPage, http.StatusForbidden, "Forbidden"))
	}
	check(s.T, s.ada.expect("https://crm.test/api/orders", http.StatusOK, "/api/orders for ada"))

	s.wantNoVisitorAsNeighbor()
}

// wantNoVisitorAsNeighbor checks that Postfix relays for no visitor, and which addresses the other servers see.
func (s *shop) wantNoVisitorAsNeighbor() {
	s.T.Helper()
	for _, c := range s.visitors {
		var refusal *textproto.Error
		err := c.sendMail("ada@example.net")
		if !errors.As(err, &refusal) || !strings.Contains(refusal.Msg, "Relay access denied") {
			s.T.Errorf("%v: mail to another domain: %v, want the refusal to relay", c, err)
		}

		for server, ask := range s.publishedServers(c) {
			seen, err := ask()
			if err == nil {
				err = c.checkPeer(seen)
			}
			if err != nil {
				s.T.Errorf("%s: %v", server, err)
			}
		}
	}
}
