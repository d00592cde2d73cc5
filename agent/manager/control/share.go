package control

import (
	"strings"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// An admin shares a network, secret or config with deployers by its api.LabelSharedWith, which package scope reads.

func (r request) shareNetwork() (any, error) {
	stacks, err := r.stacksToShareWith()
	if err != nil {
		return nil, err
	}
	return nil, change(r.Backend, findNetwork, r.object, func(_ state.View, old *state.Network) ([]state.Op, error) {
		if old.Spec.Ingress {
			return nil, apierr.Invalid("network %s is the ingress network, which services reach by publishing a port",
				old.Spec.Name)
		}
		n := old.Clone()
		n.Spec.Labels = withSharing(n.Spec.Labels, stacks)
		return []state.Op{specUpdateOp(n)}, nil
	})
}

func (r request) shareSecret() (any, error) { return nil, r.shareContent(state.KindSecret) }

func (r request) shareConfig() (any, error) { return nil, r.shareContent(state.KindConfig) }

func (r request) shareContent(k state.Kind) error {
	stacks, err := r.stacksToShareWith()
	if err != nil {
		return err
	}
	return r.transaction(func(_ Cluster, v state.View) (ops []state.Op, _ error) {
		found, err := findContent(v, k, r.object)
		if err != nil {
			return nil, err
		}
		a := found.Annotations()
		if stack := a.Labels[state.LabelStack]; stack != "" && len(stacks) > 0 {
			return nil, apierr.Invalid("%s %s belongs to stack %s, whose deploys replace it: share one from "+
				"`meshswarm %[1]s create`, and declare it as external", k, a.Name, stack)
		}
		if found.Line().Successor != "" {
			return nil, apierr.Invalid("%s %s is an old version of %s: share that", k, a.Name, found.Line().Name)
		}
		for _, o := range v.Contents(k) { // a rotation's old versions have the label, too
			isOldVersion := o.Line().Successor != "" && o.Line().Name == a.Name
			if o.Key() == found.Key() || isOldVersion {
				next := o.CloneObject().(state.Content)
				next.Annotations().Labels = withSharing(next.Annotations().Labels, stacks)
				ops = append(ops, specUpdateOp(next))
			}
		}
		return ops, nil
	})
}

func (r request) stacksToShareWith() ([]string, error) {
	var asked api.ShareRequest
	if err := httputils.ReadJSON(r.Request, &asked); err != nil {
		return nil, err
	}
	if err := asked.Check(); err != nil {
		return nil, apierr.Invalid("%w", err)
	}
	return asked.Stacks, nil
}

// withSharing returns the labels of an object that is shared with exactly these stacks.
func withSharing(labels map[string]string, stacks []string) map[string]string {
	labels = validate.Labels(labels)
	delete(labels, api.LabelSharedWith)
	if len(stacks) > 0 {
		labels[api.LabelSharedWith] = strings.Join(stacks, ",")
	}
	return labels
}
