package control

import (
	"cmp"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// taskView converts the tasks of one view. It looks up only once what they refer to.
type taskView struct {
	state.View
	sets      []*state.VolumeSet
	specs     map[string]swarm.TaskSpec // by revision key
	networks  map[string]swarm.Network
	ports     map[string][]reason.Message // ports that some node cannot serve, by service ID
	unreached map[string]string           // state.Unreached; nil until it is needed
	// upToDateNodes reports, by revision key, on which nodes its tasks are up to date.
	upToDateNodes map[string]func(n *state.Node) bool
	// jobSlotsFromZero numbers the slots of replicated jobs from 0, as Docker's progress display expects. Docker's list
	// of tasks would take a task with slot 0 for one of a global service.
	jobSlotsFromZero bool
}

func newTaskView(v state.View) *taskView {
	return &taskView{
		View:          v,
		sets:          v.VolumeSets(),
		specs:         map[string]swarm.TaskSpec{},
		networks:      map[string]swarm.Network{},
		ports:         map[string][]reason.Message{},
		upToDateNodes: map[string]func(*state.Node) bool{},
	}
}

func (v *taskView) spec(t *state.Task) swarm.TaskSpec {
	key := state.RevisionKey(t.ServiceID, t.SpecVersion)
	s, ok := v.specs[key]
	if !ok {
		if r := v.Revision(t.ServiceID, t.SpecVersion); r != nil {
			s = toTaskSpec(r.Spec)
		}
		// Clients, and Docker's own log route, read ContainerSpec without checking for nil.
		s.ContainerSpec = cmp.Or(s.ContainerSpec, &swarm.ContainerSpec{})
		v.specs[key] = s
	}
	return s
}

func (v *taskView) network(id string) swarm.Network {
	n, ok := v.networks[id]
	if !ok {
		n.ID = id
		if sn := v.View.Network(id); sn != nil {
			n = toSwarmNetwork(sn)
		}
		v.networks[id] = n
	}
	return n
}

func (v *taskView) task(t *state.Task) swarm.Task {
	out := swarm.Task{
		ID: t.ID, Meta: t.Meta,
		Labels:    map[string]string{},
		Spec:      v.spec(t),
		ServiceID: t.ServiceID, Slot: t.Slot, NodeID: t.NodeID,
		Status: t.Status, DesiredState: t.DesiredState, GenericResources: t.GenericResources, Volumes: attachments(t),
	}
	out.Status.PortStatus.Ports = nil // see state.Observed
	if s := v.Service(t.ServiceID); s != nil && s.JobStatus != nil {
		out.JobIteration = &swarm.Version{Index: t.Iteration}
		if v.jobSlotsFromZero && t.Slot > 0 {
			out.Slot--
		}
	}
	if t.Hook {
		out.Labels[state.LabelHook] = t.HookName()
	}
	if own := state.OwnNetworkOf(&out.Spec); own != "" {
		out.NetworksAttachments = append(out.NetworksAttachments, swarm.NetworkAttachment{Network: swarm.Network{
			ID: own,
			Spec: swarm.NetworkSpec{
				Annotations: swarm.Annotations{Name: own, Labels: predefined},
				Scope:       validate.ScopeSwarm,
			},
			DriverState: swarm.Driver{Name: own},
		}})
	}
	for _, a := range t.Networks {
		na := swarm.NetworkAttachment{Network: v.network(a.NetworkID)}
		for _, p := range a.Addresses {
			na.Addresses = append(na.Addresses, p.String())
		}
		out.NetworksAttachments = append(out.NetworksAttachments, na)
	}
	if unreachable(v.View, t) {
		return v.asUnreachable(t, out)
	}
	if t.Status.State == swarm.TaskStateRunning {
		out.Status.PortStatus.Ports = v.hostPorts(t)
		v.publishAt(&out)
	}
	return withMessages(out, t.StatusMessage(), v.errorOf(t))
}

// withMessages returns a task with the texts of its status, and the label that belongs to them.
func withMessages(t swarm.Task, message, failure reason.Message) swarm.Task {
	t.Status.Message = message.String()
	t.Status.Err = failure.String()
	t.Labels = reason.Labeled(t.Labels, message, failure)
	return t
}

// errorOf returns a task's own error, or else a problem that the swarm knows about it, such as a port that is not
// served.
func (v *taskView) errorOf(t *state.Task) reason.Message {
	if t.Status.Err != "" {
		return t.StatusErr()
	}
	// Docker's lists do not show the message. Without an error, users could not see why a task that is ready does not
	// start.
	if t.Crashes > 1 && t.DesiredState == swarm.TaskStateReady {
		waits := reason.Sprintf("crashed %d times in a row: waits before its next start", t.Crashes)
		return waits.As(reason.KeepsCrashing)
	}
	if note := failoverNote(v.View, v.sets, t); note != "" {
		return reason.Public(note)
	}
	if t.Status.State != swarm.TaskStateRunning || t.DesiredState != swarm.TaskStateRunning {
		return reason.Message{}
	}
	if warning := cmp.Or(v.setAside(t), v.portErrors(t), v.notListening(t)); !warning.Empty() || len(t.Networks) == 0 {
		return warning
	}
	if v.unreached == nil {
		v.unreached = state.Unreached(v.Nodes())
	}
	return reason.Public(v.unreached[t.NodeID])
}

// setAside returns why the leader leaves a task's service as it is, if it does.
func (v *taskView) setAside(t *state.Task) reason.Message {
	if s := v.Service(t.ServiceID); s != nil {
		return state.WhySetAside(v.View, s)
	}
	return reason.Message{}
}

// notListening returns a warning if a running task does not listen on the port of a new or changed site,
// listens elsewhere than its clients arrive, or does not listen on a published port that its update has waited for.
func (v *taskView) notListening(t *state.Task) reason.Message {
	observed := state.ObservedOf(t.Status)
	listens := observed.Listens
	if s := v.Service(t.ServiceID); s != nil && len(s.FormerPorts[t.SpecVersion]) > 0 && v.upToDate(s, t) {
		if why := observed.WhyPortsStay(s.Spec.Labels, s.FormerPorts[t.SpecVersion]); !why.Empty() {
			m := reason.Sprintf("a site stays on its former port, because a task %s", why)
			return m.With(reason.Reason{Code: reason.PortsStay, Port: why.Port})
		}
	}
	if s := v.Service(t.ServiceID); s != nil && sitesChanged(s) && v.upToDate(s, t) {
		before := state.SitesOf(s.PreviousSpec.Labels)
		for _, site := range s.Sites() {
			existed := slices.ContainsFunc(before, func(o sitespec.Site) bool {
				return o.Route() == site.Route() && o.Port == site.Port
			})
			if site.Port != 0 && !existed && !slices.Contains(listens, site.Port) {
				m := reason.Sprintf("a task %s%d%s", state.NotListening, site.Port, state.SiteNeedsPort)
				return m.With(reason.Reason{Code: reason.SiteUnserved, Port: site.Port})
			}
		}
	}
	if warning := listensElsewhere(t); !warning.Empty() {
		return warning
	}
	for _, port := range v.awaitedPublished(t) {
		if !slices.Contains(listens, port) {
			return reason.Sprintf("a task %s%d, although the one before it did: its published port refuses clients",
				state.NotListening, port)
		}
	}
	return reason.Message{}
}

// awaitedPublished returns the targets of published ports that a task had to listen on at its start. After the stop of
// its stack it has also waited for other ports, but its node does not report those.
func (v *taskView) awaitedPublished(t *state.Task) (ports []uint16) {
	if t.Readiness == nil || len(t.Readiness.Published) == 0 {
		return nil
	}
	revision := v.Revision(t.ServiceID, t.SpecVersion)
	if revision == nil {
		return nil
	}

	for _, p := range portrange.Singles(state.PublishedTCP(revision.Endpoint)) {
		if port := uint16(p.TargetPort); slices.Contains(t.Readiness.Published, port) {
			ports = append(ports, port)
		}
	}
	return ports
}

// listensElsewhere returns a warning if a running task listens elsewhere than its clients arrive.
func listensElsewhere(t *state.Task) reason.Message {
	if t.Status.State != swarm.TaskStateRunning || t.DesiredState != swarm.TaskStateRunning {
		return reason.Message{}
	}
	if message := t.StatusMessage(); message.Code == reason.OtherPort {
		return reason.Sprintf("a task %s", message)
	}
	return reason.Message{}
}

// sitesChanged reports whether the last update of a service changed its sites.
func sitesChanged(s *state.Service) bool {
	if s.PreviousSpec == nil {
		return false
	}
	return s.Spec.Labels[state.LabelWeb] != s.PreviousSpec.Labels[state.LabelWeb]
}

// unreachable reports whether a task has not been told to stop, and its node cannot say whether it runs.
func unreachable(v state.View, t *state.Task) bool {
	n := v.Node(t.NodeID)
	if n == nil {
		return false
	}
	onDownNode := t.ShouldRun() && n.Status.State == swarm.NodeStateDown
	mayRun := state.Rank(t.Status.State) >= state.Rank(swarm.TaskStateAssigned) && !state.Terminal(t.Status.State)
	return mayRun && (t.Unreachable || onDownNode)
}

// asUnreachable shows an unreachable task as assigned, not running, so that no client counts it or sends it requests.
func (v *taskView) asUnreachable(t *state.Task, out swarm.Task) swarm.Task {
	n, st := v.Node(t.NodeID), &out.Status
	why := "it goes on if the node returns before another task has taken over"
	if t.OneOff {
		why = "it may still be running there"
	} else if t.Hook {
		why = state.WhyHookWaits
	}
	st.State = swarm.TaskStateAssigned
	if !n.Down.IsZero() {
		st.Timestamp = n.Down
	}
	message := reason.Public(state.UnreachableMessage).As(reason.Unreachable)
	return withMessages(out, message, reason.Sprintf("%s: node %s is %s; %s", message, n.Name(), n.Status.State, why))
}

// hostPorts returns the ports that a task's node publishes for this task only.
func (v *taskView) hostPorts(t *state.Task) []swarm.PortConfig {
	r := v.Revision(t.ServiceID, t.SpecVersion)
	if r == nil || r.Endpoint == nil {
		return nil
	}
	var taken map[string]string
	if n := v.Node(t.NodeID); n != nil {
		taken = n.PortErrors
	}
	var out []swarm.PortConfig
	for _, p := range t.Published(r.Endpoint).Ports {
		if !state.Ingress(p) && taken[state.PortName(p)] == "" {
			out = append(out, p)
		}
	}
	return out
}

// publishAt copies the service's labels that set the addresses of a task's own ports.
func (v *taskView) publishAt(t *swarm.Task) {
	if s := v.Service(t.ServiceID); s != nil {
		for _, p := range t.Status.PortStatus.Ports {
			if k := state.LabelPublish + state.PortName(p); s.Spec.Labels[k] != "" {
				t.Labels[k] = s.Spec.Labels[k]
			}
		}
	}
}

// upToDate reports whether a task follows its service's spec, as progress displays need it. Replicas that are about to
// move to other nodes do not. For a job, the tasks of its present iteration do.
func (v *taskView) upToDate(s *state.Service, t *state.Task) bool {
	switch {
	case t.Hook, s.JobStatus != nil && t.Iteration != s.JobStatus.JobIteration.Index,
		s.Rebalance != nil && slices.Contains(s.Rebalance.Tasks, t.ID),
		state.ModeOf(s.Spec.Mode).PerNode() && v.nodeLeft(t):
		return false
	case s.JobStatus != nil || s.SpecVersion == t.SpecVersion:
		return true
	}
	key := state.RevisionKey(t.ServiceID, t.SpecVersion)
	clean, ok := v.upToDateNodes[key]
	if !ok {
		clean = sched.UpToDate(v.Revision(s.ID, t.SpecVersion), v.Revision(s.ID, s.SpecVersion))
		v.upToDateNodes[key] = clean
	}
	return clean(v.Node(t.NodeID))
}

// nodeLeft reports whether a task of a global service was ended because its node was drained, went down or was removed.
// Docker's progress display would wait forever for that node to run it again.
func (v *taskView) nodeLeft(t *state.Task) bool {
	n := v.Node(t.NodeID)
	left := isDown(n) || n.Spec.Availability == swarm.NodeAvailabilityDrain
	return left && !t.ShouldRun()
}
