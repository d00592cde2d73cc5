package state

import (
	"slices"

	"github.com/meshswarm/meshswarm/state/sitespec"
)

// LabelWeb is the label with a service's sites, in the form that sitespec.ParseSites reads.
const LabelWeb = "meshswarm.web"

// SitesOf returns the sites in a service's labels, which sitespec.ParseSites has accepted.
func SitesOf(labels map[string]string) []sitespec.Site {
	if labels[LabelWeb] == "" {
		return nil
	}
	sites, _ := sitespec.ParseSites(labels[LabelWeb])
	return sites
}

// Sites returns the sites that a service has now: none once it is removed.
func (s *Service) Sites() []sitespec.Site {
	if s == nil || s.PendingDelete {
		return nil
	}
	return SitesOf(s.Spec.Labels)
}

// GuardedPort is a TCP port of a service's tasks that a guard protects (package siteguard).
type GuardedPort struct {
	Port uint16 `json:"Port"`
	// Path is guarded with all paths below it, as the tasks see them. "" is the whole port.
	Path string `json:"Path,omitempty"`
}

// OpenRoutes returns Cluster.OpenRoutes.
func (v View) OpenRoutes() []string {
	if c := v.Cluster(); c != nil {
		return c.OpenRoutes
	}
	return nil
}

// IsLegacy returns sitespec.ServiceSite.Legacy for one of the sites.
func (w *AssignedWeb) IsLegacy(s sitespec.Site) bool {
	return !w.Inherits || slices.Contains(w.Open, s.Route())
}
