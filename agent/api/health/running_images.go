package health

import (
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/swarm"
)

// Unfinished reports whether an update or a rollback of the service is in progress, or has stopped before its end.
func Unfinished(s *swarm.Service) bool {
	if s.UpdateStatus == nil {
		return false
	}
	switch s.UpdateStatus.State {
	case "", swarm.UpdateStateCompleted, swarm.UpdateStateRollbackCompleted:
		return false
	}
	return true
}

// RunningImages tells users which images an Unfinished service runs, such as "shop:2 (wanted: shop:3)" or
// "shop:2, shop:3". It returns "" if no replica runs another image than the spec's. Other services' tasks are ignored.
func RunningImages(s *swarm.Service, tasks []swarm.Task) string {
	if !Unfinished(s) || s.Spec.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	wanted, wantedDigest := splitImage(s.Spec.TaskTemplate.ContainerSpec.Image)
	var others []string
	var wantedRuns bool
	for i := range tasks {
		t := &tasks[i]
		if t.ServiceID != s.ID || t.Spec.ContainerSpec == nil {
			continue
		}
		runs := t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning
		if !runs || isUnreachable(t) {
			continue
		}
		switch name, digest := splitImage(t.Spec.ContainerSpec.Image); {
		case name != wanted:
			others = append(others, name)
		case digest != "" && wantedDigest != "" && digest != wantedDigest: // the tag has moved
			others = append(others, name+"@"+digest[:min(len(digest), len("sha256:")+12)])
		default:
			wantedRuns = true
		}
	}
	if len(others) == 0 {
		return ""
	}
	slices.SortFunc(others, naturalCompare)
	text := strings.Join(slices.Compact(others), ", ")
	if wantedRuns {
		return text + ", " + wanted
	}
	return text + " (wanted: " + wanted + ")"
}

// splitImage returns an image's name as users write it, and its digest if it has one.
func splitImage(image string) (name, digest string) {
	name, digest, _ = strings.Cut(image, "@")
	if named, err := reference.ParseNormalizedNamed(name); err == nil {
		name = reference.FamiliarString(named)
	}
	return name, digest
}
