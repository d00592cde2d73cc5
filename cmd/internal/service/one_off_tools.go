package service

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// checkTools refuses a swarm that is too old for this command, and would ignore the image or the volumes.
func checkTools(ctx context.Context, node *client.Client) error {
	_, err := api.New(node).Level(ctx)
	return err
}

// runTool is `exec --image`. As in exec, the first word is the program, whatever the image's entrypoint.
func runTool(
	ctx context.Context, p *command.Program, node *client.Client, taskID, image string, words []string, o *ExecOptions,
) error {
	if image == "" {
		return errors.New("--image needs a value")
	}
	if err := checkTools(ctx, node); err != nil {
		return err
	}
	task, _, err := node.TaskInspectWithRaw(ctx, taskID)
	if err != nil {
		return err
	}
	s, _, err := node.ServiceInspectWithRaw(ctx, task.ServiceID, swarm.ServiceInspectOptions{})
	if err != nil {
		return err
	}

	tool := swarm.ServiceSpec{Annotations: s.Spec.Annotations}
	tool.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: image}
	if err := pinImage(ctx, p, node, &tool, nil, new("")); err != nil {
		return err
	}

	spec := api.OneOffSpec{Beside: task.ID, TTY: o.Tty,
		Image: tool.TaskTemplate.ContainerSpec.Image, Entrypoint: words,
		User: o.user, WorkingDir: o.workdir, Environment: o.Env.GetSlice()}
	s.UpdateStatus = nil // the tool does not depend on the service's image
	began := time.Now()
	err = runOneOff(ctx, p, node, s, spec, o)
	noteRefusals(ctx, p, node, s, began, err)
	return err
}

// parseVolume reads a value of `run --volume`.
func parseVolume(text string) (api.OneOffVolume, error) {
	parts := strings.Split(text, ":")
	hasMode := len(parts) == 3 && (parts[2] == "ro" || parts[2] == "rw")
	switch {
	case strings.ContainsAny(parts[0], `/\~`) || strings.HasPrefix(text, "."):
		return api.OneOffVolume{}, fmt.Errorf("--volume %s: a task on a node cannot mount a path of this computer: "+
			"name a volume, or pass the file on standard input", text)
	case (len(parts) != 2 && !hasMode) || parts[0] == "" || !path.IsAbs(parts[1]):
		return api.OneOffVolume{}, fmt.Errorf("--volume %s: write VOLUME:/PATH, or VOLUME:/PATH:ro", text)
	}
	return api.OneOffVolume{Name: parts[0], Target: parts[1], ReadOnly: hasMode && parts[2] == "ro"}, nil
}

// addVolumes adds the values of `run --volume` to a command, with the node that has them.
func addVolumes(
	ctx context.Context, node *client.Client, s swarm.Service, spec *api.OneOffSpec, values []string,
) error {
	if len(values) == 0 {
		return nil
	}
	for _, text := range values {
		volume, err := parseVolume(text)
		if err != nil {
			return err
		}
		spec.Volumes = append(spec.Volumes, volume)
	}

	if err := checkTools(ctx, node); err != nil {
		return err
	}
	list, err := api.New(node).Volumes(ctx, filters.NewArgs())
	if err != nil {
		return err
	}
	return locateVolumes(spec, &s.Spec, list.Volumes)
}

// noteReadOnly explains, after a command has failed, which mounts of the service its volumes have made read-only. An
// engine cannot create a mount point in such a mount, so the command may not even have started.
func noteReadOnly(p *command.Program, s *swarm.ServiceSpec, spec api.OneOffSpec, result error) {
	if result == nil {
		return
	}

	for _, m := range s.TaskTemplate.ContainerSpec.Mounts {
		if spec.PartlyCovers(m) {
			fmt.Fprintf(p.Err, "note: %s is read-only for this command, because a --volume overlaps it: to replace "+
				"it, mount the volume at exactly that path, and otherwise choose a path apart from it\n", m.Target)
		}
	}
}

// locateVolumes completes the names of a command's volumes, and chooses its node. An engine would create a volume that
// it lacks, and the command would find it empty.
func locateVolumes(spec *api.OneOffSpec, s *swarm.ServiceSpec, all []api.SwarmVolume) error {
	var first api.SwarmVolume
	for i := range spec.Volumes {
		volume := &spec.Volumes[i]
		name, on := state.SplitVolumeRef(volume.Name)
		found := volumesNamed(all, s.Labels[state.LabelStack]+"_"+name, on) // as in the stack's Compose file
		if len(found) == 0 {
			found = volumesNamed(all, name, on)
		}

		switch {
		case len(found) == 0:
			return fmt.Errorf("there is no volume %s: see `meshswarm volume ls`", volume.Name)
		case len(found) > 1:
			return fmt.Errorf("several nodes have a volume %s: choose one, as in %[1]s@%s", name, found[0].Node)
		case i > 0 && found[0].NodeID != first.NodeID:
			return errApart(found[0], first)
		}
		first, volume.Name = found[0], found[0].Name
	}
	spec.Node = first.NodeID

	for _, m := range s.TaskTemplate.ContainerSpec.Mounts {
		isReplaced := slices.ContainsFunc(spec.Volumes, func(v api.OneOffVolume) bool {
			return path.Clean(v.Target) == path.Clean(m.Target)
		})
		own := volumesNamed(all, m.Source, "")
		if !isReplaced && len(own) == 1 && own[0].NodeID != first.NodeID {
			return errApart(first, own[0])
		}
	}
	return nil
}

// volumesNamed returns the volumes with a name, on the given node unless that is "". Of a replicated volume, it returns
// only the one in use.
func volumesNamed(all []api.SwarmVolume, name, node string) (found []api.SwarmVolume) {
	for _, v := range all {
		if v.Name != name || v.Discarded || (node != "" && node != v.Node && node != v.NodeID) {
			continue
		}
		if v.Set != nil && !v.Set.InPlace {
			return []api.SwarmVolume{v}
		}
		found = append(found, v)
	}
	return found
}

func errApart(v, other api.SwarmVolume) error {
	return fmt.Errorf("volume %s is on node %s, but the command also needs volume %s on node %s: "+
		"run `meshswarm volume move %[1]s --to %[4]s`", v.Name, v.Node, other.Name, other.Node)
}
