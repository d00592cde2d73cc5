package control

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// TestGuardsModel makes random deploys, rollbacks, updates and removals, as our command and Docker's do. After each
// commit, it looks at the sites as a node does: a URL that had a guard has it still, unless its site is public. And
// no site or published port newly reaches a path that has had a guard on its port, unless somebody has said so.
func TestGuardsModel(t *testing.T) {
	seeds := 3
	if os.Getenv("MESHSWARM_TEST_LONG") != "" {
		seeds = 60
	}

	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				m := &guardsModel{world: w, rand: rand.New(rand.NewPCG(seed, 0)), domain: "x.test"}
				if seed%3 == 2 {
					m.domain = "x.internal"
				}
				defer w.start(m.watchGuards)()

				for i := 0; i < 20 && !t.Failed(); i++ {
					m.change()
				}
				w.settle()
			})
		})
	}
}

var (
	modelServices = []string{"a", "b", "c"}
	modelRoutes   = []string{"*.%s", "w.%s", "w.%s/p", "w.%s/p/q", "w.%s/r", "v.%s/p", "%s", "www.other.%s"}
	modelPaths    = []string{"/", "/p/", "/p/q/", "/r/"}
	// modelPorts are the ways to publish a service's port 80.
	modelPorts   = []string{"", "", "", " port=%d", " port=%d at=127.0.0.1", " port=%d at=0.0.0.0"}
	modelOptions = []string{
		":80", ":80", ":80", ":80,auth=users", ":80,auth=admins", ":80,allow=10.0.0.0/8", ":80,auth-url=http://login",
		":80,auth=users,allow=10.0.0.0/8", ":80,public", ":80,public", ",status=404", ",redirect=elsewhere.test",
		":81", ":81,auth=users",
	}
)

type guardsModel struct {
	*world
	rand   *rand.Rand
	domain string
	// files are the services of the deploys that were accepted.
	files []string
}

func pick[T any](m *guardsModel, all []T) T { return all[m.rand.IntN(len(all))] }

// change makes one change. Most errors are refusals, which are as good as a change that keeps the guards.
func (m *guardsModel) change() {
	name := pick(m, append(modelServices, "other"))
	docker := *m.backend
	docker.isOtherClient = true
	client := pick(m, []*Backend{m.backend, &docker})

	switch n := m.rand.IntN(15); {
	case n >= 14:
		m.publish(client, name)
	case n >= 12:
		m.removeInTwoSteps(client, name)
	case n < 4:
		m.deploy()
	case n < 5 && m.files != nil:
		defer m.checkStillPrivate(m.serveURLs(m.store.View()))
		file := pick(m, m.files)
		if _, err := m.submit(file, "rollback", "prune"); err == nil {
			m.t.Log("rollback: ", file)
			m.settle()
		}
	case n < 6:
		_ = client.RemoveService(name)
	case n < 8:
		defer m.checkStillPrivate(m.serveURLs(m.store.View()))
		_ = m.rollBackService(name)
	default:
		m.update(client, name)
	}
	m.pass(time.Second)
}

// deploy tries files until the leader accepts one. No guard may then make it fail, and it ends with the file's sites,
// or says which guard stays.
func (m *guardsModel) deploy() {
	for range 200 {
		file := m.randomFile()
		if _, err := m.submit(file, "prune", pick(m, []string{"safe", "unsafe"})); err != nil {
			continue
		}
		m.t.Log("deploy: ", file)
		m.files = append(m.files, file)
		m.settle()

		d := m.history()[len(m.history())-1]
		if strings.Contains(d.Error, "would lose") && m.store.View().ServiceByName("other") == nil {
			m.t.Errorf("the deploy was refused halfway: %s", d.Error)
		}
		hasKeptGuard := slices.ContainsFunc(d.Run.Messages, func(m state.DeployMessage) bool {
			return strings.Contains(m.Text, "deploy it with the option public")
		})
		if d.Outcome != state.DeploySucceeded || hasKeptGuard {
			return
		}

		request, _ := parseServices(file)
		for _, want := range request.Services {
			got := m.store.View().ServiceByName(want.Spec.Name).Sites()
			if !slices.Equal(got, state.SitesOf(want.Spec.Labels)) {
				m.t.Errorf("service %s has the sites %s after its deploy", want.Spec.Name, sitespec.FormatSites(got))
			}
		}
		for _, o := range siteguard.Of(m.store.View()).Openings() {
			// A service may also remember a guard that one of its paths has had only while the deploy ran.
			if o.Stack == testStack && strings.Contains(o.Why.String(), "is guarded at") {
				m.t.Errorf("after a deploy that was accepted, %v", o.Err())
			}
		}
		return
	}
}

// randomFile returns services that share some of the routes, and may wait for each other or crash.
func (m *guardsModel) randomFile() string {
	var lines []string
	for _, i := range m.rand.Perm(len(modelServices))[m.rand.IntN(2):] {
		line := modelServices[i] + "=" + pick(m, []string{"app:1", "app:1", "app:2", "app:2", "app:3", "app:crash"})
		if len(lines) > 0 && m.rand.IntN(2) == 0 {
			line += " after=" + lines[0][:1]
		}
		lines = append(lines, line+m.randomPort(modelServices[i]))
	}

	taken := m.store.View().ServiceByName("other").Sites()
	for _, pattern := range modelRoutes {
		route := fmt.Sprintf(pattern, m.domain)
		isTaken := slices.ContainsFunc(taken, func(s sitespec.Site) bool { return s.Route() == route })
		if !isTaken && m.rand.IntN(3) > 0 {
			lines[m.rand.IntN(len(lines))] += " site=" + route + pick(m, modelOptions) + ",http"
		}
	}
	return strings.Join(lines, "; ")
}

// update adds, replaces or removes a site of a service, which it creates if need be. The service "other" is in another
// stack. An update may fail, and be rolled back by the scheduler.
func (m *guardsModel) update(client *Backend, name string) {
	site, err := sitespec.ParseSite(fmt.Sprintf(pick(m, modelRoutes), m.domain) + pick(m, modelOptions) + ",http")
	m.must(err)

	s, err := client.GetService(name, false)
	if err != nil {
		request, _ := parseServices(name + "=app:1 site=" + site.String())
		spec := request.Services[0].Spec
		if name == "other" {
			spec.Labels[state.LabelStack] = "t"
		}
		_, _ = client.CreateService(spec, "", false)
		return
	}

	spec := deploy.CloneSpec(s.Spec)
	sites := state.SitesOf(spec.Labels)
	if len(sites) > 0 && m.rand.IntN(3) == 0 {
		siteguard.SetSites(&spec, sites[1:])
	} else {
		siteguard.SetSites(&spec, sitespec.MergeSites(sites, site))
	}

	fails := m.rand.IntN(3) == 0
	if fails {
		spec.TaskTemplate.ContainerSpec.Image = "app:missing"
		spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, FailureAction: swarm.UpdateFailureActionRollback}
	}

	_, err = client.UpdateService(s.ID, s.Version.Index, spec, swarm.ServiceUpdateOptions{}, false)
	m.t.Logf("update of %s to %s: %v", name, spec.Labels[state.LabelWeb], err)
	if fails {
		m.pass(10 * time.Second)
	}
}

// watchGuards compares the guards of some URLs before and after each commit.
func (m *guardsModel) watchGuards(ctx context.Context) {
	var before []servedURL
	ports := portWatcher{guardsModel: m, guarded: map[taskPath]bool{}}
	_ = m.store.Follow(ctx, func(v state.View) { before = m.serveURLs(v) }, func(commits []state.Commit) {
		for _, c := range commits {
			ports.check(c.View)

			after := m.serveURLs(c.View)
			for i, was := range before {
				if now := after[i]; was.opensTo(now) {
					m.t.Errorf("%s was served by %s of %s with %q, and now by %s of %s with %q", now.url, was.site,
						was.site.Service, was.guards, now.site, now.site.Service, now.guards)
				}
			}
			before = after
		}
	})
}

// checkStillPrivate checks that a rollback has opened no private site to the internet.
func (m *guardsModel) checkStillPrivate(before []servedURL) {
	for i, now := range m.serveURLs(m.store.View()) {
		was := before[i]
		isOpen := now.site != nil && now.site.Public && now.guards == nil
		if was.isPrivate && isOpen && was.site.Route() == now.site.Route() {
			m.t.Errorf("%s was private, and a rollback has given it the site %s", now.url, now.site)
		}
	}
}

// servedURL is what a node does with the requests for a URL. site is nil if it has none.
type servedURL struct {
	url       string
	path      string
	site      *sitespec.ServiceSite
	guards    []string
	isPrivate bool
	// isBelowWildcard is set if the URL's host has sites of its own, but no whole one.
	isBelowWildcard bool
}

// opensTo reports whether requests reach a task that did not before, although nobody has written public.
func (was servedURL) opensTo(now servedURL) bool {
	if was.site == nil || now.site == nil || now.site.Port == 0 || now.site.Public {
		return false
	}

	// A whole host inherits nothing from a wildcard.
	isOtherSite := was.site.Host != now.site.Host && was.site.Service != now.site.Service
	if isOtherSite || (was.isBelowWildcard && !now.isBelowWildcard && !now.site.Wildcard()) {
		return false
	}
	return slices.ContainsFunc(was.guards, func(option string) bool { return !slices.Contains(now.guards, option) })
}

// serveURLs finds the sites of some URLs in the assignments of a node, without package siteguard.
func (m *guardsModel) serveURLs(v state.View) (urls []servedURL) {
	var served []sitespec.ServiceSite
	v.ServedSites(func(s *state.Service, site sitespec.Site) {
		served = append(served, sitespec.ServiceSite{
			Service: s.Spec.Name, Site: &site, Stack: s.Spec.Labels[state.LabelStack],
			Legacy: v.AssignedWeb(s).IsLegacy(site),
		})
	})
	guards := sitespec.GuardsOf(served)

	for _, prefix := range []string{"u.", "v.", "w.", "", "www.other."} {
		name := prefix + m.domain
		host := name
		if !slices.ContainsFunc(served, func(s sitespec.ServiceSite) bool { return s.Host == name }) {
			_, parent, _ := strings.Cut(name, ".")
			host = "*." + parent
		}
		isWhole := slices.ContainsFunc(served, func(s sitespec.ServiceSite) bool { return s.Route() == host })

		for _, path := range modelPaths {
			u := servedURL{url: name + path, path: path, isBelowWildcard: !isWhole}
			for i, s := range served {
				isLonger := u.site == nil || len(s.Path) > len(u.site.Path)
				if s.Host == host && strings.HasPrefix(path, s.Path+"/") && isLonger {
					u.site, u.guards = &served[i], guardNames(guards[i])
					u.isPrivate = guards[i].Clients != sitespec.AnyClients
				}
			}
			urls = append(urls, u)
		}
	}
	return urls
}

func guardNames(g sitespec.Guards) (names []string) {
	for name, from := range map[string]*sitespec.ServiceSite{"allow": g.Allow, "auth": g.Auth, "auth-url": g.AuthURL} {
		if from != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
