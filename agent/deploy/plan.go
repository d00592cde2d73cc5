package deploy

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// What a step does.
const (
	Create = "create"
	Update = "update"
	Remove = "remove"
	Keep   = "keep"
	// Move announces that routes change their services, and SetSites is one part of that.
	Move     = "move"
	SetSites = "set-sites"
	// Gate only waits for its conditions. Verify waits for the verdict on all services.
	Gate   = "gate"
	Verify = "verify"
)

// What a step is about.
const (
	KindService = "service"
	KindSite    = "site"
	KindSecret  = "secret"
	KindConfig  = "config"
)

// ModeError refuses a deploy that would change the mode of a service.
type ModeError struct {
	Service    string
	Have, Want state.ServiceMode
}

func (e *ModeError) Error() string {
	return fmt.Sprintf("service %s is %s, and the file says %s: the mode of a service cannot be changed; remove it "+
		"first with `meshswarm service rm %[1]s`", e.Service, strings.ReplaceAll(string(e.Have), "-", " "),
		strings.ReplaceAll(string(e.Want), "-", " "))
}

// listed is a service that the Compose files list. spec is the wanted spec, and have is the swarm's service of that
// name, or nil.
type listed struct {
	state.ListedService
	spec *swarm.ServiceSpec
	have *Service
	// sites replaces its LabelWeb until routes have moved.
	sites *string
}

// planner orders the steps of a deploy.
type planner struct {
	d       *state.Deploy
	sw      *Swarm
	listed  []*listed
	byName  map[string]*listed
	removed []*Service
	steps   []state.DeployStep
}

// Plan computes the steps of a deploy, and adds the stack's unlisted services that stay to d.Services. The services
// with pre_start hooks come first, after their dependencies. The others wait until the hooks have succeeded. Routes
// move between services last.
func Plan(d *state.Deploy, sw *Swarm) error {
	p := &planner{d: d, sw: sw, byName: map[string]*listed{}}
	if err := p.sortServices(); err != nil {
		return err
	}
	if err := checkAddresses(d.Services); err != nil {
		return err
	}
	first, hooks := p.beforeHooks()
	moves := p.planHandover(first)
	for i, s := range first {
		p.addService(s)
		// The scheduler lets updates wait for each other's hooks, but not for those of a new service.
		migrates := func(o *listed) bool { return o.hooked() && !o.have.neverRan() }
		if s.hooked() && s.have.neverRan() && slices.ContainsFunc(first[i+1:], migrates) {
			p.addGate(s.Name)
		}
	}
	var unneeded []state.DeployStep
	if !Undoes(d) {
		// Other sites may rely on a service's guards until the new ones are there.
		unneeded = p.removals(func(s *Service) bool { return !moves.gives(s.Spec.Name) && !hasGuards(&s.Spec) })
	}
	if len(hooks) == 0 {
		p.steps = append(unneeded, p.steps...) // as Docker does
	} else {
		p.awaitTogether(first)
		p.addGate(hooks...)
		p.steps = append(p.steps, unneeded...)
	}
	for _, s := range p.listed {
		if !slices.Contains(first, s) && !moves.late[s.Name] {
			p.addService(s)
		}
	}
	moves.addSteps()
	for _, s := range p.listed {
		if moves.late[s.Name] {
			p.addService(s)
		}
	}
	cleanUp := append(p.removals(func(*Service) bool { return true }), d.Run.Unused...)
	verify := []state.DeployStep{{Do: Verify}}
	if Undoes(d) {
		d.Run.Steps = slices.Concat(p.steps, verify, cleanUp)
	} else {
		d.Run.Steps = slices.Concat(p.steps, cleanUp, verify)
	}
	return nil
}

// Undoes reports whether a deploy is of the kind that undoes itself if it fails. It prunes only after its success.
func Undoes(d *state.Deploy) bool { return d.Safe && d.Restores == 0 }

// sortServices finds the services that are listed, those that are removed, and those that stay as they are.
func (p *planner) sortServices() error {
	run := p.d.Run
	if len(p.d.Services) != len(run.Listed) {
		return errors.New("the deploy does not list each of its services")
	}
	for i, l := range run.Listed {
		s := &listed{ListedService: l, spec: new(p.d.Services[i].Spec), have: p.sw.Services[l.Name]}
		if s.have != nil && state.ModeOf(s.have.Spec.Mode) != state.ModeOf(s.spec.Mode) {
			return &ModeError{l.Name, state.ModeOf(s.have.Spec.Mode), state.ModeOf(s.spec.Mode)}
		}
		p.listed = append(p.listed, s)
		p.byName[l.Name] = s
	}
	for _, s := range p.sw.sorted() {
		switch {
		case p.byName[s.Spec.Name] != nil:
		case run.Prune || slices.Contains(run.Remove, s.Spec.Name):
			p.removed = append(p.removed, s)
		default:
			p.d.Services = append(p.d.Services, Unlisted(s.Spec))
		}
	}
	return nil
}

// Unlisted returns the history's entry for a service that a deploy does not list.
func Unlisted(spec swarm.ServiceSpec) state.DeployedService {
	return state.DeployedService{Spec: CloneSpec(spec), Once: state.ModeOf(spec.Mode).Job() && !state.Scheduled(&spec)}
}

// CloneSpec returns a copy that shares nothing with spec.
func CloneSpec(spec swarm.ServiceSpec) (out swarm.ServiceSpec) {
	text, err := json.Marshal(spec)
	if err != nil || json.Unmarshal(text, &out) != nil {
		panic("a service's spec is plain data")
	}
	return out
}

// NextSpec returns the spec that a deploy gives a service whose present spec is have, which may be nil. The result is
// want with the present ForceUpdate counter, and with the present number of replicas if want sets none. sites, unless
// it is nil, replaces the label with the sites.
func NextSpec(want swarm.ServiceSpec, have *swarm.ServiceSpec, sites *string) swarm.ServiceSpec {
	if have != nil {
		want.TaskTemplate.ForceUpdate = have.TaskTemplate.ForceUpdate
		state.KeepProjectBinds(&want, have)
		omitsReplicas := want.Mode.Replicated != nil && want.Mode.Replicated.Replicas == nil
		if omitsReplicas && have.Mode.Replicated != nil {
			want.Mode.Replicated = have.Mode.Replicated
		}
	}
	if sites != nil {
		siteguard.SetSites(&want, state.SitesOf(map[string]string{state.LabelWeb: *sites}))
	}
	return want
}

func (s *listed) hooked() bool { return len(state.PreStartHooks(s.spec)) > 0 }

// addGate adds a step that waits for the hooks of services.
func (p *planner) addGate(services ...string) {
	step := state.DeployStep{Do: Gate}
	for _, name := range services {
		step.After = append(step.After, state.Condition{Service: name, Is: HooksPassed})
	}
	p.steps = append(p.steps, step)
}

// awaitTogether makes the first updated service with hooks also wait for the dependencies of the later services with
// hooks, if those dependencies are deployed before it. Otherwise its hooks could end before the scheduler knows of the
// other updates.
func (p *planner) awaitTogether(first []*listed) {
	i := slices.IndexFunc(first, func(s *listed) bool { return s.hooked() && p.stepOf(s.Name).Do == Update })
	if i < 0 {
		return
	}
	step := p.stepOf(first[i].Name)
	for _, s := range first[i+1:] {
		for _, c := range s.After {
			if s.hooked() && slices.Contains(first[:i], p.byName[c.Service]) {
				step.After = append(slices.Clip(step.After), c)
			}
		}
	}
}

// removals returns the steps that remove the services in p.removed that due selects, unless they already have a step.
func (p *planner) removals(due func(*Service) bool) (steps []state.DeployStep) {
	for _, s := range p.removed {
		if p.stepOf(s.Spec.Name) != nil || !due(s) {
			continue
		}
		steps = append(steps, state.DeployStep{Do: Remove, Kind: KindService, Name: s.Spec.Name})
		renamed := slices.ContainsFunc(p.listed, func(o *listed) bool {
			return o.have.neverRan() && SharesData(&s.Spec, o.spec)
		})
		if renamed { // its files must not have two writers
			stopped := state.Condition{Service: s.Spec.Name, Is: gone}
			steps = append(steps, state.DeployStep{Do: Gate, After: []state.Condition{stopped}})
		}
	}
	return steps
}

// addService adds the step for a service, after the removals of those that are in its way.
func (p *planner) addService(s *listed) {
	var have *swarm.ServiceSpec
	if s.have != nil {
		have = &s.have.Spec
	}
	next := NextSpec(*s.spec, have, s.sites)
	p.steps = append(p.steps, p.removals(func(old *Service) bool { return InTheWay(&old.Spec, &next) })...)
	step := state.DeployStep{Do: Create, Kind: KindService, Name: s.Name, After: s.After, Sites: s.sites}
	if have != nil {
		step.Do = Update
		step.Version = s.have.Version.Index
		step.Restart = s.have.LacksFiles && s.have.canRestart() && !p.isLeftAlone(s)
		if len(Diff(*have, next)) == 0 {
			step.Why = p.whyResumed(s.have)
			if step.Restart {
				step.Why = cmp.Or(step.Why, "its volume has another version of the project's files")
			}
			if step.Why == "" {
				step.Do, step.After = Keep, nil
			}
		}
	}
	p.steps = append(p.steps, step)
}

// InTheWay reports whether a service has to be removed before another one can get its spec: they need the same port,
// fixed address, files or route.
func InTheWay(old, next *swarm.ServiceSpec) bool {
	had := state.SitesOf(old.Labels)
	hadDefault := slices.ContainsFunc(had, func(s sitespec.Site) bool { return s.Default })
	takesRoute := slices.ContainsFunc(state.SitesOf(next.Labels), func(site sitespec.Site) bool {
		takesDefault := site.Default && hadDefault
		return !site.Standby && (serves(had, site) || takesDefault)
	})
	return takesRoute || sharesPort(old, next) || sharesAddress(old, next) || SharesData(old, next)
}

// whyResumed returns why a service is updated although its spec stays the same, or "".
func (p *planner) whyResumed(s *Service) string {
	switch {
	case p.d.Restores != 0:
	case s.pausedByHook():
		return "its pre_start is tried again"
	case s.updateIs(swarm.UpdateStatePaused):
		return "its paused update is resumed"
	case s.updateIs(swarm.UpdateStateRollbackPaused):
		return "its paused rollback is resumed"
	}
	return ""
}

// stepOf returns the step that creates, updates, keeps or removes a service, or nil.
func (p *planner) stepOf(service string) *state.DeployStep {
	for i, s := range p.steps {
		if s.Kind == KindService && s.Name == service && s.Do != SetSites {
			return &p.steps[i]
		}
	}
	return nil
}
