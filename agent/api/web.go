package api

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Site is an element of the response of GET /meshswarm/sites.
type Site struct {
	// Route is HOST[/PATH], and URL the address for a browser.
	Route string `json:"Route"`
	Host  string `json:"Host"`
	URL   string `json:"URL"`
	// Port is where the service's tasks listen; 0 if the site redirects to the host Redirect, or has a fixed Status.
	ServiceID string `json:"ServiceID"`
	Service   string `json:"Service"`
	Port      uint16 `json:"Port,omitempty"`
	Redirect  string `json:"Redirect,omitempty"`
	Status    int    `json:"Status,omitempty"`
	// MaxBody limits the body of a request, in bytes.
	MaxBody int64 `json:"MaxBody,omitempty"`
	// Rate is the site's own limit for each client, such as "600/m".
	Rate string `json:"Rate,omitempty"`
	// Guards maps each of allow, auth, auth-url, public, "private" and "local" that applies to the route that has it.
	Guards map[string]string `json:"Guards,omitempty"`
	// OpenProblem says why a site from before an upgrade admits more clients than a new one would, and what to add.
	OpenProblem string `json:"OpenProblem,omitempty"`
	// ForTasks is set if this is no site, but a certificate that the service's tasks get. It has no URL.
	ForTasks bool `json:"ForTasks,omitempty"`
	// Source is where the present certificate is from: "acme", "swarm" or "secret". Without one it is absent, as are
	// Issuer and Expires.
	Source  string    `json:"Source,omitempty"`
	Issuer  string    `json:"Issuer,omitempty"`
	Expires time.Time `json:"Expires,omitzero"`
	// Wildcard is set if the host uses the certificate of a wildcard, such as "*.example.org".
	Wildcard string `json:"Wildcard,omitempty"`
	// State is one of the constants below.
	State string `json:"State"`
	// Problem says what is wrong with the certificate, and Retry when the CA is asked again.
	Problem string    `json:"Problem,omitempty"`
	Retry   time.Time `json:"Retry,omitzero"`
	// AuthProblem says why no site answers the option auth-url. The site then admits nobody.
	AuthProblem string `json:"AuthProblem,omitempty"`
	// TaskProblem says where a running task listens instead of on Port.
	TaskProblem string `json:"TaskProblem,omitempty"`
	// ClosedOn has the names of the nodes that cannot open the site's port.
	ClosedOn []string `json:"ClosedOn,omitempty"`
	// Addresses are the DNS records that the swarm maintains for a host with the option dns. DNSProblem says why it
	// cannot.
	Addresses  []string `json:"Addresses,omitempty"`
	DNSProblem string   `json:"DNSProblem,omitempty"`
	// Reasons has the private parts of Problem, AuthProblem, OpenProblem, TaskProblem and DNSProblem.
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// The states of a site.
const (
	SiteReady = "ready"
	// SitePending: the first certificate is on its way.
	SitePending = "pending"
	// SiteAtRisk: the certificate is valid, but the next one has failed or is overdue.
	SiteAtRisk = "at risk"
	// SiteFailed: there is no valid certificate.
	SiteFailed = "failed"
)

// SiteAuthority is the response of GET /meshswarm/sites/authority.
type SiteAuthority struct {
	// Cert is PEM.
	Cert string `json:"Cert"`
}

// Sites lists the sites of all services, in the order of their routes, and then the certificates of tasks.
func (c Client) Sites(ctx context.Context) ([]Site, error) {
	return Ask[[]Site](ctx, c, RouteSites.Request())
}

// SiteAuthority returns the CA that signs the names which no public CA signs. The status is 404 until the first site
// needs that CA.
func (c Client) SiteAuthority(ctx context.Context) (SiteAuthority, error) {
	return Ask[SiteAuthority](ctx, c, RouteSiteAuthority.Request())
}

// RetryCertificate has the leader ask the CA for a host now, and not after the pause that follows a failure. The status
// is 409 if nothing has failed, or the CA has asked for that pause.
func (c Client) RetryCertificate(ctx context.Context, host string) error {
	return c.command(ctx, RouteRetrySite.For(host))
}
