package service

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

const webUsage = "HOST[/PATH]:PORT[,OPTION…], HOST,redirect=HOST or HOST[/PATH],status=CODE. Options: http, strip, " +
	"h2c, tls, log, standby, sticky, compress, hsts, default, dns, public, passive, timeout=DURATION, max-body=SIZE, " +
	`rate=N/m, auth=SECRET, cert=SECRET, key=SECRET, allow=SUBNET, header="NAME:VALUE", ` +
	`request-header="NAME:VALUE", auth-url=URL, auth-header=NAME`

// changeSites removes sites from a service by their routes, and adds others. A new site replaces an old one with the
// same route.
func changeSites(spec *swarm.ServiceSpec, add, remove []string) (warnings []string, err error) {
	if len(add)+len(remove) == 0 {
		return nil, nil
	}
	sites, err := sitespec.ParseSites(spec.Labels[state.LabelWeb])
	if err != nil {
		return nil, err
	}
	var normalized []string
	for _, text := range add {
		normalized = append(normalized, sitespec.Normalize(text))
	}
	added, err := sitespec.ParseSites(strings.Join(normalized, " "))
	if err != nil {
		return nil, err
	}
	for _, text := range remove {
		route, _, _ := strings.Cut(strings.ReplaceAll(text, ",", ":"), ":") // it may be written as it was added
		host, path, _ := sitespec.ParseRoute(sitespec.ASCIIDomain(route))
		i := slices.IndexFunc(sites, func(s sitespec.Site) bool { return s.Route() == host+path })
		if i < 0 {
			return nil, fmt.Errorf("--web-rm: the service has no site %q: `meshswarm web ls` lists them", text)
		}
		sites = slices.Delete(sites, i, i+1)
	}
	warnings = droppedOptions(sites, added)
	delete(spec.Labels, state.LabelWeb)
	sites = sitespec.MergeSites(sites, added...)
	if len(sites) > 0 {
		if spec.Labels == nil {
			spec.Labels = map[string]string{}
		}
		spec.Labels[state.LabelWeb] = sitespec.FormatSites(sites)
	}
	return warnings, nil
}

// droppedOptions warns about the options that added sites drop from the sites that they replace.
func droppedOptions(sites, added []sitespec.Site) (warnings []string) {
	for _, now := range added {
		was := SiteFor(now, sites)
		if was == nil || was.Path != now.Path {
			continue
		}

		earlier := *was
		if now.Public { // the guards go on purpose
			earlier.Allow, earlier.Auth = "", ""
			earlier.AuthURL, earlier.AuthHeaders = "", ""
		}

		lacks, both := now.Inherit(earlier)
		if lacks == nil {
			continue
		}

		text := fmt.Sprintf("warning: --web-add replaces the whole site %s, which drops %s", now.Route(),
			strings.Join(lacks, ", "))
		if both != now {
			text += ". For the old and the new options, write\n    --web-add " + shellWord(both.String())
		}
		warnings = append(warnings, text)
	}
	return warnings
}

func shellWord(text string) string {
	if !strings.ContainsAny(text, " \"'`\\$&;|<>()[]{}*?!#") {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// SiteFor returns the site among sites that would serve the route of other, or nil. The longest path wins.
func SiteFor(other sitespec.Site, sites []sitespec.Site) (found *sitespec.Site) {
	for i, s := range sites {
		matches := s.Host == other.Host && strings.HasPrefix(other.Path+"/", s.Path+"/")
		isLongest := found == nil || len(s.Path) > len(found.Path)
		if matches && isLongest {
			found = &sites[i]
		}
	}
	return found
}

// CheckSites checks the sites as they would be after specs are applied and the removed services are gone. It refuses a
// site whose auth-url no site would answer, or that would be a second default host, and returns the index of its spec.
// The managers cannot check this, because they receive the services of a stack one at a time.
func CheckSites(ctx context.Context, node *client.Client, removed []swarm.Service,
	specs ...swarm.ServiceSpec) (int, error) {
	asks := func(s sitespec.Site) bool { return s.AuthURL != "" || s.Default }
	first := slices.IndexFunc(specs, func(s swarm.ServiceSpec) bool {
		return slices.ContainsFunc(state.SitesOf(s.Labels), asks)
	})
	if first < 0 {
		return 0, nil
	}
	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{})
	if err != nil {
		return first, err
	}
	labels := map[string]map[string]string{}
	for _, s := range services {
		labels[s.Spec.Name] = s.Spec.Labels
	}
	for _, s := range removed {
		delete(labels, s.Spec.Name)
	}
	for _, s := range specs {
		labels[s.Name] = s.Labels
	}
	var all []sitespec.ServiceSite
	for name := range labels {
		for _, site := range state.SitesOf(labels[name]) {
			all = append(all, sitespec.ServiceSite{Service: name, Site: &site})
		}
	}
	for i, s := range specs {
		for _, site := range state.SitesOf(s.Labels) {
			for _, o := range all {
				if site.Default && o.Default && o.Host != site.Host {
					err := fmt.Errorf("site %s cannot have the option default, because site %s of service %s has "+
						"it: only one host can be the default", site.Route(), o.Route(), o.Service)
					return i, &sitespec.SiteError{Route: site.Route(), Option: "default", Err: err}
				}
			}
			if site.AuthURL == "" {
				continue
			}
			if _, _, err := site.FindAuthSite(s.Labels[state.LabelStack], all); err != nil {
				err = fmt.Errorf("site %s: %w", site.Route(), err)
				return i, &sitespec.SiteError{Route: site.Route(), Option: "auth-url", Err: err}
			}
		}
	}
	return 0, nil
}

// addSiteDefaults gives a new service with a site the automatic update order and probes. isSet reports whether the user
// has given a flag.
func addSiteDefaults(ctx context.Context, node *client.Client, spec *swarm.ServiceSpec, isSet func(string) bool) error {
	if spec.Labels[state.LabelWeb] == "" {
		return nil
	}
	if _, err := api.New(node).Level(ctx); err != nil { // a swarm that is too old would ignore these defaults
		return err
	}

	if !isSet("update-order") {
		if spec.UpdateConfig != nil {
			spec.UpdateConfig.Order = ""
		}
		if spec.RollbackConfig != nil && !isSet("rollback-order") {
			spec.RollbackConfig.Order = ""
		}
	}
	stackdefaults.New().Apply(spec, stackdefaults.OfSites)
	return nil
}

// PrintSites prints the addresses of the sites of services.
func PrintSites(ctx context.Context, w io.Writer, node *client.Client, specs ...swarm.ServiceSpec) {
	if !slices.ContainsFunc(specs, func(s swarm.ServiceSpec) bool { return s.Labels[state.LabelWeb] != "" }) {
		return
	}
	now, err := node.SwarmInspect(ctx)
	if err != nil {
		return // the change itself has succeeded
	}
	settings, _ := state.ParseWebSettings(now.Spec.Labels)
	for _, spec := range specs {
		for _, site := range state.SitesOf(spec.Labels) {
			if site.Status != 0 {
				fmt.Fprintf(w, "%s is blocked with status %d\n", settings.URL(site), site.Status)
			} else {
				fmt.Fprintf(w, "%s is at %s\n", spec.Name, settings.URL(site))
			}
		}
	}
}

// ShowSites adds what PrintSites prints to the display of a command that still watches its tasks, and reports whether
// it has done so. It does so only on a terminal, because scripts find the addresses at the end of the output.
func ShowSites(ctx context.Context, show output.Display, node *client.Client, specs ...swarm.ServiceSpec) bool {
	live, isLive := show.(*output.LiveDisplay)
	if !isLive {
		return false
	}

	var sites strings.Builder
	PrintSites(ctx, &sites, node, specs...)
	return sites.Len() > 0 && live.SetFooter(sites.String())
}

// Sites returns the service's sites, for the template of `service inspect --pretty`.
func (v serviceView) Sites() []sitespec.Site { return state.SitesOf(v.Spec.Labels) }
