package control

import (
	"encoding/json"
	"path"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

// writerSpec reads a service like "crm_db /srv/pg on=n1". Its name begins with its stack, if it has one.
func writerSpec(text string) *swarm.ServiceSpec {
	words := strings.Fields(text)
	m := mount.Mount{Type: mount.TypeVolume, Source: words[1], Target: "/files"}
	if path.IsAbs(m.Source) {
		m.Type = mount.TypeBind
	}

	s := &swarm.ServiceSpec{Name: words[0], Labels: map[string]string{}}
	s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	if stack, _, inStack := strings.Cut(s.Name, "_"); inStack {
		s.Labels[state.LabelStack] = stack
	}

	for _, word := range words[2:] {
		switch key, value, _ := strings.Cut(word, "="); key {
		case "ro":
			m.ReadOnly = true
		case "nfs":
			m.VolumeOptions = &mount.VolumeOptions{
				DriverConfig: &mount.Driver{Options: map[string]string{"type": "nfs"}},
			}
		case "shared-binds":
			s.Labels[state.LabelSharedBinds] = "true"
		case "on":
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==" + value}}
		case "replicas":
			*s.Mode.Replicated.Replicas, _ = strconv.ParseUint(value, 10, 8)
		case "global":
			s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
		}
	}

	s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "app:1", Mounts: []mount.Mount{m}}
	return s
}

// writersView returns a swarm of the nodes n1 and n2. A service with the word at=NODE has its claim there.
func writersView(services string, more ...state.Object) state.View {
	nodes := map[string]*state.Node{}
	for _, id := range []string{"n1", "n2"} {
		nodes[id] = &state.Node{ID: id, Description: swarm.NodeDescription{Hostname: id}}
		more = append(more, nodes[id])
	}

	for text := range strings.SplitSeq(services, ";") {
		spec := writerSpec(text)
		more = append(more, &state.Service{ID: spec.Name, Spec: *spec})

		if _, at, isPlaced := strings.Cut(text, "at="); isPlaced {
			claim := state.Claim{Service: spec.Name, Slot: 1, Name: spec.TaskTemplate.ContainerSpec.Mounts[0].Source}
			if path.IsAbs(claim.Name) {
				claim.Kind = state.PathDirectory
			}
			nodes[at].Claims = append(nodes[at].Claims, claim)
		}
	}
	return state.New().View().With(more)
}

func TestDataHasOneStackAsItsWriter(t *testing.T) {
	const crm, apart, sharing = "crm_db /srv/pg at=n1", "; test_db /srv/pg at=n2", "; test_db /srv/pg at=n1"

	for name, c := range map[string]struct {
		have, next string
		isShared   bool
	}{
		"the same directory":   {crm, "test_db /srv/pg/", true},
		"a path inside it":     {crm, "test_db /srv/pg/wal", true},
		"a path above it":      {crm, "test_db /srv", true},
		"a similar path":       {crm, "test_db /srv/pg2", false},
		"only for reading":     {crm, "test_db /srv/pg ro", false},
		"after a reader":       {"crm_db /srv/pg ro", "test_db /srv/pg", false},
		"in the same stack":    {crm, "crm_backup /srv/pg", false},
		"outside any stack":    {crm, "backup /srv/pg", false},
		"after one in none":    {"db /srv/pg at=n1", "test_db /srv/pg", false},
		"a fixed name":         {"crm_db pg at=n1", "test_db pg", true},
		"another volume":       {"crm_db crm_pg at=n1", "test_db test_pg", false},
		"a name for each slot": {"crm_db pg-{{.Task.Slot}}", "test_db pg-{{.Task.Slot}}", true},
		"a name per service":   {"crm_db {{.Service.Name}}", "test_db {{.Service.Name}}", false},

		"a socket":           {"crm_db /srv/a.sock", "test_db /srv/a.sock", false},
		"the system's":       {"crm_db /etc/localtime", "test_db /etc/localtime", false},
		"shared storage":     {"crm_db pg nfs", "test_db pg nfs", false},
		"shared bind mounts": {"crm_db /srv/pg shared-binds", "test_db /srv/pg shared-binds", false},

		"on another node":         {crm, "test_db /srv/pg on=n2", false},
		"a volume on another":     {"crm_db pg at=n1", "test_db pg on=n2", false},
		"before it has a node":    {"crm_db /srv/pg", "test_db /srv/pg on=n2", true},
		"pinned apart":            {"crm_db /srv/pg on=n1", "test_db /srv/pg on=n2", false},
		"both wait for a node":    {"crm_db /srv/pg on=n3", "test_db /srv/pg on=n3", true},
		"beside a global service": {"crm_db /srv/pg global at=n1", "test_db /srv/pg on=n2", true},
		"data that was left":      {"crm_db /srv/pg on=n2 at=n1", "test_db /srv/pg on=n1", true},
		"kept apart by its data":  {crm + apart, "test_db /srv/pg", false},
		"moved to the other":      {crm + apart, "test_db /srv/pg on=n1", true},
		"spread to the other":     {crm + apart, "test_db /srv/pg replicas=2", true},

		"shared already":        {crm + sharing, "test_db /srv/pg", false},
		"for the first, too":    {crm + sharing, "crm_db /srv/pg", false},
		"for another service":   {crm + sharing, "test_new /srv/pg/wal", false},
		"but not for a third":   {crm + sharing, "demo_db /srv/pg", true},
		"nor for further data":  {crm + sharing + "; crm_web /srv/up at=n1", "test_db /srv", true},
		"nor after only a read": {crm + "; test_db /srv/pg ro", "test_db /srv/pg", true},
	} {
		shared := findShared(writersView(c.have), nil, []*swarm.ServiceSpec{writerSpec(c.next)})
		if (len(shared) > 0) != c.isShared {
			t.Errorf("%s: %q beside %q begins to share %v, want anything: %t", name, c.next, c.have, shared, c.isShared)
		}
	}
}

func TestLinkDoesNotHideAWriter(t *testing.T) {
	const crm, linked = "crm_db /srv/pg at=n1", "/home/ada/crm/pg"
	links := pathLinks{"n1": {linked: "/srv/pg", "/home/ada/crm": "/srv"}}

	for name, c := range map[string]struct {
		have, next string
		isShared   bool
	}{
		"the second has the link": {crm, "test_db " + linked, true},
		"the first has the link":  {"crm_db " + linked + " at=n1", "test_db /srv/pg/wal", true},
		"a link above it":         {crm, "test_db /home/ada/crm", true},
		"on a node without it":    {"crm_db /srv/pg at=n2", "test_db " + linked, false},
		"shared already":          {crm + "; test_db " + linked + " at=n1", "test_new /srv/pg", false},
	} {
		shared := findShared(writersView(c.have), links, []*swarm.ServiceSpec{writerSpec(c.next)})
		if (len(shared) > 0) != c.isShared {
			t.Errorf("%s: %q beside %q begins to share %v, want anything: %t", name, c.next, c.have, shared, c.isShared)
		}
	}
}

func TestReplicatedVolumeIsSharedOnAnyNode(t *testing.T) {
	v := writersView("crm_db pg at=n1", &state.VolumeSet{ID: "set", Volumes: []string{"pg"}, Holder: "n1"})

	if shared := findShared(v, nil, []*swarm.ServiceSpec{writerSpec("test_db pg on=n2")}); len(shared) != 1 {
		t.Errorf("the second stack shares %v, want the volume", shared)
	}
}

func writerRequest(text string) (stack string, r api.DeployRequest) {
	spec := writerSpec(text)
	r.Services = []state.DeployedService{{Spec: *spec}}
	r.Listed = []state.ListedService{{Name: spec.Name}}
	return spec.Labels[state.LabelStack], r
}

// submitWriter submits the deploy of one service. The last word may be --share-data.
func submitWriter(b *Backend, text string) error {
	stack, r := writerRequest(text)
	r.ShareData = strings.HasSuffix(text, "--share-data")
	_, err := b.submit(stack, ada, r)
	return err
}

func TestTwoProjectsShareDownloads(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		deployed := func(text string) error {
			defer w.pass(time.Minute)
			return submitWriter(w.backend, text)
		}
		w.must(deployed("torrent_client /mnt/downloads"))

		err := deployed("films_library /mnt/downloads")
		wantRefusal(t, "without the flag", err, "service torrent_client of stack torrent writes to it")
		if !cerrdefs.IsConflict(err) || len(w.store.View().Deploys("films")) > 0 {
			t.Errorf("the refusal %v is no conflict, or the deploy has an entry in the history", err)
		}

		w.must(deployed("films_library /mnt/downloads --share-data"))
		tasks := w.store.View().Tasks()
		if images := runningImages(w.store.View(), w.store.View().ServiceByName("films_library")); len(images) != 1 {
			t.Fatalf("the confirmed service runs %v", images)
		}

		wantRefusal(t, "the second again", deployed("films_library /mnt/downloads"), "")
		wantRefusal(t, "the first again", deployed("torrent_client /mnt/downloads"), "")
		if now := w.store.View().Tasks(); len(now) != len(tasks) {
			t.Errorf("unchanged deploys have made %d tasks of %d", len(now), len(tasks))
		}
		wantRefusal(t, "a change", deployed("films_library /mnt/downloads on=n1"), "")
	})
}

func TestStoppedStackKeepsItsData(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.must(submitWriter(w.backend, "crm_db pg"))
		w.pass(time.Minute)

		const force = true
		w.must(w.backend.stop("crm", force))
		w.pass(time.Minute)
		wantRefusal(t, "beside a stopped stack", submitWriter(w.backend, "test_db pg"), "--share-data")

		w.must(w.backend.RemoveService("crm_db"))
		w.pass(time.Minute)
		wantRefusal(t, "after its removal", submitWriter(w.backend, "test_db pg"), "")
	})
}

func TestTwoWritersAtOnce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.endTerm() // the first deploy stays in its queue

		slow := *w.backend
		slow.Node = overtakenNode{slow.Node, overtakenCluster{worldCluster{w: w}, sync.OnceFunc(func() {
			w.must(submitWriter(w.backend, "crm_db /srv/pg"))
		})}}
		wantRefusal(t, "the second of two", submitWriter(&slow, "test_db /srv/pg"), "--share-data")
	})
}

func TestDryRunOfSecondWriter(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		refusals := func(request api.DryRunRequest, services ...string) []api.Refusal {
			for _, text := range services {
				spec, _ := json.Marshal(writerSpec(text))
				change := api.Change{Do: deploy.Create, Kind: deploy.KindService, Spec: spec}
				request.Changes = append(request.Changes, change)
			}
			answer, err := w.backend.DryRun(request)
			w.must(err)
			return answer.RefusedData
		}
		w.must(submitWriter(w.backend, "crm_db pg"))
		w.pass(time.Minute)

		got := refusals(api.DryRunRequest{Stack: "test"}, "test_web uploads", "test_db pg")
		if len(got) != 1 || got[0].Service != "test_db" || !strings.Contains(got[0].Message, "--share-data") {
			t.Errorf("without the flag, the dry run refuses %+v, want the second service", got)
		}
		if got := refusals(api.DryRunRequest{Stack: "test", ShareData: true}, "test_db pg"); len(got) > 0 {
			t.Errorf("with the flag, the dry run refuses %+v", got)
		}

		w.must(submitWriter(w.backend, "test_db pg --share-data"))
		w.pass(time.Minute)
		if got := refusals(api.DryRunRequest{Stack: "test"}, "test_db other", "test_new pg"); len(got) > 0 {
			t.Errorf("when the mount goes to another service, the dry run refuses %+v", got)
		}
	})
}

// TestDockersClientsShareData: their stacks are like those that have shared data since before the rule.
func TestDockersClientsShareData(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.must(submitWriter(w.backend, "crm_db pg"))
		w.pass(time.Minute)

		docker := *w.backend
		docker.isOtherClient = true
		made, err := docker.CreateService(*writerSpec("test_db pg"), "", false)
		w.must(err)
		if warnings := strings.Join(made.Warnings, "\n"); !strings.Contains(warnings, "of stack crm writes to it") {
			t.Errorf("the warnings are %q, want one about the other stack", warnings)
		}

		wantRefusal(t, "its first deploy", submitWriter(w.backend, "test_db pg"), "")
	})
}
