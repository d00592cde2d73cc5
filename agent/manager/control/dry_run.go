package control

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// DryRun makes changes on a copy of the swarm's state, and reports which are rejected.
func (b *Backend) DryRun(req api.DryRunRequest) (api.DryRunResponse, error) {
	answer := api.DryRunResponse{Refused: []api.Refusal{}}
	cluster, err := b.Manager()
	if err != nil {
		return answer, err
	}
	trial, branch := *b, cluster.Store().Branch()
	whole := branch.View()
	before := b.visible(whole)
	trial.Node = trialNode{b.Node, &trialCluster{cluster, branch}}
	if req.Stack != "" {
		if err := checkConfirmed(before, req.Stack, req.Seen); err != nil {
			return answer, err
		}
		trial.isPartOfDeploy = true
		answer.Seen = stackDigest(before, req.Stack)
		answer.RefusedSites = b.dryRunGuards(branch.View(), req)
	}

	var valid []api.Change
	for i, c := range req.Changes {
		if req.Stack != "" && !catchUp(b.visible(branch.View()), req.Stack, &c) {
			continue
		}

		if err := trial.dryRun(c); err != nil {
			answer.Refused = append(answer.Refused, api.NewRefusal(i, err))
		} else {
			valid = append(valid, c)
		}
	}
	if req.Stack == "" {
		return answer, nil
	}

	for _, r := range b.dryRunData(cluster, whole, req, valid) {
		answer.RefusedData = append(answer.RefusedData, r.forAPI())
	}
	if !req.Restores {
		answer.LostPorts = b.dryRunPorts(before, b.visible(branch.View()), acceptedServices(req, answer.Refused))
	}
	return answer, nil
}

// acceptedServices returns the listed services of a dry run, without those whose new specs the copy lacks.
func acceptedServices(req api.DryRunRequest, refused []api.Refusal) []string {
	names := slices.Clone(req.Listed)
	for _, r := range refused {
		var spec swarm.Annotations
		_ = json.Unmarshal(req.Changes[r.Change].Spec, &spec) // then it has no name
		names = slices.DeleteFunc(names, func(name string) bool { return name == spec.Name })
	}
	return names
}

// catchUp adjusts a change to the stack's current objects, and reports whether it is still needed. A service is updated
// if it exists by now, and created otherwise.
func catchUp(v state.View, stack string, c *api.Change) (needed bool) {
	if c.Do == deploy.Remove {
		s := v.Service(c.ID)
		return s != nil && visibleService(s)
	}
	var want swarm.Annotations
	if json.Unmarshal(c.Spec, &want) != nil {
		return true // the change itself reports it
	}
	switch c.Kind {
	case "network":
		n := v.NetworkByName(want.Name)
		return n == nil || n.Spec.Labels[state.LabelStack] != stack
	case deploy.KindSecret:
		s := v.SecretByName(want.Name)
		return s == nil || s.Spec.Labels[state.LabelStack] != stack
	case deploy.KindConfig:
		s := v.ConfigByName(want.Name)
		return s == nil || s.Spec.Labels[state.LabelStack] != stack
	case deploy.KindService:
		c.Do = deploy.Create
		if s := v.ServiceByName(want.Name); s != nil && visibleService(s) && s.Spec.Labels[state.LabelStack] == stack {
			c.Do, c.ID, c.Version = deploy.Update, s.ID, s.Version.Index
		}
	}
	return true
}

// trialNode is this node with a private copy of the swarm's state. Code detects a dry run by this type.
type trialNode struct {
	LocalNode
	cluster *trialCluster
}

// Cluster implements LocalNode.
func (n trialNode) Cluster() (Cluster, bool) { return n.cluster, true }

// trialCluster applies proposals to its own store only.
type trialCluster struct {
	Cluster
	store *state.Store
}

// Store implements Cluster.
func (c *trialCluster) Store() *state.Store { return c.store }

// Propose implements Cluster.
func (c *trialCluster) Propose(_ context.Context, b state.Batch) (uint64, error) {
	if _, err := b.Encode(c.store.View().Level()); err != nil {
		return 0, err
	}
	index := c.store.Index() + 1
	return index, c.store.Apply(index, b)
}

// dryRun makes a change on the trial copy.
func (b *Backend) dryRun(c api.Change) error {
	switch c.Do + " " + c.Kind {
	case "create network":
		return dryRunWith(c, func(req network.CreateRequest) error {
			_, err := b.CreateNetwork(req)
			return err
		})
	case "create secret":
		return dryRunWith(c, func(spec swarm.SecretSpec) error {
			spec.Data = placeholderContent(spec.Data, spec.Driver)
			_, err := b.CreateSecret(spec)
			return err
		})
	case "create config":
		return dryRunWith(c, func(spec swarm.ConfigSpec) error {
			spec.Data = placeholderContent(spec.Data, nil)
			_, err := b.CreateConfig(spec)
			return err
		})
	case "create volume":
		return dryRunWith(c, func(o volume.CreateOptions) error {
			if o.ClusterVolumeSpec == nil {
				return apierr.Invalid("volume %s: only cluster volumes are the swarm's", o.Name)
			}
			_, err := b.CreateClusterVolume(o)
			return err
		})
	case "create service":
		return dryRunWith(c, func(spec swarm.ServiceSpec) error {
			b.resolveContentNames(spec.TaskTemplate.ContainerSpec)
			_, err := b.CreateService(spec, "", false)
			return err
		})
	case "update service":
		return dryRunWith(c, func(spec swarm.ServiceSpec) error {
			b.resolveContentNames(spec.TaskTemplate.ContainerSpec)
			_, err := b.UpdateService(c.ID, c.Version, spec, swarm.ServiceUpdateOptions{}, false)
			return err
		})
	case "remove service":
		return b.RemoveService(c.ID)
	}
	return apierr.Invalid("a dry run cannot %s a %s", c.Do, c.Kind)
}

func dryRunWith[T any](c api.Change, do func(T) error) error {
	var spec T
	if err := json.Unmarshal(c.Spec, &spec); err != nil {
		return apierr.Invalid("%s of a %s: %w", c.Do, c.Kind, err)
	}
	return do(spec)
}

// placeholderContent replaces content that the request leaves out.
func placeholderContent(data []byte, driver *swarm.Driver) []byte {
	if len(data) == 0 && driver == nil {
		return []byte(validate.Placeholder)
	}
	return data
}

// resolveContentNames fills in the IDs of secrets and configs that have only a name. If there is no such object, the ID
// becomes the name, which is then reported as not found.
func (b *Backend) resolveContentNames(c *swarm.ContainerSpec) {
	_, v, err := b.View()
	if c == nil || err != nil {
		return
	}
	for _, r := range c.Secrets {
		if r != nil && r.SecretID == "" {
			r.SecretID = r.SecretName
			if v.SecretByName(r.SecretName) != nil {
				r.SecretID = v.SecretByName(r.SecretName).ID
			}
		}
	}
	for _, r := range c.Configs {
		if r != nil && r.ConfigID == "" {
			r.ConfigID = r.ConfigName
			if v.ConfigByName(r.ConfigName) != nil {
				r.ConfigID = v.ConfigByName(r.ConfigName).ID
			}
		}
	}
}
