package control

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// dataService returns the service db with one mount, and labels in the form KEY=VALUE.
func dataService(m mount.Mount, labels ...string) *state.Service {
	s := &state.Service{ID: "db"}
	s.Spec.Name, s.Spec.Labels = "db", map[string]string{}
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "db", Mounts: []mount.Mount{m}}
	for _, label := range labels {
		key, value, _ := strings.Cut(label, "=")
		s.Spec.Labels[key] = value
	}
	return s
}

func projectVolume() mount.Mount {
	return mount.Mount{Type: mount.TypeVolume, Source: "notes_pg", Target: "/pg",
		VolumeOptions: &mount.VolumeOptions{Labels: map[string]string{state.LabelProjectPath: "./pg"}}}
}

func bindAt(target string) mount.Mount {
	return mount.Mount{Type: mount.TypeBind, Source: "/home/ada/notes/pg", Target: target}
}

func TestDataStays(t *testing.T) {
	const keep, replace = state.LabelKeepUnnamed + "=", state.LabelReplaceVolume + "="
	named := mount.Mount{Type: mount.TypeVolume, Source: "named", Target: "/pg"}
	unnamed := mount.Mount{Type: mount.TypeVolume, Target: "/cache"}
	project, keeping := dataService(projectVolume()), dataService(unnamed, keep+"true")
	for name, c := range map[string]struct {
		old, next       *state.Service
		empty, rollback bool
		refusal         string
	}{
		"the same volume":     {old: project, next: project},
		"a bind mount":        {old: project, next: dataService(bindAt("/pg/")), refusal: replace + "/pg "},
		"which is meant":      {old: project, next: dataService(bindAt("/pg"), replace+"/x, /pg/")},
		"another is meant":    {old: project, next: dataService(bindAt("/pg"), replace+"/x"), refusal: "=/x,/pg "},
		"at another target":   {old: project, next: dataService(bindAt("/other"))},
		"a named volume":      {old: project, next: dataService(named)},
		"over a named volume": {old: dataService(named), next: dataService(bindAt("/pg"))},
		"back to the volume":  {old: dataService(bindAt("/pg")), next: project},
		"a rollback":          {old: project, next: dataService(bindAt("/pg")), rollback: true, refusal: "x-mount"},

		"the label stays":       {old: keeping, next: keeping},
		"the label is dropped":  {old: keeping, next: dataService(unnamed), refusal: "empty directory at /cache"},
		"without files":         {old: keeping, next: dataService(unnamed), empty: true},
		"the label is false":    {old: keeping, next: dataService(unnamed, keep+"false")},
		"the loss is meant":     {old: keeping, next: dataService(unnamed, replace+"/cache")},
		"another mount is used": {old: keeping, next: dataService(bindAt("/cache"))},
	} {
		v := viewOf(t, &state.Node{ID: "n", Paths: []state.DataPath{
			{Kind: state.PathKept, Path: "/cache", Volume: "db.1.unnamed-aaaaaaaa", Service: "db", Unused: c.empty}}})
		wantRefusal(t, name, checkDataStays(v, c.next, c.old, c.rollback), c.refusal)
	}
}

// TestUpdateOfAnotherClient: Docker's client sends the file as it is written, without its volume.
func TestUpdateOfAnotherClient(t *testing.T) {
	store, old := state.New(), dataService(projectVolume())
	if err := store.Apply(1, state.Batch{Ops: []state.Op{
		{Action: state.Create, Object: &state.Cluster{ID: "swarm", Level: state.Level}},
		{Action: state.Create, Object: old},
	}}); err != nil {
		t.Fatal(err)
	}
	b := &Backend{Node: trialNode{cluster: &trialCluster{store: store}}, Now: time.Now}
	update := func(s *state.Service) (*swarm.ServiceUpdateResponse, error) {
		version := store.View().Service("db").Version.Index
		return b.UpdateService("db", version, s.Spec, swarm.ServiceUpdateOptions{}, false)
	}
	_, err := update(dataService(bindAt("/pg")))
	wantRefusal(t, "by accident", err, "use `meshswarm deploy` instead")
	_, err = update(dataService(bindAt("/pg"), state.LabelReplaceVolume+"=/pg"))
	wantRefusal(t, "on purpose", err, "")
}

func TestNoteOnUnnamedVolumeWithoutCopies(t *testing.T) {
	for _, c := range []struct {
		keeps   string
		isNoted bool
	}{{"true", false}, {"false", true}} {
		s := dataService(mount.Mount{Type: mount.TypeVolume, Target: "/data"}, state.LabelVolumeCopies+"=1",
			state.LabelKeepUnnamed+"="+c.keeps)

		notes := strings.Join(copyNotes(viewOf(t, &state.Cluster{ID: "swarm", Level: state.Level}), s), "\n")
		if strings.Contains(notes, "/data is not copied") != c.isNoted {
			t.Errorf("%+v: the notes are %q", c, notes)
		}
	}
}
