package volume

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// pause keeps the writers of a holder without a lease paused, until ctx ends. Their links are cut already. The pause
// also stops the work that needs no network, and keeps failing health checks from killing them.
func (s *set) pause(ctx context.Context, v *state.VolumeSet) {
	retry(ctx, func() error {
		resume, err := s.disk(v).Pause(ctx, v.Volumes)
		if err == nil {
			<-ctx.Done()
			resume()
		}
		return err
	}, func(err error) { s.log.Warn("pause the tasks; they stay cut off", "err", err) })
}

// giveUp removes a former holder's volumes. If they may have data that the new holder lacks, it makes forks first.
func (s *set) giveUp(ctx context.Context, v *state.VolumeSet) {
	former := v.FormerOn(s.n.cfg.NodeID)
	began := time.Now()
	retry(ctx, func() error {
		var forks []string
		for _, name := range former.Volumes {
			if err := s.n.cfg.Idle(ctx, name); err != nil { // a task writes as it stops
				return err
			}
			if former.Fork && !s.isUnchanged(ctx, name, former.Final) {
				fork, err := s.fork(ctx, name, v.Status.Size)
				if err != nil {
					return reason.Errorf("keep volume %s as a fork: %w", name, err)
				}
				if fork != "" {
					forks = append(forks, fork)
				}
			}
			if _, err := s.n.cfg.Disk.Describe(ctx, []string{name}); errors.Is(err, disk.ErrNoVolume) {
				continue
			}
			if err := s.n.cfg.Remove(ctx, name); err != nil {
				return err
			}
		}
		if err := os.RemoveAll(filepath.Join(s.dir, baseDir)); err != nil {
			return err
		}
		s.log.Info("another node holds the volumes now", "volumes", former.Volumes, "forks", forks)
		s.tell(v, func(r *state.VolumeSetReport) { r.GaveUp, r.Forks, r.FormerErr = true, forks, "" })
		return nil
	}, func(err error) {
		if time.Since(began) > state.DefaultStopGrace { // not while the tasks are still stopping
			s.log.Warn("give up volumes that another node holds now", "err", err)
			s.tell(v, func(r *state.VolumeSetReport) { setError(r, &r.FormerErr, err) })
		}
	})
}

// forkFile stores the name suffix of the forks that are being made, so that a restart continues with the same names. It
// is removed before the node can hold the set again: the forks of a later failover must not count as made.
const forkFile = "fork"

// fork renames or copies a volume to its fork, unless that was done before. It returns the fork's name, or "" if
// neither the volume nor the fork exists. size is the approximate size of the whole set.
func (s *set) fork(ctx context.Context, name string, size int64) (string, error) {
	d := s.n.cfg.Disk
	path := filepath.Join(s.dir, forkFile)
	suffix, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		suffix = []byte(time.Now().UTC().Format("-fork-20060102-150405"))
		if err = os.MkdirAll(s.dir, 0o700); err == nil {
			err = durable.WriteFile(path, suffix)
		}
	}
	if err != nil {
		return "", err
	}
	fork := name + string(suffix)
	tag := tagOf(s.id, fork)
	if err := d.Commit(ctx, tag); err != nil {
		return "", err
	}
	_, err = d.Describe(ctx, []string{name})
	if errors.Is(err, disk.ErrNoVolume) {
		if _, err = d.Describe(ctx, []string{fork}); errors.Is(err, disk.ErrNoVolume) {
			return "", nil
		}
		return fork, err
	} else if err != nil {
		return "", err
	}
	if had, err := d.Describe(ctx, []string{fork}); err == nil && had[0].Labels[executor.LabelForkOf] == name {
		return fork, nil
	}
	labels := map[string]string{executor.LabelForkOf: name}
	if err := s.n.cfg.Rename(ctx, name, fork, labels); !errors.Is(err, errors.ErrUnsupported) {
		return fork, err
	}
	if free := s.n.cfg.Free(); free > 0 && free < size {
		return "", reason.Errorf("the copy needs %s, and %s are free: free some space, or save the volume with "+
			"`meshswarm volume export --node` and remove it", units.BytesSize(float64(size)),
			units.BytesSize(float64(free)))
	}
	in, err := d.Create(ctx, tag, []disk.Volume{{Name: fork, From: name, Labels: labels}})
	if err != nil {
		return "", err
	}
	if err = d.Scan(ctx, []string{name}, in); err == nil {
		err = in.Seal()
	}
	in.Close()
	if err != nil {
		return "", err
	}
	return fork, d.Commit(ctx, tag)
}
