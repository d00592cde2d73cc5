package imagestore

import (
	"errors"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/opencontainers/go-digest"
)

// slightStep is the most that a step takes for its configuration and mount points, if a listed image has its layers.
const slightStep = 256 << 10

// stepFiles is a step with the files that it needs and no listed image does.
type stepFiles struct {
	id    digest.Digest
	used  time.Time
	keyed bool
	files []string
	// layers are the step's. inImage is set if a listed image begins with them.
	layers  []digest.Digest
	inImage bool
}

// leadsTo reports whether an image begins with the layers of a step.
func (f stepFiles) leadsTo(i Image) bool {
	return len(f.layers) <= len(i.Layers) && slices.Equal(f.layers, i.Layers[:len(f.layers)])
}

// steps returns the results of steps, the last used first.
func (s Steps) steps() (list []stepFiles) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, listed := s.contents(rootsDir, layersDir), map[string]bool{}
	var images []Image
	for id, e := range s.images {
		if e.hidden() {
			list = append(list, stepFiles{
				id: id, used: e.Used, keyed: len(e.Keys) > 0, files: s.needs(e, all), layers: e.Layers,
			})
			continue
		}
		images = append(images, e.Image)
		for _, f := range s.needs(e, all) {
			listed[f] = true
		}
	}
	for i := range list {
		list[i].files = slices.DeleteFunc(list[i].files, func(f string) bool { return listed[f] })
		list[i].inImage = slices.ContainsFunc(images, list[i].leadsTo)
	}
	slices.SortFunc(list, func(a, b stepFiles) int { return b.used.Compare(a.used) })
	return list
}

// beyond returns the sizes of a step's files that are not counted yet, and their sum.
func (f stepFiles) beyond(counted map[string]int64) (sizes map[string]int64, sum int64) {
	sizes = map[string]int64{}
	for _, file := range f.files {
		if _, ok := counted[file]; !ok {
			sizes[file] = space(file)
			sum += sizes[file]
		}
	}
	return sizes, sum
}

// StepsSize returns how many bytes of the disk the results of steps take, besides what listed images need.
func (s Steps) StepsSize() (total int64) {
	counted := map[string]int64{}
	for _, step := range s.steps() {
		sizes, sum := step.beyond(counted)
		maps.Copy(counted, sizes)
		total += sum
	}
	return total
}

// PruneSteps removes the results of steps that have no key or were last used before a time, and the least recently used
// ones until StepsSize is within limit. It returns the number of bytes freed. No build may be running.
//
// Unless limit is 0, the steps of listed images stay beyond it. They take next to no space, and without them the same
// files would build another image, whose deploy replaces the tasks.
func (s Steps) PruneSteps(limit int64, before time.Time) (freed int64, err error) {
	sparesImages := limit > 0
	counted, kept := map[string]int64{}, 0
	var unwanted []digest.Digest
	for _, step := range s.steps() {
		sizes, sum := step.beyond(counted)
		stale := !step.keyed || step.used.Before(before)
		spared := sparesImages && step.inImage && sum <= slightStep
		hasRoom := (sum <= limit || spared) && kept < maxSteps
		if stale || !hasRoom {
			unwanted = append(unwanted, step.id)
			continue
		}
		maps.Copy(counted, sizes)
		limit -= sum
		kept++
	}
	return s.dropSteps(unwanted)
}

// PruneStepsOf removes the steps that have led to images which are gone, and to no listed one. They hold the layers of
// those images. It returns the number of bytes freed. No build may be running.
func (s Steps) PruneStepsOf(gone []Image) (freed int64, err error) {
	var unwanted []digest.Digest
	for _, step := range s.steps() {
		if !step.inImage && slices.ContainsFunc(gone, step.leadsTo) {
			unwanted = append(unwanted, step.id)
		}
	}
	return s.dropSteps(unwanted)
}

func (s Steps) dropSteps(unwanted []digest.Digest) (freed int64, err error) {
	s.building.Store(nil)
	if len(unwanted) == 0 {
		return 0, nil
	}
	s.mu.Lock()
	had := maps.Clone(s.images)
	maps.DeleteFunc(s.images, func(id digest.Digest, e *entry) bool {
		return e.hidden() && len(s.using[id]) == 0 && slices.Contains(unwanted, id)
	})
	if err = s.writeIndexWithout(); err != nil {
		s.images = had
	}
	s.sweep()
	return s.unlock(), err
}

// writeIndexWithout writes the index after images have left s.images. On a full disk, it leaves that to unlock, so that
// the files go first. The next start skips an entry of the index that lacks them. The caller holds s.mu.
func (s *Store) writeIndexWithout() error {
	err := s.writeIndex()
	s.indexStale = errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
	if s.indexStale {
		return nil
	}
	return err
}

// OnShortage sets the function that the store calls before it refuses to write for lack of space. shrink should free
// so many bytes of the cache, and returns how many it has freed. Call OnShortage before any operation.
func (s Steps) OnShortage(shrink func(bytes int64) int64) { s.shrink = shrink }
