package apiserver

import (
	"net/http"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/state"
)

func TestRotate(t *testing.T) {
	fc, c := startManager(t)
	ctx := t.Context()
	first, err := c.SecretCreate(ctx, swarm.SecretSpec{
		Name: "pw", Labels: map[string]string{"a": "b"},
		Data: []byte("one"),
	})
	if err != nil {
		t.Fatal(err)
	}
	uses := func(name string, edits ...func(*swarm.ServiceSpec)) string {
		t.Helper()
		s := spec(name, edits...)
		s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{
			{SecretID: first.ID, SecretName: "pw", File: &swarm.SecretReferenceFileTarget{Name: "pw"}},
		}
		made, err := c.ServiceCreate(ctx, s, swarm.ServiceCreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return made.ID
	}
	web := uses("web")
	sums := uses("sums",
		func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}} })
	other, err := c.ServiceCreate(ctx, spec("other"), swarm.ServiceCreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	rotate := func(path, data, want string) {
		t.Helper()
		_, _, text := raw(t, socketOf(c), "POST", "/meshswarm/"+path+"/rotate", data)
		if !strings.Contains(text, want) {
			t.Errorf("%s: %s, want %q", path, text, want)
		}
	}
	for id, secret := range map[string]string{"by-id": first.ID, "by-name": "pw"} {
		fc.apply(t, state.Op{Action: state.Create, Object: &state.ClusterVolume{ID: id, Spec: state.VolumeSpec{
			Annotations: swarm.Annotations{
				Name: id,
			},
			ClusterVolumeSpec: volume.ClusterVolumeSpec{Secrets: []volume.Secret{{Key: "k", Secret: secret}}},
		}}})
	}
	code, _, text := raw(t, socketOf(c), "POST", "/meshswarm/secrets/pw/rotate", "two")
	if code != http.StatusOK || strings.Contains(text, "two") {
		t.Fatalf("%d %s", code, text)
	}
	v := fc.store.View()
	next, old := v.SecretByName("pw"), v.Secret(first.ID)
	switch {
	case next == nil || next.ID == first.ID || string(next.Spec.Data) != "two" || next.Spec.Labels["a"] != "b" ||
		len(next.Rotation.Services) != 2:
		t.Fatalf("next version: %+v", next)
	case string(old.Spec.Data) != "one" || old.Successor != next.ID || old.Spec.Labels[state.LabelVersionOf] != "pw" ||
		!strings.HasPrefix(old.Spec.Name, "pw-"):
		t.Errorf("old version: %+v", old)
	}
	for _, vol := range v.ClusterVolumes() { // the old version is deleted when no service needs it
		if got, err := v.VolumeSecrets(vol); err != nil || got["k"] != "two" ||
			(vol.ID == "by-id" && vol.Spec.Secrets[0].Secret != next.ID) {
			t.Errorf("volume %s has the secrets %v, %v", vol.ID, got, err)
		}
	}
	for id, version := range map[string]uint64{web: 2, sums: 2, other.ID: 1} {
		s := v.Service(id)
		if s.SpecVersion != version || v.Revision(id, version) == nil || (version == 2 &&
			(!state.Uses(&s.Spec, state.KindSecret, next.ID) ||
				!state.Uses(s.PreviousSpec, state.KindSecret, first.ID))) {
			t.Errorf("service %s: version %d, %+v",
				s.Spec.Name, s.SpecVersion, s.Spec.TaskTemplate.ContainerSpec.Secrets)
		}
	}
	if n := v.Service(sums).JobStatus.JobIteration.Index; n != 0 {
		t.Errorf("the job runs again: iteration %d", n)
	}
	// After a manual rollback, the service refers to the old version by its former name.
	s, _, err := c.ServiceInspectWithRaw(ctx, web, swarm.ServiceInspectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.ServiceUpdate(ctx, web, s.Version, s.Spec,
		swarm.ServiceUpdateOptions{Rollback: "previous"}); err != nil {
		t.Errorf("roll back to the old version: %v", err)
	}
	// The first rotation has not ended, web is back at the first version, and that version is named.
	rotate("secrets/"+first.ID, "three", web)
	v = fc.store.View()
	third := v.SecretByName("pw")
	if string(third.Spec.Data) != "three" || third.Rotation.From != first.ID || v.Secret(next.ID).Rotation != nil {
		t.Errorf("the third version: %+v", third)
	}
	for _, id := range []string{web, sums} {
		if !state.Uses(&v.Service(id).Spec, state.KindSecret, third.ID) {
			t.Errorf("service %s does not get the third version", v.Service(id).Spec.Name)
		}
	}

	cluster := v.Cluster().Clone()
	cluster.Level = state.Level
	fc.apply(t, state.Op{Action: state.Update, Object: cluster, Expected: cluster.Modified})
	token := swarm.Annotations{Name: "token", Labels: map[string]string{state.LabelStack: "shop"}}
	if _, err := c.SecretCreate(ctx, swarm.SecretSpec{Annotations: token, Data: []byte("leaked")}); err != nil {
		t.Fatal(err)
	}
	rotate("secrets/token", "new", `"Services":[]`)
	wasRotated := func(stack, data string) string {
		_, _, text := raw(t, socketOf(c), "POST", "/meshswarm/stacks/"+stack+"/rotated?kind=secret&of=token", data)
		return text
	}
	for _, q := range []struct{ stack, data, want string }{{"shop", "leaked", "true"}, {"shop", "new", "false"},
		{"other", "leaked", "false"}} {
		if got := wasRotated(q.stack, q.data); !strings.Contains(got, q.want) {
			t.Errorf("content %q in stack %s: %s, want %s", q.data, q.stack, got, q.want)
		}
	}
	rotate("secrets/nope", "three", "not found")
	rotate("configs/pw", "three", "config pw not found")
	if _, err := c.ConfigCreate(ctx, configSpec("big", strings.Repeat("x", state.MaxConfig-1))); err != nil {
		t.Fatal(err)
	}
	rotate("configs/big", "", "larger than 0")
	rotate("configs/big", strings.Repeat("y", state.MaxConfig-1), "too large to be changed in one step")
	rotate("configs/big", "small", `"Services":[]`)
}
