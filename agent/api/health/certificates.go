package health

import (
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// KindSite is the kind of problems with sites. For a host's certificate or DNS records, ID and Name are the host's
// name. For a site's authentication service, they are the site's URL and route.
const KindSite = "site"

// certificateProblems has a problem for each host in a list of troubled sites.
func certificateProblems(sites []api.Site, now time.Time) (found []Problem) {
	for _, s := range sites {
		if s.AuthProblem != "" {
			found = append(found, Problem{Severity: Error, Kind: KindSite, ID: s.URL, Name: s.Route,
				Text: because("rejects every visitor", s.AuthProblem), Command: "meshswarm web ls", Code: CodeSiteAuth})
			if s.State == api.SiteReady {
				continue
			}
		}
		p := Problem{
			Severity: Error, Kind: KindSite, ID: s.Host, Name: s.Host, Command: "meshswarm web ls",
			Code: CodeCertificate,
		}
		end := s.Expires.UTC().Format("2006-01-02 15:04 MST")
		switch {
		case s.State == api.SitePending:
			p.Severity, p.Text = Info, "is waiting for its certificate"
		case s.Expires.IsZero():
			p.Text = "has no certificate"
		case now.After(s.Expires):
			p.Text = "has a certificate that expired at " + end
		default:
			p.Severity, p.Text = Warning, "has a certificate that expires at "+end
		}
		if s.ForTasks {
			p.ID = state.CertificateKey(s.Host, s.ForTasks)
			p.Text = strings.Replace(p.Text, "certificate", "certificate for tasks", 1)
		}
		p.Text = because(p.Text, s.Problem)
		if !s.Retry.IsZero() {
			p.Text += " (next attempt: " + s.Retry.UTC().Format("Jan 2 15:04 MST") + ")"
			p.Command = "meshswarm web retry " + s.Host
			if strings.HasPrefix(s.Host, "*.") { // a shell would expand it
				p.Command = "meshswarm web retry '" + s.Host + "'"
			}
		}
		found = append(found, p)
	}
	return found
}
