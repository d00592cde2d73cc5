package stack

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

func digestOf(letter string) string { return "sha256:" + strings.Repeat(letter, 64) }

// imageManager is a manager that knows one tag. A letter stands for an image.
type imageManager struct {
	// inRegistry is the registry's image. Without one, the registry fails with status, or does not have the tag.
	inRegistry string
	status     int
	// inSwarm is the managers' image, and origin is "built", "docker", "loaded" or "pulled".
	inSwarm, origin string
	// otherStack is the stack whose deploy has built inSwarm, if any. ownBuild is then the build of stack s.
	otherStack, ownBuild string
	// runs is the image of the deployed service s_web, or "".
	runs     string
	hasLogin bool

	tag   string
	asked atomic.Int32
}

func (m *imageManager) own() *registry.DistributionInspect {
	if m.inSwarm == "" {
		return nil
	}
	var found registry.DistributionInspect
	found.Descriptor.Digest = digest.Digest(digestOf(m.inSwarm))
	found.Descriptor.Annotations = map[string]string{api.AnnotationUnchecked: "no answer"}
	if m.origin != "pulled" {
		found.Descriptor.MediaType = api.MediaTypeLocal
	}
	if m.origin == "built" {
		found.Descriptor.Annotations[api.AnnotationUnpushed] = "true"
	}
	return &found
}

func (m *imageManager) deployed() (services []swarm.Service) {
	if m.runs == "" {
		return nil
	}
	s := swarm.Service{ServiceStatus: &swarm.ServiceStatus{RunningTasks: 1}}
	s.Spec.Name = "s_web"
	s.Spec.Labels = map[string]string{compose.LabelImage: m.tag}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: m.runs}
	return append(services, s)
}

func (m *imageManager) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var answer any = struct{}{}
	switch path := r.URL.Path; {
	case strings.HasSuffix(path, "/services"):
		answer = m.deployed()
	case strings.HasSuffix(path, api.RouteKnownTag.Path):
		known := api.KnownTag{Image: m.own()}
		name := r.FormValue(api.ParamImage)
		if name != m.tag && !strings.Contains(name, strings.Repeat(m.inSwarm, 12)) {
			known.Image = nil
		}
		if m.otherStack != "" && r.FormValue(api.ParamBuiltFor) == "s" {
			known.OtherStack = m.otherStack
			known.Image = (&imageManager{inSwarm: m.ownBuild, origin: "built"}).own()
		}
		if m.hasLogin {
			known.WithLogin = []string{"s_web"}
		}
		answer = known
	case strings.Contains(path, "/distribution/"):
		m.asked.Add(1)
		switch {
		case m.inRegistry != "":
			answer = map[string]any{"Descriptor": map[string]string{"digest": digestOf(m.inRegistry)}}
		case m.inSwarm != "":
			answer = m.own()
		default:
			w.WriteHeader(max(m.status, http.StatusNotFound))
		}
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// planImages makes a dry run's choices for a stack whose directory has a Dockerfile.
func (m *imageManager) planImages(t *testing.T, services string, o Options) (*stackPlan, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := os.WriteFile("Dockerfile", []byte("FROM scratch"), 0o600); err != nil {
		t.Fatal(err)
	}
	stack := loadServices(t, services)
	m.tag = stack.Service("web").Spec.Labels[compose.LabelImage]

	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })

	p := &command.Program{Out: io.Discard, Err: io.Discard, Manager: node}
	if o.Resolve == "" {
		o.Resolve = ResolveAlways
	}
	plan := newPlan(p, node, stack, &o)
	if err := checkBuilds(t.Context(), p, node, stack, &o); err != nil {
		return nil, err
	}

	plan.have = &stackState{services: map[string]swarm.Service{}}
	var have *swarm.ServiceSpec
	for _, s := range m.deployed() {
		plan.have.services[s.Spec.Name] = s
		have = &s.Spec
	}
	return plan, plan.chooseImage(t.Context(), stack.Service("web"), have)
}

func TestImageOfService(t *testing.T) {
	const (
		alone, both, named = "build: .", "build: ., image: acme/web:1", "image: acme/web:1"
		builtAlone, built  = "s-web:latest-aaaaaaaaaaaa", "acme/web:1-aaaaaaaaaaaa"
		builds, unchecked  = "a build", "cannot be checked"
		withoutFiles       = "build: app, image: acme/web:1"
		down               = http.StatusInternalServerError
	)
	pinned := func(letter string) string { return "acme/web:1@" + digestOf(letter) }
	staging := func(ownBuild string) *imageManager {
		return &imageManager{inSwarm: "b", origin: "built", otherStack: "staging", ownBuild: ownBuild}
	}
	for name, c := range map[string]struct {
		web     string
		o       Options
		m       *imageManager
		want    string
		offline bool
	}{
		"only a build section": {
			web: alone, m: &imageManager{runs: builtAlone, inRegistry: "c"}, want: builds, offline: true,
		},
		"--no-build takes the newest build": {
			web: alone, o: Options{noBuild: true}, want: "s-web:latest@" + digestOf("b"), offline: true,
			m: &imageManager{runs: builtAlone, inSwarm: "b", origin: "built", inRegistry: "c"},
		},
		"--no-build keeps the newest build": {
			web: alone, o: Options{noBuild: true}, want: builtAlone,
			m: &imageManager{runs: builtAlone, inSwarm: "a", origin: "built"},
		},
		"--no-build without a build": {
			web: alone, o: Options{noBuild: true}, m: &imageManager{inRegistry: "c"}, want: "leave out --no-build",
		},
		"both flags": {web: alone, o: Options{noBuild: true, build: true}, m: &imageManager{}, want: "contradict"},
		"the dashboard": {
			web: alone, o: Options{Sealed: true}, m: &imageManager{runs: builtAlone}, want: builtAlone,
		},
		"a checkout without the context": {
			web: "build: app", m: &imageManager{inSwarm: "b", origin: "built"}, want: "add --no-build",
		},
		"--no-build without the context": {
			web: "build: app", o: Options{noBuild: true}, want: "s-web:latest@" + digestOf("b"),
			m: &imageManager{inSwarm: "b", origin: "built"},
		},
		"a misspelled Dockerfile": {
			web: "build: {dockerfile: Dockerfil}", m: &imageManager{runs: builtAlone}, want: "add --no-build",
		},

		"a public project":       {web: both, m: &imageManager{inRegistry: "c"}, want: pinned("c")},
		"its next version":       {web: both, m: &imageManager{runs: pinned("b"), inRegistry: "c"}, want: pinned("c")},
		"its registry is down":   {web: both, m: &imageManager{runs: pinned("b"), status: down}, want: pinned("b")},
		"it is built on request": {web: both, o: Options{build: true}, m: &imageManager{inRegistry: "c"}, want: builds},
		"a name in no registry": {
			web: both, m: &imageManager{runs: built, inSwarm: "a", origin: "built"}, want: builds,
		},
		"built by Compose": {web: both, m: &imageManager{inSwarm: "a", origin: "docker"}, want: builds},
		"loaded":           {web: both, m: &imageManager{inSwarm: "a", origin: "loaded"}, want: builds},
		"loaded, with pull_policy: never": {
			web: both + ", pull_policy: never", m: &imageManager{inSwarm: "a", origin: "loaded"}, want: builds,
		},
		"loaded and running, with --resolve-image changed": {
			web: both, o: Options{Resolve: resolveChanged}, want: builds,
			m: &imageManager{runs: pinned("a"), inSwarm: "a", origin: "loaded"},
		},
		"loaded, without the context": {
			web: withoutFiles, m: &imageManager{inSwarm: "a", origin: "loaded"}, want: "add --no-build",
		},
		"loaded, with --no-build": {
			web: withoutFiles, o: Options{noBuild: true}, m: &imageManager{inSwarm: "a", origin: "loaded"},
			want: pinned("a"),
		},
		"only docker can build it": {
			web: "build: {ssh: [default]}, " + named, m: &imageManager{inSwarm: "a", origin: "docker"},
			want: "add --no-build",
		},

		"CI has only the Compose file": {web: withoutFiles, m: &imageManager{inRegistry: "c"}, want: pinned("c")},
		"CI during an outage": {
			web: withoutFiles, m: &imageManager{runs: pinned("b"), status: down}, want: pinned("b"),
		},
		"CI during an outage, with a pulled image": {
			web: withoutFiles, m: &imageManager{inSwarm: "b", origin: "pulled"}, want: pinned("b"),
		},
		"CI without a login": {
			web: withoutFiles, m: &imageManager{status: http.StatusForbidden}, want: "add --with-registry-auth",
		},

		"staging's build, without the context": {web: withoutFiles, m: staging("a"), want: "not a directory"},
		"staging's build, with --no-build": {
			web: both, o: Options{noBuild: true}, m: staging("a"), want: pinned("a"),
		},
		"staging's build, with --resolve-image never": {
			web: both, o: Options{noBuild: true, Resolve: resolveNever}, m: staging("a"), want: pinned("a"),
		},
		"staging's build, in the dashboard": {web: both, o: Options{Sealed: true}, m: staging("a"), want: pinned("a")},
		"only staging's build": {
			web: both, o: Options{noBuild: true}, m: staging(""), want: "is from stack staging",
		},
		"only staging's build, in the dashboard": {
			web: both, o: Options{Sealed: true}, m: staging(""), want: "run `meshswarm deploy`",
		},
		"staging's build, without a build section": {
			web: named + ", pull_policy: never", m: staging("a"), want: pinned("b"),
		},

		"the build was pushed":  {web: both, m: &imageManager{runs: built, inRegistry: "a"}, want: builds},
		"back to an older push": {web: both, m: &imageManager{runs: built, inRegistry: "c"}, want: "would replace"},
		"from a pinned build": {
			web: both, want: "would replace",
			m: &imageManager{runs: pinned("a"), inSwarm: "a", origin: "built", inRegistry: "c"},
		},

		"pull_policy: always": {
			web: both + ", pull_policy: always", m: &imageManager{runs: built, inRegistry: "c"}, want: pinned("c"),
		},
		"pull_policy: build": {
			web: both + ", pull_policy: build", m: &imageManager{inRegistry: "c"}, want: builds, offline: true,
		},
		"pull_policy: never": {
			web: named + ", pull_policy: never", want: pinned("a"), offline: true,
			m: &imageManager{inSwarm: "a", origin: "built", inRegistry: "c"},
		},
		"pull_policy: never, without an image": {
			web: named + ", pull_policy: never", m: &imageManager{inRegistry: "c"}, want: "may not pull it",
		},

		"an outage and a hotfix":  {web: named, m: &imageManager{runs: pinned("b"), status: down}, want: pinned("b")},
		"an outage and a new tag": {web: named, m: &imageManager{status: down}, want: "--resolve-image never"},
		"an outage and a login": {
			web: named, m: &imageManager{runs: pinned("b"), hasLogin: true, status: down},
			want: "--resolve-image changed",
		},
		"an outage, a login and a pulled image": {
			web: named, want: unchecked,
			m: &imageManager{runs: pinned("b"), hasLogin: true, inSwarm: "b", origin: "pulled"},
		},
		"an outage and pull_policy: always": {
			web: named + ", pull_policy: always", m: &imageManager{runs: pinned("b")}, want: unchecked,
		},
		"--resolve-image changed": {
			web: named, o: Options{Resolve: resolveChanged}, want: pinned("b"), offline: true,
			m: &imageManager{runs: pinned("b"), hasLogin: true, status: down},
		},
	} {
		t.Run(name, func(t *testing.T) {
			plan, err := c.m.planImages(t, "web: {"+c.web+"}", c.o)
			got := fmt.Sprint(err)
			if err == nil {
				web := plan.stack.Service("web")
				got = imageOfSpec(web.Spec)
				if plan.o.builds(web) {
					got = builds
				}
			}
			isRefusal := err != nil && !strings.Contains(c.want, ":") && c.want != builds
			if got != c.want && !(isRefusal && strings.Contains(got, c.want)) {
				t.Errorf("the service gets %q, want %q", got, c.want)
			}
			if n := c.m.asked.Load(); c.offline && n > 0 {
				t.Errorf("the registry got %d requests, want none", n)
			}
		})
	}
}

func TestMissingImagesAreNamedAtOnce(t *testing.T) {
	plan, _ := (&imageManager{}).planImages(t,
		"web: {image: acme/web:1, pull_policy: never}, db: {image: acme/db:1, pull_policy: never}", Options{})
	got := fmt.Sprint(plan.chooseImages(t.Context()))
	if !strings.Contains(got, "the image acme/web:1") || !strings.Contains(got, "the image acme/db:1") {
		t.Errorf("the error is %q, want both images", got)
	}
}

// The managers refuse all of a deployer's unshared images, so none of them may end the deploy before that.
func TestUnsharedImageIsLeftToManagers(t *testing.T) {
	m := &imageManager{status: http.StatusInternalServerError}
	plan, _ := m.planImages(t, "web: {image: acme/web:1}", Options{Resolve: resolveNever})
	plan.o.deployer = true
	plan.o.Resolve = ResolveAlways
	if err := plan.chooseImages(t.Context()); err != nil {
		t.Errorf("the command refuses the image itself: %v", err)
	}
}

// A checkout without the contexts does not miss the base of an image that it does not build.
func TestBaseOfImageThatIsNotBuilt(t *testing.T) {
	const services = `web: {image: acme/web:1, build: {context: app, additional_contexts: {base: "service:base"}}},
		base: {build: base, profiles: [build]}`
	if _, err := (&imageManager{inRegistry: "c"}).planImages(t, services, Options{}); err != nil {
		t.Errorf("with the image in a registry: %v", err)
	}
	m := &imageManager{inSwarm: "a", origin: "built"}
	if _, err := m.planImages(t, services, Options{noBuild: true}); err != nil {
		t.Errorf("with --no-build: %v", err)
	}
}

// A deploy of some services builds the images that they need, whichever service has the build section.
func TestNeededBuilders(t *testing.T) {
	stack := loadServices(t, `web: {build: ., image: app}, base: {build: .}, tools: {build: .}, other: {build: .},
		worker: {image: app, pre_start: [{image: s-tools, command: migrate}]}`)
	stack.Service("web").Build.Contexts = map[string]string{"base": compose.ServiceContext + "base"}

	o := buildingAll(stack)
	o.chosen = map[string]bool{"worker": true}
	var got []string
	for _, s := range neededBuilders(stack, o) {
		got = append(got, s.Key)
	}
	if want := "base tools web"; strings.Join(got, " ") != want {
		t.Errorf("the deploy of worker builds %v, want %s", got, want)
	}
}

func TestImageOfHook(t *testing.T) {
	const runs, oldBuild, newBuild = "acme/web:1", "s-tools:latest-aaaaaaaaaaaa", "s-tools:latest-bbbbbbbbbbbb"
	moved := "acme/db:1@" + digestOf("c")
	for name, c := range map[string]struct{ hook, had, built, want string }{
		"a new hook gets the build":          {hook: "s-tools", built: oldBuild, want: oldBuild},
		"a deployed tag restarts nothing":    {hook: "s-tools", had: "s-tools", built: oldBuild, want: "s-tools"},
		"until its build changes":            {hook: "s-tools", had: "s-tools", built: newBuild, want: newBuild},
		"a registry's tag restarts nothing":  {hook: "acme/db:1", had: "acme/db:1", want: "acme/db:1"},
		"a pinned hook follows its registry": {hook: "acme/db:1", had: "acme/db:1@" + digestOf("b"), want: moved},
	} {
		t.Run(name, func(t *testing.T) {
			m := &imageManager{runs: runs + "@" + digestOf("c"), inRegistry: "c"}
			plan, err := m.planImages(t, fmt.Sprintf("web: {image: %s, pre_start: [{image: %s, command: migrate}]}",
				runs, c.hook), Options{})
			if err != nil {
				t.Fatal(err)
			}
			plan.o.byName = map[string]*buildable{
				fullName("s-tools"): {source: fromBuild, deployed: oldBuild, built: c.built},
			}
			if c.had != "" {
				plan.have.services["s_web"].Spec.Labels[state.LabelPreStart] = fmt.Sprintf(
					`[{"image": %q, "command": ["migrate"]}]`, c.had)
			}

			web := plan.stack.Service("web")
			if err := plan.pinHooks(t.Context(), web); err != nil {
				t.Fatal(err)
			}
			if got := state.PreStartHooks(&web.Spec)[0].Image; got != c.want {
				t.Errorf("the hook gets %s, want %s", got, c.want)
			}
		})
	}
}
