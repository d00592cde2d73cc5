package swarmtest

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	daemon "github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// The manager is restored to a state whose holder has been replaced since. The service does not start on that node's
// stale volume, and nothing is deleted. A task that has ended since is replaced.
func TestBackupOlderThanFailover(t *testing.T) {
	Run(t, oneManager, func(s *Swarm) {
		spec := databaseSpec()
		delete(spec.Labels, state.LabelVolumeFailover)
		d := startDatabase(s, spec)
		web := On("node.hostname=="+d.keeper.Name, Service("web", 1))
		s.Deploy("shop", web)
		restore := backUp(s)
		web.TaskTemplate.ContainerSpec.Image = "web:2"
		s.Deploy("shop", web)
		d.failOverByHand()
		stale := d.holder.Written("db")

		restore()
		s.AwaitProblem(fmt.Sprintf("`meshswarm volume create --node %s db` continues with that", d.keeper))
		problems, err := s.Leader().Problems(s.Context())
		if err != nil || strings.Contains(fmt.Sprint(problems), "volume rm") {
			s.Errorf("status advises to remove a volume: %+v, %v", problems, err)
		}
		s.Eventually(time.Minute, "the task that the backup lacks stops", d.servedBy())
		d.holder.Start()
		s.Throughout(time.Minute, "the database waits", d.servedBy())
		if !slices.ContainsFunc(s.View().Tasks(), func(t *state.Task) bool {
			return strings.Contains(t.Status.Err, "has changed nodes since")
		}) {
			s.Errorf("no task says why it waits")
		}
		if image := s.AwaitRunning("web", 1)[0].Task.Spec.ContainerSpec.Image; image != "web:1" {
			s.Errorf("%s runs, want the image of the backup", image)
		}

		_, err = s.Leader().API().CreateVolume(s.Context(), d.keeper.Name, volume.CreateOptions{Name: "db"})
		s.Must(err)
		s.Eventually(time.Minute, "the newer volume serves", d.servedBy(d.keeper))
		d.wantFork(stale)
		s.AwaitCopies("db")
		if n := s.Failovers("db"); n != 1 {
			s.Errorf("the volume has continued from a snapshot %d times, want once", n)
		}
	})
}

// All machines are lost. No node of the restored swarm has backed the holder's lease, so none waits for it.
func TestRestoreAfterEverythingIsLost(t *testing.T) {
	Run(t, oneManager, func(s *Swarm) {
		manager := s.Leader()
		store := swarm.SecretSpec{Name: "store"}
		store.Data = []byte("key=" + strings.Repeat("A", 43) + "=\ndirectory=" + t.TempDir())
		_, err := manager.Docker().SecretCreate(s.Context(), store)
		s.Must(err)
		spec := On("node.id!="+manager.ID, Database("db", 5*time.Minute)) // the restored manager has another ID
		spec.Labels[state.LabelVolumeCopies], spec.Labels[state.LabelVolumeOffSite] = "1", store.Name
		d := startDatabase(s, spec)
		s.AwaitSet("db", time.Minute, "the off-site backup", func(s *state.VolumeSet) bool {
			return s.Copy(state.OffSite).Snapshot != ""
		})
		restore, lost := backUp(s), []string{manager.ID, d.holder.ID, d.keeper.ID}
		d.holder.PowerOff()
		d.keeper.PowerOff()

		restore()
		s.Pass(time.Minute)
		for _, id := range lost {
			s.Must(s.Leader().Docker().NodeRemove(s.Context(), id, swarm.NodeRemoveOptions{Force: true}))
		}
		_, err = manager.API().FailOver(s.Context(), "db", api.Failover{})
		s.Must(err)
		s.Eventually(usualWait, "the restored volume serves", d.servedBy(manager))
		if restored, _ := s.View().Cluster().Restored(); !d.set().Last.Lost.Equal(restored) {
			s.Errorf("the backup's age counts until %v, want the swarm's restore at %v", d.set().Last.Lost, restored)
		}
	})
}

// Removing a holder does not end its lease. The restore waits for that, and says so.
func TestRestoreWaitsForRemovedHolder(t *testing.T) {
	Run(t, oneManager, func(s *Swarm) {
		spec := databaseSpec()
		spec.Labels[state.LabelVolumeFailover] = "2m"
		d := startDatabase(s, spec)
		d.holder.Network.Cut()
		s.Pass(usualWait)
		s.Must(s.Leader().Docker().NodeRemove(s.Context(), d.holder.ID, swarm.NodeRemoveOptions{Force: true}))
		_, err := s.Leader().API().FailOver(s.Context(), "db", api.Failover{})
		if d.set().Change == nil { // the leader may have begun a failover by itself
			s.Must(err)
		}
		s.AwaitProblem("until its lease ends")
		s.Must(d.servedBy(d.holder)())
		s.Eventually(2*time.Minute, "the keeper serves", d.servedBy(d.keeper))
	})
}

// failOverByHand loses the holder, and waits until the keeper has taken over and has a snapshot of its own.
func (d database) failOverByHand() {
	d.holder.PowerOff()
	d.Eventually(time.Minute, "the user's failover", func() error {
		_, err := d.Leader().API().FailOver(d.Context(), "db", api.Failover{})
		return err
	})
	d.Eventually(time.Minute, "the keeper serves", d.servedBy(d.keeper))
	d.AwaitSet("db", 2*time.Minute, "its snapshot", func(s *state.VolumeSet) bool {
		return s.Copy(d.keeper.ID).Taken.After(s.Last.Since)
	})
}

// backUp makes a backup of the only manager. restore empties that machine, and starts a new node from the backup.
func backUp(s *Swarm) (restore func()) {
	n, passphrase := s.Leader(), []byte("correct horse battery")
	key, err := backup.NewKey(passphrase)
	s.Must(err)
	how, err := key.Request()
	s.Must(err)
	var file bytes.Buffer
	s.Must(keeper.Writer{NodeID: n.ID, Logger: slog.New(slog.DiscardHandler)}.Write(s.View(), how, &file))
	return func() {
		n.PowerOff()
		n.awaitEnd()
		s.Must(os.RemoveAll(n.dir))
		_, err := daemon.Restore(s.Context(), n.dir, &file, nil, func() ([]byte, error) { return passphrase, nil })
		s.Must(err)
		identity, err := secrets.LoadIdentity(filepath.Join(n.dir, datadir.Certs), nil)
		s.Must(err)
		synctest.Wait() // for all that has read the old identity
		n.identity, n.ID, n.meshKey = identity, identity.NodeID(), newMeshKey()
		n.Start()
	}
}
