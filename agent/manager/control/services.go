package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// GetServices implements swarm.Backend.
func (b *Backend) GetServices(opts swarm.ServiceListOptions) ([]swarm.Service, error) {
	_, v, err := b.View()
	if err != nil {
		return nil, err
	}
	f := opts.Filters
	if err := checkFilters(f, set("id", "label", "mode", "name", "runtime")); err != nil {
		return nil, err
	}
	out := []swarm.Service{}
	for _, s := range v.Services() {
		if !visibleService(s) || !matchService(f, s) {
			continue
		}
		svc := shownService(v, s)
		if opts.Status {
			svc.ServiceStatus = serviceStatus(v, s)
		}
		out = append(out, svc)
	}
	return out, nil
}

// matchService applies Docker's service filters.
func matchService(f filters.Args, s *state.Service) bool {
	return matchPrefix(f, "name", s.Spec.Name) &&
		matchPrefix(f, "id", s.ID) &&
		matchLabels(f, "label", shownLabels(s)) &&
		matchAny(f, "mode", string(state.ModeOf(s.Spec.Mode))) &&
		matchAny(f, "runtime", string(swarm.RuntimeContainer))
}

// GetService implements swarm.Backend.
func (b *Backend) GetService(id string, insertDefaults bool) (swarm.Service, error) {
	_, v, err := b.View()
	if err != nil {
		return swarm.Service{}, err
	}
	s, err := FindService(v, id)
	if err != nil {
		return swarm.Service{}, err
	}
	out := shownService(v, s)
	if insertDefaults {
		out.Spec = validate.WithDefaults(out.Spec)
	}
	return out, nil
}

// CreateService implements swarm.Backend.
func (b *Backend) CreateService(
	spec swarm.ServiceSpec, encodedAuth string, queryRegistry bool,
) (*swarm.ServiceCreateResponse, error) {
	if _, err := b.Manager(); err != nil {
		return nil, err
	}
	auth, err := validate.RegistryAuth(encodedAuth)
	if err != nil {
		return nil, err
	}
	b.noteLogin(auth)
	spec, err = validate.Service(spec)
	if err != nil {
		return nil, err
	}
	var out swarm.ServiceCreateResponse
	if queryRegistry {
		out.Warnings = warnings(b.pinImage(&spec, auth))
	}
	out.Warnings = append(out.Warnings, validate.Warnings(&spec)...)
	id := state.NewID()
	var notes []string
	err = b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		s := &state.Service{ID: id, Spec: spec, SpecVersion: 1, RegistryAuth: auth}
		if state.Scheduled(&spec) {
			s.JobStatus = &swarm.JobStatus{}
		} else if state.ModeOf(spec.Mode).Job() {
			s.JobStatus = &swarm.JobStatus{LastExecution: b.Now()}
		}
		if err := b.checkService(v, s, nil); err != nil {
			return nil, err
		}
		shared, err := b.admitService(v, &s.Spec, false)
		if err != nil {
			return nil, err
		}
		s.Machine = b.newMachineRule(s)
		b.planHooks(s, nil, false)
		s.Deploy = b.deployOf(s, nil)
		notes = slices.Concat(volumeWarnings(v, s, nil), siteWarnings(v, s, nil), keyWarnings(v, s),
			addressWarnings(v, s, nil), optionWarnings(v, s), confinementWarnings(s), confinedEgressWarning(s),
			b.deployerWarnings(v, s), shared)
		notes = append(notes, b.followStack(v, s, nil)...)
		return []state.Op{
			{Action: state.Create, Object: s},
			{Action: state.Create, Object: s.Revision()},
		}, nil
	})
	if err != nil {
		return nil, err
	}
	out.ID = id
	out.Warnings = append(out.Warnings, notes...)
	return &out, nil
}

func warnings(text string) []string {
	if text == "" {
		return nil
	}
	return []string{text}
}

// checkService checks a new or changed service against the rest of the swarm, resolves its networks to IDs, and
// confines it. It does not check ports again that the service already had (old, which may be nil).
func (b *Backend) checkService(v state.View, s, old *state.Service) error {
	if other := v.ServiceByName(s.Spec.Name); other != nil && other.ID != s.ID {
		return apierr.Conflict("%s: service %s already exists (%s)", textNameConflict, s.Spec.Name, other.ID)
	}
	if err := b.confine(s); err != nil {
		return err
	}
	if err := cmp.Or(validate.ServiceInSwarm(v, s, old), checkOptions(v, s, old), checkEgress(s)); err != nil {
		return err
	}
	sortPorts(&s.Spec)
	if err := checkAssigned(v, s, old); err != nil {
		return err
	}
	networks, err := b.resolveNetworks(v, s.Spec.TaskTemplate.Networks)
	if err != nil {
		return err
	}
	s.Spec.TaskTemplate.Networks = networks
	if err := cmp.Or(checkPublishAt(s, old), b.checkFixedAddresses(v, s, old)); err != nil {
		return err
	}
	_, dryRun := b.Node.(trialNode)
	if err := cmp.Or(checkSites(v, s, dryRun), checkChallengePorts(v, s)); err != nil {
		return err
	}
	s.AllowsByPool = b.allowsByPool(s, old)
	ports := newPorts(s, old)
	if err := checkIngress(v, ports); err != nil {
		return err
	}
	if state.OwnNetworkOf(&s.Spec.TaskTemplate) == "" { // otherwise each node's engine opens them
		if err := checkPrivileged(v, s, ports); err != nil {
			return err
		}
	}
	return checkPortConflicts(v, s.ID, ports)
}

// RemoveService implements swarm.Backend. The service disappears at once. Its tasks stop, and then the leader deletes
// it.
func (b *Backend) RemoveService(id string) error {
	if err := b.noteExternal(id); err != nil {
		return err
	}
	var removed *state.Service
	err := change(b, FindService, id, func(v state.View, old *state.Service) ([]state.Op, error) {
		removed = old.Clone()
		removed.PendingDelete = true
		if opSize(updateOp(removed)) > state.MaxBatch-1<<10 { // the leader adds little
			shrink(removed)
		}
		return append(b.leaveGuards(v, old), updateOp(removed)), nil
	})
	if err != nil {
		return err
	}
	return b.endHistory(&removed.Spec)
}

// resolveNetworks replaces the names of networks in a spec by IDs.
func (b *Backend) resolveNetworks(
	v state.View, in []swarm.NetworkAttachmentConfig,
) ([]swarm.NetworkAttachmentConfig, error) {
	var out []swarm.NetworkAttachmentConfig
	for _, a := range in {
		if a.Target == "" {
			return nil, apierr.Invalid("a network attachment without a network")
		}
		if state.OwnNetwork(a.Target) {
			out = append(out, a)
			continue
		}
		n, err := findNetwork(v, a.Target)
		if err != nil {
			return nil, b.networkError(a.Target, err)
		}
		if n.Spec.Ingress {
			return nil, apierr.Invalid("Service cannot be explicitly attached to the ingress network %q", n.Spec.Name)
		}
		if slices.ContainsFunc(out, func(o swarm.NetworkAttachmentConfig) bool { return o.Target == n.ID }) {
			return nil, apierr.Invalid("network %s is listed twice", n.Spec.Name)
		}
		a.Target = n.ID
		out = append(out, a)
	}
	return out, nil
}

// networkError distinguishes a network of the engine from one that does not exist.
func (b *Backend) networkError(name string, err error) error {
	if b.HasNetwork(name) {
		return apierr.Forbidden("The network %s cannot be used with services. Only networks scoped to the swarm can "+
			"be used, such as those created with the overlay driver.", name)
	}
	if cerrdefs.IsInvalidArgument(err) { // the name is ambiguous
		return err
	}
	return withoutClass(err)
}

func toService(s *state.Service) swarm.Service {
	out := swarm.Service{
		ID:           s.ID,
		Meta:         s.Meta,
		Spec:         toServiceSpec(s.Spec),
		Endpoint:     s.Endpoint,
		UpdateStatus: s.UpdateStatus,
		JobStatus:    s.JobStatus,
	}
	if s.PreviousSpec != nil {
		out.PreviousSpec = new(toServiceSpec(*s.PreviousSpec))
	}
	return out
}

// toServiceSpec returns a spec as Docker shows it.
func toServiceSpec(s swarm.ServiceSpec) swarm.ServiceSpec {
	s.Labels = validate.Labels(s.Labels)
	s.TaskTemplate = toTaskSpec(s.TaskTemplate)
	return s
}

func toTaskSpec(t swarm.TaskSpec) swarm.TaskSpec {
	t.RestartPolicy = state.ShownRestartPolicy(t.RestartPolicy)
	if t.ContainerSpec == nil {
		return t
	}
	c := *t.ContainerSpec
	c.Isolation = cmp.Or(c.Isolation, container.IsolationDefault)
	// Stored services may have name servers that are not IP addresses.
	if d := c.DNSConfig; d != nil && slices.ContainsFunc(d.Nameservers,
		func(s string) bool { return !validate.IsAddr(s) }) {
		valid := *d
		valid.Nameservers = slices.DeleteFunc(slices.Clone(d.Nameservers),
			func(s string) bool { return !validate.IsAddr(s) })
		c.DNSConfig = &valid
	}
	t.ContainerSpec = &c
	return t
}

// withoutClass removes the class of an error: Docker answers 500 for an unknown network in a service's spec.
func withoutClass(err error) error { return errors.New(err.Error()) }

// pinImage adds the digest to a spec for clients that leave this to the server (API before 1.30). It returns a warning
// if it finds none.
func (b *Backend) pinImage(spec *swarm.ServiceSpec, auth string) (warning string) {
	c := spec.TaskTemplate.ContainerSpec
	if c == nil {
		return ""
	}
	ref, err := reference.ParseNormalizedNamed(c.Image)
	if err != nil {
		return "" // an ID, or a name that validation rejects
	}
	if _, pinned := ref.(reference.Digested); pinned {
		return ""
	}
	ref = reference.TagNameOnly(ref)
	found, err := b.ResolveImage(context.Background(), "", reference.FamiliarString(ref), auth)
	if err == nil {
		var pinned reference.Canonical
		if pinned, err = reference.WithDigest(ref, found.Descriptor.Digest); err == nil {
			c.Image = reference.FamiliarString(pinned)
			return ""
		}
	}
	return fmt.Sprintf("unable to pin image %s to digest: %s", c.Image, err)
}
