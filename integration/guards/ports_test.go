package guards

import (
	"errors"
	"net/http"
	"strings"
	"syscall"
)

// wantPortGuarded tries each way around the guard of crm.test on the running smallShop. The deploys are refused, and a
// visitor gets no page. It ends with smallShop as it was.
func (s *swarm) wantPortGuarded(visitor client) {
	s.T.Helper()
	sites := smallShop[strings.Index(smallShop, "    x-web:"):strings.Index(smallShop, "  reports:")]
	closed := strings.Replace(smallShop, "0.0.0.0:8081", "127.0.0.1:8081", 1)
	withSites := func(text string) string { return strings.Replace(closed, sites, text, 1) }

	wantRefused := func(file, remedy string) {
		s.T.Helper()
		s.write("compose.yaml", file)
		for _, dryRun := range []string{"--dry-run=true", "--dry-run=false"} {
			out, err := s.try("deploy", dryRun, "--resolve-image", "never", "-c", s.composeFile())
			if err == nil || !containsAll(out, []string{remedy, "nothing was changed"}) {
				s.T.Errorf("deploy %s: %v, want a refusal with %s:\n%s", dryRun, err, remedy, out)
			}
		}
	}
	wantNoConnection := func(url string) {
		s.T.Helper()
		s.await("the refusal of "+url, func() error {
			if _, err := visitor.get(url, http.StatusOK); !errors.Is(err, syscall.ECONNREFUSED) {
				return errors.Join(errors.New("the connection is not refused"), err)
			}
			return nil
		})
	}

	s.write("compose.yaml", closed)
	s.deploy()

	wantRefused(strings.Replace(closed, "127.0.0.1:", "", 1), "`127.0.0.1:8081:80`")
	wantNoConnection("http://shop.example.org:8081/")

	wantRefused(withSites(sites+"      - www.crm.test:80,http\n"), "`www.crm.test:80,http,public`")
	check(s.T, visitor.expect("http://www.crm.test/", http.StatusNotFound, ""))

	wantRefused(withSites("    x-web: people.test:80,http\n"), "`people.test:80,http,public`")
	check(s.T, visitor.expect("http://people.test/", http.StatusNotFound, ""))
	check(s.T, visitor.expect("http://crm.test/", http.StatusForbidden, "Forbidden"))

	s.write("compose.yaml", withSites(""))
	s.deploy()
	wantRefused(withSites("    x-web: crm.test:80,http\n"), "`crm.test:80,http,public`")
	wantNoConnection("http://crm.test/") // a swarm without any site closes its web ports

	s.write("compose.yaml", smallShop)
	s.deploy()
}
