package api

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

func (s *Server) dryRun(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	var req ownapi.DryRunRequest
	if err := peek(r, &req); err != nil {
		return err
	}
	answer := ownapi.DryRunResponse{Refused: []ownapi.Refusal{}}
	if !isForwarded(ctx) {
		for i, c := range req.Changes {
			if name := createdNetwork(c); name != "" && s.engine.localNetwork(name) {
				answer.Refused = append(answer.Refused, ownapi.Refusal{Change: i, Message: nameTaken(name).Error()})
			}
		}
		if len(answer.Refused) > 0 {
			return httputils.WriteJSON(w, http.StatusOK, answer)
		}
	}
	return s.viaLeader(func(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
		cluster, err := s.backend.manager()
		if err != nil {
			return err
		}
		trial := *s.backend
		trial.local = trialNode{s.backend.local, &trialCluster{cluster, cluster.Store().Branch()}}
		for i, c := range req.Changes {
			if err := trial.dryRun(c); err != nil {
				answer.Refused = append(answer.Refused, ownapi.Refusal{Change: i, Message: err.Error()})
			}
		}
		return httputils.WriteJSON(w, http.StatusOK, answer)
	})(ctx, w, r, vars)
}

// createdNetwork returns the name of the network that a change creates.
func createdNetwork(c ownapi.Change) string {
	var spec struct{ Name string }
	if c.Do != "create" || c.Kind != "network" || json.Unmarshal(c.Spec, &spec) != nil {
		return ""
	}
	return spec.Name
}

// trialNode is this node with another copy of the swarm's state.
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
func (b *Backend) dryRun(c ownapi.Change) error {
	switch c.Do + " " + c.Kind {
	case "create network":
		return dryRunWith(c, func(req network.CreateRequest) error {
			_, err := b.createNetwork(req)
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
				return invalid("volume %s: only cluster volumes are the swarm's", o.Name)
			}
			_, err := b.createClusterVolume(o)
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
	return invalid("a dry run cannot %s a %s", c.Do, c.Kind)
}

func dryRunWith[T any](c ownapi.Change, do func(T) error) error {
	var spec T
	if err := json.Unmarshal(c.Spec, &spec); err != nil {
		return invalid("%s of a %s: %w", c.Do, c.Kind, err)
	}
	return do(spec)
}

// placeholderContent replaces content that the request leaves out.
func placeholderContent(data []byte, driver *swarm.Driver) []byte {
	if len(data) == 0 && driver == nil {
		return []byte("-")
	}
	return data
}

// resolveContentNames fills in the IDs of secrets and configs that have only a name. If there is no such object, the ID
// becomes the name, which is then reported as not found.
func (b *Backend) resolveContentNames(c *swarm.ContainerSpec) {
	_, v, err := b.view()
	if c == nil || err != nil {
		return
	}
	for _, r := range c.Secrets {
		if r != nil && r.SecretID == "" {
			if r.SecretID = r.SecretName; v.SecretByName(r.SecretName) != nil {
				r.SecretID = v.SecretByName(r.SecretName).ID
			}
		}
	}
	for _, r := range c.Configs {
		if r != nil && r.ConfigID == "" {
			if r.ConfigID = r.ConfigName; v.ConfigByName(r.ConfigName) != nil {
				r.ConfigID = v.ConfigByName(r.ConfigName).ID
			}
		}
	}
}
