package allowlist_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestShown(t *testing.T) {
	const hidden = reason.Hidden
	secret := reason.Private("hunter2")
	for want, m := range map[string]reason.Message{
		"any new words on node1":                reason.Sprintf("any new words on %s", "node1"),
		"no node (constraints; full) " + hidden: reason.Sprintf("no node (constraints: %s, %s; full)", secret, secret),
		"has its files in … on a " + hidden:     reason.Sprintf("has its files in %s on a", secret),
		"hook: exit code 3 " + hidden:           reason.Sprintf("hook: %s", reason.Private("exit code 3: hunter2")),
		"pull: access denied " + hidden:         reason.Sprintf("pull: %v", errors.New("hunter2: access denied")),
		hidden:                                  reason.FromText("hunter2"),
	} {
		if got := reason.Shown(m); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A viewer gets the public part and the reason of each message, and no digest of a private text.
func TestReasonsPassTheFilter(t *testing.T) {
	m := reason.Sprintf("new words: %s", reason.Private("hunter2")).As(reason.HookFailed)
	labels := reason.Labeled(nil, m)
	task := swarm.Task{Labels: labels, Status: swarm.TaskStatus{Err: m.String()}}
	checkFiltered(t, allowlist.Task, task, m, reason.TaskErr)

	service := swarm.Service{UpdateStatus: &swarm.UpdateStatus{Message: m.String()}}
	service.Spec.Labels = labels
	checkFiltered(t, allowlist.Service, service, m, reason.UpdateMessage)

	node := swarm.Node{Status: swarm.NodeStatus{Message: m.String()}}
	node.Description.Engine.Labels = labels
	checkFiltered(t, allowlist.Node, node, m, reason.NodeMessage)

	var run state.Run
	run.SetError(m)
	runs := map[string]state.Runs{"job": {Last: run}}
	checkFiltered(t, allowlist.Runs, runs, m, func(all *map[string]state.Runs) reason.Message {
		last := (*all)["job"].Last
		return last.Reasons.Of(last.Error)
	})
}

// Each kind of object in the stats has its own table.
func TestReasonsInStatsPassTheFilter(t *testing.T) {
	m := reason.Sprintf("new words: %s", reason.Private("hunter2"))
	text, table := m.String(), reason.TableOf(m)
	stats := api.Stats{
		Backups:         &state.BackupStatus{Err: text, Reasons: table},
		LoneImages:      []api.LoneImage{{Error: text, Reasons: table}},
		VolumeSets:      []*state.VolumeSet{{Problem: text, Reasons: table}},
		TroubledSites:   []api.Site{{Problem: text, Reasons: table}},
		TroubledRecords: map[string]state.HostRecords{"a.example": {Problem: text, Reasons: table}},
	}
	for name, read := range map[string]func(*api.Stats) reason.Message{
		"backups": func(s *api.Stats) reason.Message { return s.Backups.Reasons.Of(s.Backups.Err) },
		"image":   func(s *api.Stats) reason.Message { return s.LoneImages[0].Reasons.Of(s.LoneImages[0].Error) },
		"set":     func(s *api.Stats) reason.Message { return s.VolumeSets[0].Reasons.Of(s.VolumeSets[0].Problem) },
		"site": func(s *api.Stats) reason.Message {
			return s.TroubledSites[0].Reasons.Of(s.TroubledSites[0].Problem)
		},
		"records": func(s *api.Stats) reason.Message {
			records := s.TroubledRecords["a.example"]
			return records.Reasons.Of(records.Problem)
		},
	} {
		t.Run(name, func(t *testing.T) { checkFiltered(t, allowlist.Stats, stats, m, read) })
	}
}

func checkFiltered[T any](
	t *testing.T, list allowlist.List, object T, whole reason.Message, read func(*T) reason.Message,
) {
	t.Helper()
	text, _ := json.Marshal(object)
	text, err := list.Reduce(text)
	digest, _, _ := strings.Cut(string(reason.TableOf(whole)), ",")
	if err != nil || strings.Contains(string(text), digest) {
		t.Errorf("%v: %s", err, text)
	}
	var reduced T
	if err := json.Unmarshal(text, &reduced); err != nil {
		t.Fatal(err)
	}
	for _, filtered := range []T{reduced, allowlist.Copy(list, object), allowlist.Copy(list, reduced)} {
		if got := read(&filtered); got.String() != "new words "+reason.Hidden || got.Reason != whole.Reason {
			t.Errorf("%T: got %q with %+v", object, got, got.Reason)
		}
	}
}
