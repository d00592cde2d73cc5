package service

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/defaults"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

const webUsage = "HOST[/PATH]:PORT[,OPTION…], HOST,redirect=HOST or HOST[/PATH],status=CODE. Options: http, strip, " +
	"h2c, tls, log, standby, sticky, compress, hsts, default, dns, timeout=DURATION, max-body=SIZE, rate=N/m, " +
	`auth=SECRET, cert=SECRET, key=SECRET, allow=SUBNET, header="NAME:VALUE", request-header="NAME:VALUE", ` +
	"auth-url=URL, auth-header=NAME"

// changeSites removes sites from a service by their routes, and adds others. A new site replaces an old one with the
// same route.
func changeSites(spec *swarm.ServiceSpec, add, remove []string) (warnings []string, err error) {
	if len(add)+len(remove) == 0 {
		return nil, nil
	}
	sites, err := state.ParseSites(spec.Labels[state.LabelWeb])
	if err != nil {
		return nil, err
	}
	added, err := state.ParseSites(strings.Join(add, " "))
	if err != nil {
		return nil, err
	}
	for _, text := range remove {
		route, _, _ := strings.Cut(strings.ReplaceAll(text, ",", ":"), ":") // it may be written as it was added
		host, path, _ := state.ParseRoute(route)
		i := slices.IndexFunc(sites, func(s state.Site) bool { return s.Route() == host+path })
		if i < 0 {
			return nil, fmt.Errorf("--web-rm: the service has no site %q: `meshswarm web ls` lists them", text)
		}
		sites = slices.Delete(sites, i, i+1)
	}
	if warnings, err = droppedOptions(sites, added); err != nil {
		return nil, err
	}
	delete(spec.Labels, state.LabelWeb)
	sites = state.MergeSites(sites, added...)
	if len(sites) > 0 {
		if spec.Labels == nil {
			spec.Labels = map[string]string{}
		}
		spec.Labels[state.LabelWeb] = state.FormatSites(sites)
	}
	return warnings, nil
}

// droppedOptions warns about the options that no longer apply to a route when added sites take it over. Dropping allow
// or auth-url is an error.
func droppedOptions(sites, added []state.Site) (warnings []string, err error) {
	for _, now := range added {
		was := SiteFor(now, sites)
		if was == nil {
			continue
		}
		lacks, both := now.Inherit(*was)
		text := fmt.Sprintf("--web-add replaces the whole site %s, which drops %s", now.Route(),
			strings.Join(lacks, ", "))
		if both != now {
			text += ". For the old and the new options, write\n    --web-add " + shellWord(both.String())
		}
		switch guards := LostGuards(*was, now); {
		case was.Path != now.Path && guards != nil && now.Redirect == "":
			warnings = append(warnings, notInherited(*was, now))
		case was.Path != now.Path || lacks == nil:
		case now.Port != 0 && dropsAllowOrAuthURL(*was, now):
			return nil, fmt.Errorf("%s\nTo remove %s on purpose, write\n    --web-rm %s --web-add %s", text,
				strings.Join(guards, " and "), shellWord(now.Route()), shellWord(now.String()))
		default:
			warnings = append(warnings, "warning: "+text)
		}
	}
	return warnings, nil
}

func notInherited(above, site state.Site) string {
	return fmt.Sprintf("warning: %s does not inherit %s of %s: each site has only its own options", site.Route(),
		strings.Join(LostGuards(above, site), " and "), above.Route())
}

// OpenedPaths warns of each new site that is open to visitors whom the site above it keeps out.
func OpenedPaths(before, after []state.Site) (warnings []string) {
	for _, site := range after {
		hasRoute := func(other state.Site) bool { return other.Route() == site.Route() }
		if slices.ContainsFunc(before, hasRoute) || site.Redirect != "" || site.Standby {
			continue
		}
		above := SiteFor(site, slices.DeleteFunc(slices.Clone(after), hasRoute))
		if above != nil && above.Status == 0 && LostGuards(*above, site) != nil {
			warnings = append(warnings, notInherited(*above, site))
		}
	}
	return warnings
}

func dropsAllowOrAuthURL(was, now state.Site) bool {
	dropsAllow := was.Allow != "" && now.Allow == ""
	dropsAuthURL := was.AuthURL != "" && now.AuthURL == ""
	return dropsAllow || dropsAuthURL
}

func shellWord(text string) string {
	if !strings.ContainsAny(text, " \"'`\\$&;|<>()[]{}*?!#") {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// SiteFor returns the site among sites that would serve the route of other, or nil. The longest path wins.
func SiteFor(other state.Site, sites []state.Site) (found *state.Site) {
	for i, s := range sites {
		matches := s.Host == other.Host && strings.HasPrefix(other.Path+"/", s.Path+"/")
		isLongest := found == nil || len(s.Path) > len(found.Path)
		if matches && isLongest {
			found = &sites[i]
		}
	}
	return found
}

// LostGuards names the access restrictions that a site had in was, and no longer has in now.
func LostGuards(was, now state.Site) (lost []string) {
	if now.Status != 0 {
		return nil // it keeps everybody out
	}
	if was.Status != 0 {
		lost = append(lost, "the fixed status")
	}
	if was.Auth != "" && now.Auth == "" {
		lost = append(lost, "the password")
	}
	if was.Allow != "" && now.Allow == "" {
		lost = append(lost, "the allow list")
	}
	if was.AuthURL != "" && now.AuthURL == "" {
		lost = append(lost, "the forward authentication")
	}
	return lost
}

// CheckSites checks the sites as they would be after specs are applied and the removed services are gone. It refuses a
// site whose auth-url no site would answer, or that would be a second default host, and returns the index of its spec.
// The managers cannot check this, because they receive the services of a stack one at a time.
func CheckSites(ctx context.Context, node *client.Client, removed []swarm.Service,
	specs ...swarm.ServiceSpec) (int, error) {
	asks := func(s state.Site) bool { return s.AuthURL != "" || s.Default }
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
	var all []state.ServiceSite
	for name := range labels {
		for _, site := range state.SitesOf(labels[name]) {
			all = append(all, state.ServiceSite{Service: name, Site: &site})
		}
	}
	for i, s := range specs {
		for _, site := range state.SitesOf(s.Labels) {
			for _, o := range all {
				if site.Default && o.Default && o.Host != site.Host {
					err := fmt.Errorf("site %s cannot have the option default, because site %s of service %s has "+
						"it: only one host can be the default", site.Route(), o.Route(), o.Service)
					return i, &state.SiteError{Route: site.Route(), Option: "default", Err: err}
				}
			}
			if site.AuthURL == "" {
				continue
			}
			if _, _, err := site.FindAuthSite(s.Labels[state.LabelStack], all); err != nil {
				err = fmt.Errorf("site %s: %w", site.Route(), err)
				return i, &state.SiteError{Route: site.Route(), Option: "auth-url", Err: err}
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
	if _, err := ownapi.New(node).Level(ctx); err != nil { // a swarm that is too old would ignore these defaults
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
	defaults.New().Apply(spec, defaults.OfSites)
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

// Sites returns the service's sites, for the template of `service inspect --pretty`.
func (v serviceView) Sites() []state.Site { return state.SitesOf(v.Spec.Labels) }
