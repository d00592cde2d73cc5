package swarmtest

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	daemon "github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// This file has the steps of docs/guides/recovery.md. The commands are internal to package cmd, so it makes their
// requests itself.

// PowerOff powers all machines off. Heal lets them return.
func (s *Swarm) PowerOff() {
	for _, n := range s.Nodes {
		n.PowerOff()
	}
	for _, n := range s.Nodes {
		n.awaitEnd()
	}
}

// Recover restores the newest backup in the off-site store on new machines, which cannot reach the old ones. It returns
// when they are ready. RemoveLostNodes, RestoreVolumes and TakeOver are the next steps.
func (s *Swarm) Recover(size Size) *Swarm {
	s.Helper()
	return s.recoverOn(s.newNames("m", size.Managers), s.newNames("w", size.Workers))
}

// RecoverOnNamesakes is Recover on machines with the names of the lost ones.
func (s *Swarm) RecoverOnNamesakes() *Swarm {
	s.Helper()
	var names []string
	for _, n := range s.Nodes {
		names = append(names, n.Name)
	}
	return s.recoverOn(names[:len(s.Managers)], names[len(s.Managers):])
}

func (s *Swarm) recoverOn(managers, workers []string) *Swarm {
	s.Helper()
	lost := slices.Clone(s.machines)
	next := s.newSwarm(s.T, managers, workers)
	for _, n := range lost {
		const reachable = false
		next.observer.setReachable(n.ID, reachable)
	}

	first := next.Managers[0]
	first.note("the user restores the swarm")
	s.Must(first.restoreSwarm())
	next.start()
	return next
}

// restoreSwarm is `meshswarm restore --outside`.
func (n *Node) restoreSwarm() error {
	ctx, file := n.swarm.Context(), n.swarm.StoreFile()
	store, err := snapshot.ParseOffSite(file)
	if err != nil {
		return err
	}

	all, err := store.Backups(ctx)
	if err != nil || len(all) == 0 {
		return errors.Join(errors.New("the store lists no backup"), err)
	}
	newest, err := store.ReadBackup(ctx, all[0])
	if err != nil {
		return err
	}

	ask := func() ([]byte, error) { return []byte(passphrase), nil }
	if _, err := daemon.Restore(ctx, n.dir, bytes.NewReader(newest), file, ask); err != nil {
		return err
	}

	if n.identity, err = secrets.LoadIdentity(filepath.Join(n.dir, datadir.Certs), nil); err != nil {
		return err
	}
	n.ID = n.identity.NodeID()
	return nil
}

// RemoveLostNodes waits until the nodes that a backup has brought along are down, and removes them.
func (s *Swarm) RemoveLostNodes() {
	s.Helper()
	for _, n := range s.View().Nodes() {
		if !slices.ContainsFunc(s.Nodes, func(own *Node) bool { return own.ID == n.ID }) {
			s.removeNode(n.ID)
		}
	}
}

// removeNode is `meshswarm node rm --force`, once the node is down.
func (s *Swarm) removeNode(id string) {
	s.Helper()
	s.Eventually(5*time.Minute, "the removal of "+id, func() error {
		if is := s.View().Node(id).Status.State; is != swarm.NodeStateDown {
			return fmt.Errorf("it is %s", is)
		}
		return s.Leader().Docker().NodeRemove(s.Context(), id, swarm.NodeRemoveOptions{Force: true})
	})
	s.Notef("the user has removed %s", id)
}

// RestoreVolumes is `meshswarm volume restore --all`.
func (s *Swarm) RestoreVolumes() (failed error) {
	s.Helper()
	s.Notef("the user restores all volumes")

	nodes, err := s.Leader().Docker().NodeList(s.Context(), swarm.NodeListOptions{})
	if err != nil {
		return err
	}

	lost, _ := api.LostSets(s.View().VolumeSets(), nodes)
	var again []*state.VolumeSet
	for _, set := range lost {
		if err := s.restoreSet(set, nodes); set.InPlace && api.StatusOf(err) == http.StatusConflict {
			again = append(again, set)
		} else {
			failed = errors.Join(failed, err)
		}
	}

	for _, set := range again {
		failed = errors.Join(failed, s.restoreSet(set, nodes))
	}
	return failed
}

// restoreSet restores a set that a service uses, and waits for that.
func (s *Swarm) restoreSet(lost *state.VolumeSet, nodes []swarm.Node) error {
	s.Helper()
	view := s.View()

	set := view.VolumeSet(lost.ID)
	if set == nil || len(set.Users) == 0 {
		return nil
	}

	if set.Change == nil && set.Holder == lost.Holder {
		request := api.Failover{Node: api.NodeFor(set, "", view.VolumeSets(), nodes)}
		if _, err := s.Leader().API().FailOver(s.Context(), api.ExactRef(set), request); err != nil {
			return err
		}
	}
	return s.awaitChange(lost.ID)
}

// awaitChange waits until a set has no move or restore under way, and returns the error of the last one.
func (s *Swarm) awaitChange(id string) (failed error) {
	s.Helper()
	s.Eventually(15*time.Minute, "the change of a set's holder", func() error {
		switch set := s.View().VolumeSet(id); {
		case set == nil:
		case set.Change != nil || set.Arriving:
			return fmt.Errorf("%s: %+v", set.Name(), set.Change)
		case set.Failed():
			failed = fmt.Errorf("the %s of %s has failed: %s", set.Last.Kind, set.Name(), set.Last.Err)
		}
		return nil
	})
	return failed
}

// TakeOver is `meshswarm swarm take-over`.
func (s *Swarm) TakeOver() {
	s.Helper()
	s.Notef("the user lets the swarm take over")
	s.Eventually(time.Minute, "the take-over", func() error {
		_, err := s.Leader().API().TakeOver(s.Context())
		return err
	})
}
