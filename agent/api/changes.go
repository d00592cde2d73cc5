package api

import (
	"encoding/json"
	"errors"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// DryRunRequest has changes in the order in which they would be made. A dry run makes them on a private copy of the
// swarm's state, with the same code as real changes, and reports which would be rejected. Later changes see the earlier
// ones: a service may use a network of the same dry run. It asks no registries.
type DryRunRequest struct {
	Changes []Change `json:"Changes"`
	// Stack is set if the changes are a deploy of this stack that the leader will carry out. Another deploy may have
	// changed the stack since the client has read it, so the changes apply to what the stack has now.
	Stack string `json:"Stack,omitempty"`
	// Sites has state.LabelWeb of each service that the deploy lists, as it is in the end, by name. Restores is set for
	// a rollback. The managers check with them that no guard is lost or bypassed.
	Sites    map[string]string `json:"Sites,omitzero"`
	Restores bool              `json:"Restores,omitempty"`
	// Listed names the services of the deploy, also the unchanged ones.
	Listed []string `json:"Listed,omitempty"`
	// The rest is as in DeployRequest.
	Inactive  []string `json:"Inactive,omitempty"`
	Partial   bool     `json:"Partial,omitempty"`
	ShareData bool     `json:"ShareData,omitempty"`
	Seen      string   `json:"Seen,omitempty"`
}

// Change is one request to the API.
type Change struct {
	Do   string `json:"Do"`   // create, update or remove
	Kind string `json:"Kind"` // network, secret, config, volume (a cluster volume) or service
	// ID and Version identify the object to update or remove.
	ID      string `json:"ID,omitempty"`
	Version uint64 `json:"Version,omitempty"`
	// Spec is the body of the API request. Secrets and configs need no content, unless they are templates. A reference
	// to a secret or config without an ID refers to it by name.
	Spec json.RawMessage `json:"Spec,omitempty"`
}

// DryRunResponse has no refusals if all changes would succeed.
type DryRunResponse struct {
	Refused []Refusal `json:"Refused"`
	// RefusedSites are about the guards of the request's services. They have a Service instead of a Change.
	RefusedSites []Refusal `json:"RefusedSites,omitempty"`
	// RefusedData are about their data, in the same way.
	RefusedData []Refusal `json:"RefusedData,omitempty"`
	// Seen identifies the state of the request's Stack.
	Seen string `json:"Seen,omitempty"`
	// LostPorts are about the services in Listed. A deploy with any needs DeployRequest.ClosesPorts.
	LostPorts []LostPorts `json:"LostPorts,omitempty"`
}

// Refusal is a change that would be rejected. The changes after it are checked as if it had not been requested.
type Refusal struct {
	Change  int    `json:"Change"` // its index in the request
	Message string `json:"Message"`
	// Reasons belongs to Message.
	Reasons reason.Table `json:"Reasons,omitempty"`
	// Route and Option are those of a sitespec.SiteError, if a site was refused.
	Route   string `json:"Route,omitempty"`
	Option  string `json:"Option,omitempty"`
	Service string `json:"Service,omitempty"`
}

// NewRefusal returns the refusal of the change with an index.
func NewRefusal(change int, err error) Refusal {
	r := Refusal{Change: change, Message: err.Error(), Reasons: reason.TableOf(reason.FromError(err))}
	if site, ok := errors.AsType[*sitespec.SiteError](err); ok {
		r.Route, r.Option = site.Route, site.Option
	}
	return r
}

// Reason returns why the change was refused.
func (r Refusal) Reason() reason.Reason { return r.Reasons.Of(r.Message).Reason }

// RotateResponse answers POST /meshswarm/secrets/{id}/rotate and /meshswarm/configs/{id}/rotate. The request's body is
// the new content.
type RotateResponse struct {
	// ID is the new version's, which now has the name. If the rotation is rolled back, this object is deleted.
	ID string `json:"ID"`
	// Services are the IDs of the services that are being updated to it.
	Services []string `json:"Services"`
	// Previous is the new name of the old version, which remains while it is needed.
	Previous string `json:"Previous"`
}

// SecretComparison answers POST /meshswarm/secrets/{id}/compare, whose body is the content to compare.
type SecretComparison struct {
	Same bool `json:"Same"`
}

// RebalanceResponse answers a rebalance request.
type RebalanceResponse struct {
	// Moves are the requested moves. If there are none, the replicas are spread as evenly as possible.
	Moves []state.Move `json:"Moves"`
}

// IngressMove is how far a move of the ingress network is.
type IngressMove struct {
	Subnet string `json:"Subnet"`
	// Leaving are the old subnets; the move is over when there are none.
	Leaving []string `json:"Leaving,omitempty"`
	// Moving are the names of the services whose tasks in the old subnets are being replaced.
	Moving []string `json:"Moving,omitempty"`
	// Staying says why other tasks in the old subnets are not being replaced, and what to do.
	Staying []string `json:"Staying,omitempty"`
}

// SwarmVolume is a volume and the node that has it.
type SwarmVolume struct {
	state.EngineVolume
	NodeID string `json:"NodeID"`
	Node   string `json:"Node"` // the hostname
	// Away is true if the node does not answer. Then only what it last reported is known: its volumes with data of
	// services.
	Away bool `json:"Away,omitempty"`
	// Discarded is true if the volume was removed with its stack, and the node has yet to delete it.
	Discarded bool `json:"Discarded,omitempty"`
	// Set is present for a volume that has copies or is moving, if this node is its holder.
	Set *state.VolumeSet `json:"Set,omitempty"`
}

// VolumeList has the volumes of many nodes.
type VolumeList struct {
	Volumes        []SwarmVolume `json:"Volumes"`
	SpaceReclaimed uint64        `json:"SpaceReclaimed,omitempty"`
	Warnings       []string      `json:"Warnings,omitempty"`
	// Reasons belongs to Warnings.
	Reasons reason.Table `json:"Reasons,omitempty"`
}
