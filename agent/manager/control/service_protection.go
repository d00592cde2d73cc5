package control

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/label"
)

// Docker's clients ignore the Compose keys that protect a stack, and send specs without their labels. This file puts
// the labels back, unless state.LabelAllowRemoval says that they are left out on purpose.

// protection is a setting of a stack's service that no client removes by accident.
type protection struct {
	// name is in the rows of its labels, and stands for it in state.LabelAllowRemoval.
	name label.Protection
	// noun names it in a warning. It is "" for the defaults of a stack, which nobody has asked for.
	noun string
	// fit returns the labels that carry the protection over from the present spec to the next. own is a copy of the
	// protection's labels in the present spec. Without fit, those fit any spec.
	fit func(own map[string]string, next, present *swarm.ServiceSpec) map[string]string
	// rollsBack is set if a rollback takes it away, together with the update that has added it.
	rollsBack bool
}

// protections has those first that the later ones depend on.
var protections = []protection{
	{name: label.Volumes},
	{name: label.Backup, noun: "backup settings", fit: backupLabels},
	{name: label.Replication, noun: "replication", fit: replicationLabels},
	{name: label.Sites, noun: "sites", rollsBack: true},
	{name: label.Probes, fit: probeLabels, rollsBack: true},
	{name: label.Addresses, noun: "bound addresses", fit: addressLabels},
	{name: label.FixedAddresses, noun: "fixed addresses", rollsBack: true},
	{name: label.Egress, noun: "egress list"},
	{name: label.Variables, noun: "secrets as variables", fit: secretEnvLabels, rollsBack: true},
}

// forClient returns the backend for a request that carries the specs of services.
func (b *Backend) forClient(r *http.Request) *Backend {
	own := *b
	own.isOtherClient = !strings.Contains(r.UserAgent(), egress.UserAgentToken)
	return &own
}

// keepProtection gives the next spec of a stack's service the labels that its client may have left out only because it
// does not know them. It refuses a spec that contradicts them, and otherwise returns a warning that names them.
func (b *Backend) keepProtection(next, present *swarm.ServiceSpec) (warning []string, _ error) {
	state.KeepProjectBinds(next, present) // only a deploy of today's command knows them
	if !b.isOtherClient || present.Labels[state.LabelStack] == "" {
		return nil, nil
	}

	removable, err := removableProtections(next.Labels)
	if err != nil {
		return nil, err
	}

	var names, nouns []string
	for _, p := range protections {
		if slices.Contains(removable, string(p.name)) {
			continue
		}

		isKept, err := p.keep(next, present)
		if err != nil {
			return nil, apierr.Invalid("service %s has a protection (%s) that does not fit this update: %w. To give "+
				"it up, %s", next.Name, p.name, err, howToRemove(string(p.name)))
		}
		if isKept && p.noun != "" {
			names = append(names, string(p.name))
			nouns = append(nouns, p.noun)
		}
	}
	keepRenewal(next, present)

	if len(names) == 0 {
		return nil, nil
	}
	return warnings(fmt.Sprintf("service %s keeps its %s, which this update leaves out; to remove that, %s", next.Name,
		strings.Join(nouns, ", "), howToRemove(names...))), nil
}

// keep adds the protection's labels that next lacks, and reports whether there were any. The error says why they
// do not fit.
func (p protection) keep(next, present *swarm.ServiceSpec) (isKept bool, _ error) {
	own := state.Labels.Pick(present.Labels, func(r *label.Row) bool { return r.Protection == p.name })
	if p.fit != nil {
		own = p.fit(own, next, present)
	}

	labels := map[string]string{}
	maps.Copy(labels, own)
	maps.Copy(labels, next.Labels)
	if len(labels) == len(next.Labels) {
		return false, nil
	}

	sent := *next
	next.Labels = labels // other specs may share the old map

	if err := whyInvalid(*next); err != nil && whyInvalid(sent) == nil {
		return false, err
	}
	return true, nil
}

func whyInvalid(spec swarm.ServiceSpec) error {
	_, err := validate.Service(deploy.CloneSpec(spec))
	return err
}

func howToRemove(names ...string) string {
	return fmt.Sprintf("add the label %s=%s (under deploy.labels, or with --label-add)", state.LabelAllowRemoval,
		strings.Join(names, ","))
}

// removableProtections returns the names in state.LabelAllowRemoval.
func removableProtections(labels map[string]string) ([]string, error) {
	var known []string
	for _, p := range protections {
		known = append(known, string(p.name))
	}

	value := labels[state.LabelAllowRemoval]
	names := strings.Fields(strings.ReplaceAll(value, ",", " "))
	if slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(known, name) }) {
		return nil, apierr.Invalid("invalid label %s=%q: must list some of %s", state.LabelAllowRemoval, value,
			strings.Join(known, ", "))
	}
	return names, nil
}

// backupLabels returns the user's choices of what the swarm's backup includes.
func backupLabels(own map[string]string, _, present *swarm.ServiceSpec) map[string]string {
	if state.OnlyEnablesOptions(present.Labels) { // the label belongs to the replication
		delete(own, state.LabelVolumeBackup)
	}
	return own
}

// replicationLabels returns the labels of x-copies, as long as there is a volume to copy. A client that sends the main
// one knows them all, and so has left the others out on purpose.
func replicationLabels(own map[string]string, next, present *swarm.ServiceSpec) map[string]string {
	mainLabel := state.LabelVolumeCopies
	if _, isCounted := present.Labels[mainLabel]; !isCounted {
		mainLabel = state.LabelVolumeOffSite
	}
	_, isKnown := next.Labels[mainLabel]

	policy, _ := state.ParseCopyPolicy(present.Labels)
	if isKnown || (policy.Active() && !validate.HasVolumesToCopy(next)) {
		return nil
	}

	if state.OnlyEnablesOptions(present.Labels) {
		own[state.LabelVolumeBackup] = present.Labels[state.LabelVolumeBackup]
	}
	return own
}

func probeLabels(own map[string]string, next, _ *swarm.ServiceSpec) map[string]string {
	if next.Labels[state.LabelWeb] == "" {
		return nil
	}
	return own
}

func addressLabels(_ map[string]string, next, present *swarm.ServiceSpec) map[string]string {
	return deploy.BoundAddresses(next, present)
}

// secretEnvLabels returns the label of x-env, for the secrets that next still has, and the variables that it gives no
// value. As a label of the service it gives the same revision, so no task restarts.
func secretEnvLabels(_ map[string]string, next, present *swarm.ServiceSpec) map[string]string {
	was, is := state.TaskSpecOf(present).ContainerSpec, state.TaskSpecOf(next).ContainerSpec
	if was == nil || is == nil {
		return nil
	}
	if _, isKnown := is.Labels[state.LabelSecretEnv]; isKnown {
		return nil
	}

	pairs := slices.DeleteFunc(strings.Split(was.Labels[state.LabelSecretEnv], ","), func(pair string) bool {
		alone := *is
		alone.Labels = map[string]string{state.LabelSecretEnv: pair}
		variables, _ := state.SecretVariables(&alone) // an error comes without variables
		return len(variables) == 0
	})
	if len(pairs) == 0 {
		return nil
	}
	return map[string]string{state.LabelSecretEnv: strings.Join(pairs, ",")}
}

// keepRenewal gives the containers the label of a renewal that the service keeps. Without it, all tasks would restart.
func keepRenewal(next, present *swarm.ServiceSpec) {
	was, is := present.TaskTemplate.ContainerSpec, next.TaskTemplate.ContainerSpec
	if was == nil || is == nil {
		return
	}

	generation := was.Labels[state.LabelUnnamedGeneration]
	if generation == "" || generation != next.Labels[state.LabelUnnamedGeneration] {
		return
	}

	labelled := *is
	labelled.Labels = map[string]string{state.LabelUnnamedGeneration: generation}
	maps.Copy(labelled.Labels, is.Labels)
	next.TaskTemplate.ContainerSpec = &labelled
}

// keepStackProtection is keepProtection for a submitted deploy. The labels that a queued deploy is about to set count
// as present.
func (b *Backend) keepStackProtection(v state.View, d *state.Deploy) (notes []string, _ error) {
	if !b.isOtherClient { // deploy.NextSpec keeps the project's paths
		return nil, nil
	}

	present := map[string]swarm.ServiceSpec{}
	for _, s := range servicesOf(v, d.Stack) {
		present[s.Spec.Name] = s.Spec
	}

	for _, queued := range v.Deploys(d.Stack) {
		if !queued.Unfinished() {
			continue
		}
		for _, s := range queued.Services {
			labels := map[string]string{}
			maps.Copy(labels, present[s.Spec.Name].Labels)
			maps.Copy(labels, s.Spec.Labels)
			s.Spec.Labels = labels
			present[s.Spec.Name] = s.Spec
		}
	}

	for i := range d.Services {
		spec := &d.Services[i].Spec
		warning, err := b.keepProtection(spec, new(present[spec.Name]))
		if err != nil {
			return nil, err
		}
		notes = append(notes, warning...)
	}
	return notes, nil
}
