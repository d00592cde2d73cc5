package stack

import (
	"context"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/secret"
	"github.com/meshswarm/meshswarm/state"
)

// A content that a rotation has replaced may have leaked. So a deploy of files that still have it keeps what the
// services use, and only another rotation brings it back.

// planRotated plans a secret or config whose content in the files has been rotated away, and reports whether it has.
// known are its versions, the newest first.
func (plan *stackPlan) planRotated(ctx context.Context, k *stackContent, known []swarm.Secret,
	want swarm.SecretSpec) (isPlanned bool, _ error) {
	if want.Labels[state.LabelProjectPath] != "" || want.Driver != nil {
		return false, nil
	}

	present, exists := plan.presentVersion(known)
	if exists {
		if same, err := k.same(ctx, plan.node, present, want.Data); err != nil || same {
			return false, err
		}
	}
	if rotated, err := plan.wasRotated(ctx, k, known, want); err != nil || !rotated {
		return false, err
	}

	if !exists {
		return false, fmt.Errorf("%s%s %s has a content that `%[2]s rotate` has replaced, and the new one was "+
			"removed: put the new content into the project, or to use the old one again, run `meshswarm %[2]s "+
			"create %[3]s FILE`; nothing was changed", plan.contentAt(k, want.Name), k.Name, want.Name)
	}
	if !sameDrivers(present.Spec, want) {
		return false, fmt.Errorf("%s%s %s has another driver, but a content that `%[2]s rotate` has replaced: put the "+
			"new content into the project; nothing was changed", plan.contentAt(k, want.Name), k.Name, want.Name)
	}

	plan.note("%s %s was rotated, and keeps its new content. The project still has the old one: to go back to that, "+
		"run `meshswarm %[1]s rotate %[2]s FILE`", k.Name, want.Name)
	want.Data = present.Spec.Data
	plan.keepContent(k, present, want)
	return true, nil
}

// presentVersion returns the newest version that a service uses, or else the newest. A version that a rotation has
// retired counts only if services use it, and there is no other.
func (plan *stackPlan) presentVersion(known []swarm.Secret) (_ swarm.Secret, exists bool) {
	used := plan.have.used(func(string) string { return doUpdate })
	isUsed := func(c swarm.Secret) bool { return used[c.ID] }

	live := slices.DeleteFunc(slices.Clone(known), secret.IsRetired)
	if len(live) > 0 {
		return live[max(0, slices.IndexFunc(live, isUsed))], true
	}
	if i := slices.IndexFunc(known, isUsed); i >= 0 {
		return known[i], true
	}
	return swarm.Secret{}, false
}

// wasRotated reports whether a retired version has the content in the files, or the swarm remembers one that had.
func (plan *stackPlan) wasRotated(ctx context.Context, k *stackContent, known []swarm.Secret,
	want swarm.SecretSpec) (bool, error) {
	for _, have := range known {
		if !secret.IsRetired(have) {
			continue
		}
		if same, err := k.same(ctx, plan.node, have, want.Data); err != nil || same {
			return same, err
		}
	}

	name := state.ContentName{Kind: state.Kind(k.Name), Stack: plan.stack.Name, Name: want.Name}
	return api.New(plan.node).WasRotated(ctx, name, want.Data)
}

// contentAt returns the file and line of a secret or config as the prefix of a message, or "".
func (plan *stackPlan) contentAt(k *stackContent, name string) string {
	if plan.o.files == nil {
		return ""
	}

	for _, s := range plan.stack.Secrets {
		if k == &stackSecrets && s.Spec.Name == name {
			return plan.o.files.ItemAt([]string{"secrets", s.Key}, "")
		}
	}
	for _, c := range plan.stack.Configs {
		if k == &stackConfigs && c.Spec.Name == name {
			return plan.o.files.ItemAt([]string{"configs", c.Key}, "")
		}
	}
	return ""
}
