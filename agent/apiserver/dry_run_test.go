package apiserver

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
)

// TestDryRun: the response has all rejections at once, with the texts of the real changes, and nothing is changed.
func TestDryRun(t *testing.T) {
	cluster, c := startManager(t)
	taken := create(t, c, spec("taken", publish(8080, swarm.PortConfigPublishModeIngress)))
	before := cluster.store.Index()
	body := func(v any) json.RawMessage {
		text, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	uses := spec("web", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "back"}}
		s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{
			{SecretName: "key", File: &swarm.SecretReferenceFileTarget{Name: "key"}},
		}
	})
	overlaps := network.CreateRequest{Name: "more",
		Driver: "overlay", IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: "10.200.0.0/24"}}}}
	changes := []api.Change{
		{
			Do:   "create",
			Kind: "network",
			Spec: body(network.CreateRequest{Name: "back",
				Driver: "overlay", IPAM: overlaps.IPAM}),
		},
		{Do: "create", Kind: "secret", Spec: body(swarm.SecretSpec{Name: "key"})},
		{Do: "create", Kind: "config", Spec: body(swarm.ConfigSpec{
			Name: "conf", Data: []byte("{{"), Templating: &swarm.Driver{Name: "golang"},
		})},
		{Do: "create", Kind: "service", Spec: body(uses)}, // of objects that exist only in the dry run
		{Do: "create", Kind: "service", Spec: body(spec("second", publish(8080, swarm.PortConfigPublishModeIngress)))},
		{Do: "create", Kind: "network", Spec: body(overlaps)},
		{Do: "update", Kind: "service", ID: taken, Version: 1, Spec: body(spec("taken"))},
		{Do: "remove", Kind: "service", ID: taken},
		{Do: "create", Kind: "service", Spec: body(spec("second", publish(8080, swarm.PortConfigPublishModeIngress)))},
		{Do: "paint", Kind: "service"},
	}
	code, _, text := raw(t, socketOf(c), http.MethodPost, "/meshswarm/dry-run",
		string(body(api.DryRunRequest{Changes: changes})))
	var answer api.DryRunResponse
	if err := json.Unmarshal([]byte(text), &answer); err != nil || code != http.StatusOK {
		t.Fatalf("%d %s %v", code, text, err)
	}
	want := map[int]string{
		2: "is not a template",
		4: "port '8080'",
		5: "overlaps",
		6: "out of sequence",
		9: "cannot paint",
	}
	for _, r := range answer.Refused {
		if part := want[r.Change]; part == "" || !strings.Contains(r.Message, part) {
			t.Errorf("change %d: %q, want %q", r.Change, r.Message, part)
		}
		delete(want, r.Change)
	}
	if len(want) > 0 {
		t.Errorf("not refused: %v", want)
	}
	if now := cluster.store.Index(); now != before {
		t.Errorf("the store went from %d to %d", before, now)
	}
}
