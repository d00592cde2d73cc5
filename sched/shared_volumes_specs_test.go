package sched

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/state"
)

func TestSharedVolumes(t *testing.T) {
	const stack = "label=" + state.LabelStack + "=s"
	for _, tt := range []struct {
		name     string
		services map[string][]string
		want     []SharedVolume
	}{
		{"two of three", map[string][]string{"a": {"volume=x"}, "b": {"volume=x:ro", "volume=y"}, "c": {"volume=z"}},
			[]SharedVolume{{Name: "x", Together: []string{"a", "b"}}}},
		{"one with a placement", map[string][]string{"a": {"volume=x"},
			"b": {"volume=x", "constraint=node.role==manager"}},
			[]SharedVolume{{Name: "x", Apart: []string{"a", "b"}}}},
		{"both with the same placement", map[string][]string{"a": {"volume=x", "constraint=node.id==n1"},
			"b": {"volume=x", "constraint=node.id==n1"}}, nil},
		{"several replicas", map[string][]string{"a": {"volume=x"}, "b": {"volume=x"}, "c": {"volume=x", "replicas=2"}},
			[]SharedVolume{{Name: "x", Together: []string{"a", "b"}, Apart: []string{"c"}}}},
		{"a cache", map[string][]string{
			"a": {"volume=x"},
			"b": {"volume=x", "label=" + state.LabelVolumeWait + "=0s"},
		}, nil},
		{"one for each task, and one on a server", map[string][]string{
			"a": {"volume=x-{{.Task.Slot}}", "volume=y:device=:/srv"},
			"b": {"volume=x-{{.Task.Slot}}", "volume=y:device=:/srv"}}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var specs []swarm.ServiceSpec
			for _, name := range sorted(tt.services) {
				s := &scenario{specs: map[string]map[string][]string{}}
				specs = append(specs, serviceSpec(name, s.options(name, append([]string{stack}, tt.services[name]...))))
			}
			if d := cmp.Diff(tt.want, SharedVolumes(specs)); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

func TestLinkedVolumes(t *testing.T) {
	for _, tt := range []struct {
		name     string
		services [][]string
		want     []string
	}{
		{"one volume", [][]string{{"volume=x", "volume=own"}, {"volume=x:ro"}, {"volume=z"}}, []string{"", "", ""}},
		{"a backup of two", [][]string{{"volume=x"}, {"volume=y", "volume=own"}, {"volume=x:ro", "volume=y:ro"}},
			[]string{"y", "x", ""}},
		{"a chain", [][]string{{"volume=x"}, {"volume=z"}, {"volume=x", "volume=y"}, {"volume=y", "volume=z"}},
			[]string{"y,z", "x,y", "z", "x"}},
		{"replicas link nothing", [][]string{{"volume=x"}, {"volume=y"}, {"volume=x", "volume=y", "replicas=2"}},
			[]string{"", "", ""}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var specs []swarm.ServiceSpec
			for _, args := range tt.services {
				s := &scenario{specs: map[string]map[string][]string{}}
				specs = append(specs, serviceSpec("s", s.options("s", append(args, "label="+state.LabelStack+"=s"))))
			}
			if d := cmp.Diff(tt.want, LinkedVolumes(specs)); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}
