package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// This file has the part of TestGuardsModel that is about the ports behind guards.

// randomPort returns the options that publish a service's port 80, or "". Each service has its own number.
func (m *guardsModel) randomPort(service string) string {
	return strings.Replace(pick(m, modelPorts), "%d", fmt.Sprint(8000+int(service[0])), 1)
}

// edit updates a service, if it exists.
func (m *guardsModel) edit(client *Backend, name string, change func(*swarm.ServiceSpec)) {
	s, err := client.GetService(name, false)
	if err != nil {
		return
	}

	spec := deploy.CloneSpec(s.Spec)
	change(&spec)
	_, err = client.UpdateService(s.ID, s.Version.Index, spec, swarm.ServiceUpdateOptions{}, false)
	m.t.Logf("update of %s to %v with the ports %v: %v", name, spec.Labels, spec.EndpointSpec, err)
}

// publish changes how a service publishes its port.
func (m *guardsModel) publish(client *Backend, name string) {
	request, _ := parseServices(name + "=app:1" + m.randomPort(name))
	want := request.Services[0].Spec
	delete(want.Labels, state.LabelStack)

	m.edit(client, name, func(s *swarm.ServiceSpec) {
		maps.DeleteFunc(s.Labels, func(key, _ string) bool { return strings.HasPrefix(key, state.LabelPublish) })
		maps.Copy(s.Labels, want.Labels)
		s.EndpointSpec = want.EndpointSpec
	})
}

// removeInTwoSteps takes all sites from a service, and then brings them back without their guards.
func (m *guardsModel) removeInTwoSteps(client *Backend, name string) {
	sites := m.store.View().ServiceByName(name).Sites()
	for i := range sites {
		sites[i].Allow, sites[i].Auth, sites[i].AuthURL = "", "", ""
	}

	m.edit(m.backend, name, func(s *swarm.ServiceSpec) {
		siteguard.SetSites(s, nil)
		delete(s.Labels, state.LabelProbe)
	})
	m.edit(client, name, func(s *swarm.ServiceSpec) { siteguard.SetSites(s, sites) })
}

// taskPath is a path on a port of a service's tasks.
type taskPath struct {
	serviceID string
	port      uint16
	path      string
}

// way is a site or a published port at which anybody reaches a path.
type way struct {
	via, service string
	to           taskPath
	// isMeant is set if it has the option public or an address.
	isMeant bool
}

// portWatcher follows which paths have had a guard, by its own rules.
type portWatcher struct {
	*guardsModel
	guarded map[taskPath]bool
	before  []way
	// logged is the last description of the services.
	logged string
}

// check fails the test for a new way to a path that has had a guard, and has not been public since.
func (w *portWatcher) check(v state.View) {
	w.log(v)
	urls := w.serveURLs(v)
	ways := openWays(v, urls)

	for _, u := range urls {
		if u.site != nil && siteguard.IsGuarded(*u.site.Site) {
			w.guarded[taskPath{v.ServiceByName(u.site.Service).ID, u.site.Port, u.path}] = true
		}
	}
	maps.DeleteFunc(w.guarded, func(p taskPath, _ bool) bool { return isMadePublic(v.Service(p.serviceID).Sites(), p) })

	for _, now := range ways {
		wasOpen := slices.ContainsFunc(w.before, func(was way) bool { return was.via == now.via && was.to == now.to })
		if now.isMeant || wasOpen || !w.guarded[now.to] {
			continue
		}

		isReported := slices.ContainsFunc(siteguard.Of(v).Openings(), func(o siteguard.Opening) bool {
			return o.Service == now.service
		})
		if !hasFailed(v, now.service) || !isReported {
			w.t.Errorf("%s now reaches %s on port %d of %s, which has had a guard", now.via, now.to.path, now.to.port,
				now.service)
		}
	}
	w.before = ways
}

// isMadePublic reports whether one of a service's sites opens a path, and no other guards it on that domain.
func isMadePublic(sites []sitespec.Site, p taskPath) bool {
	covers := func(s sitespec.Site) bool { return s.Port == p.port && strings.HasPrefix(p.path, s.Path+"/") }
	return slices.ContainsFunc(sites, func(s sitespec.Site) bool {
		return s.Public && covers(s) && !slices.ContainsFunc(sites, func(o sitespec.Site) bool {
			return o.Host == s.Host && len(o.Path) >= len(s.Path) && covers(o) && siteguard.IsGuarded(o)
		})
	})
}

// hasFailed reports whether a service returns by itself to what ran a moment ago. That may reopen a way.
func hasFailed(v state.View, service string) bool {
	if u := v.ServiceByName(service).UpdateStatus; u != nil && u.State == swarm.UpdateStateRollbackStarted {
		return !strings.Contains(u.Message, "manually")
	}
	return slices.ContainsFunc(v.Deploys(testStack), func(d *state.Deploy) bool {
		return d.Unfinished() && d.Run.Failure != nil
	})
}

// log describes the services whenever they have changed.
func (w *portWatcher) log(v state.View) {
	var text string
	for _, s := range v.Services() {
		text += fmt.Sprintf("\n%s: %s; remembers %v", s.Spec.Name, sitespec.FormatSites(s.Sites()), s.GuardedPorts)
		for _, p := range state.PublishedTCP(s.Spec.EndpointSpec) {
			text += "; publishes " + s.Spec.Labels[state.LabelPublish+state.PortName(p)] + ":" + state.PortName(p)
		}
	}

	if text != w.logged {
		w.logged = text
		w.t.Log("the services are now:", text)
	}
}

// openWays returns the URLs without a guard, and the published ports.
func openWays(v state.View, urls []servedURL) (ways []way) {
	for _, u := range urls {
		if u.site == nil || u.site.Port == 0 || u.guards != nil {
			continue
		}

		isPublicAbove := func(o servedURL) bool {
			return o.site != nil && o.site.Public && o.site.Service == u.site.Service && strings.HasPrefix(u.url, o.url)
		}
		to := taskPath{v.ServiceByName(u.site.Service).ID, u.site.Port, u.path}
		ways = append(ways, way{u.site.Route(), u.site.Service, to, slices.ContainsFunc(urls, isPublicAbove)})
	}

	for _, s := range v.Services() {
		for _, p := range state.PublishedTCP(s.Spec.EndpointSpec) {
			address := s.Spec.Labels[state.LabelPublish+state.PortName(p)]
			if s.PendingDelete || address == "127.0.0.1" {
				continue
			}
			for _, path := range modelPaths {
				to := taskPath{s.ID, uint16(p.TargetPort), path}
				ways = append(ways, way{state.PortName(p), s.Spec.Name, to, address != ""})
			}
		}
	}
	return ways
}
