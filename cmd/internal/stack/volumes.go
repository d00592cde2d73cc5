package stack

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// planVolumes creates missing cluster volumes, and checks that external ones exist. A deploy never removes a volume,
// because of its data: neither does --prune, nor the removal of the stack.
func (plan *stackPlan) planVolumes(ctx context.Context) error {
	if len(plan.stack.Volumes) == 0 {
		return nil // no need to ask the node's engine
	}
	list, err := plan.node.VolumeList(ctx, volume.ListOptions{})
	if err != nil {
		return err
	}
	for _, v := range plan.stack.Volumes {
		want := v.Options
		i := slices.IndexFunc(list.Volumes, func(have *volume.Volume) bool {
			return have.ClusterVolume != nil && have.Name == want.Name
		})
		switch {
		case i < 0 && v.External:
			return fmt.Errorf("cluster volume %q could not be found: create it with `meshswarm volume create "+
				"--driver PLUGIN --type mount %s`, or describe it in the file (x-cluster-spec)", want.Name, want.Name)
		case i < 0:
			plan.add(planStep{do: doCreate, kind: "volume", name: want.Name, why: "by " + want.Driver,
				change: changeTo(want), run: func(ctx context.Context) error {
					_, err := plan.node.VolumeCreate(ctx, want)
					return err
				}})
		case list.Volumes[i].Status["Removed"] == true:
			return fmt.Errorf("cluster volume %q is still being removed: deploy again when `meshswarm volume ls "+
				"--cluster` no longer lists it", want.Name)
		case !v.External:
			plan.keepVolume(list.Volumes[i], want)
		}
	}
	return nil
}

// keepVolume keeps a volume, and updates only its availability if the files set one.
func (plan *stackPlan) keepVolume(have *volume.Volume, want volume.CreateOptions) {
	step := planStep{do: doKeep, kind: "volume", name: want.Name, why: volumeDrift(have, want)}
	old, now := have.ClusterVolume.Spec.Availability, want.ClusterVolumeSpec.Availability
	if now != "" && now != old {
		step.do = doUpdate
		step.why = strings.TrimSuffix(fmt.Sprintf("Availability %s → %s; %s", old, now, step.why), "; ")
		step.run = func(ctx context.Context) error {
			// Read the version again: it changes whenever the volume gets to a node.
			v, err := plan.node.VolumeInspect(ctx, have.ClusterVolume.ID)
			if err != nil {
				return err
			}
			if v.ClusterVolume == nil {
				return errors.New("it is no longer a cluster volume")
			}
			spec := v.ClusterVolume.Spec
			spec.Availability = now
			return plan.node.VolumeUpdate(ctx, v.ClusterVolume.ID, v.ClusterVolume.Version,
				volume.UpdateOptions{Spec: &spec})
		}
	}
	plan.add(step)
}

// volumeDrift says how an existing volume differs from the files, with the files' keys.
func volumeDrift(have *volume.Volume, want volume.CreateOptions) string {
	a, b := have.ClusterVolume.Spec, want.ClusterVolumeSpec
	var differs []string
	for _, f := range []struct {
		key       string
		have, now any
	}{
		{"driver", have.Driver, want.Driver},
		{"driver_opts", have.Options, want.DriverOpts},
		{"labels", withLabel(have.Labels, compose.LabelStack, ""), withLabel(want.Labels, compose.LabelStack, "")},
		{"group", a.Group, b.Group},
		{"access_mode", a.AccessMode, b.AccessMode},
		{"capacity_range", pointer.Value(a.CapacityRange), pointer.Value(b.CapacityRange)},
		{"secrets", a.Secrets, b.Secrets},
		{"accessibility_requirements", pointer.Value(a.AccessibilityRequirements),
			pointer.Value(b.AccessibilityRequirements)},
	} {
		if jsonOf(f.have) != jsonOf(f.now) {
			differs = append(differs, f.key)
		}
	}
	if len(differs) == 0 {
		return ""
	}
	return fmt.Sprintf("it stays as it is, although the files differ in %s: only a volume's availability "+
		"can be changed",
		strings.Join(differs, " and "))
}

// jsonOf formats a value for comparison. An empty list or mapping equals none.
func jsonOf(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // plain data
	}
	if s := string(text); !slices.Contains([]string{"null", "{}", "[]"}, s) {
		return s
	}
	return ""
}
