package executor

import (
	"cmp"
	"context"
	"errors"
	"sync"

	cerrdefs "github.com/containerd/errdefs"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
	"github.com/meshswarm/meshswarm/state/reason"
)

// This file reads the files that an image has at the path of an unnamed volume.

// checkImageFiles refuses an update whose image has new files under a written volume in a mounted project. The volume
// may be there for the image's files or for the task's, and the node cannot give the task both. c may be nil.
func (tv *taskVolumes) checkImageFiles(ctx context.Context, c *seed.Version) error {
	if c == nil || !c.Changed || tv.task.Task.FormerImage == "" {
		return nil
	}
	if !state.IsBelowProject(tv.task.Spec.ContainerSpec, c.Of.Path) {
		return nil
	}

	hides, err := tv.hidesNewFiles(ctx, c)
	if !hides || err != nil {
		return err
	}

	renew := reason.Public("deploy with --renew-anon-volumes")
	if tv.task.ServiceLabels[state.LabelStack] == "" {
		renew = reason.Public("raise the number in the label " + state.LabelUnnamedGeneration)
	}
	keep := reason.Sprintf("to keep the tasks' files instead, mount volume %s there by its name", c.Volume)
	if c.Adopted {
		keep = reason.Public("save the tasks' files first with `meshswarm cp`")
	}
	return reason.Errorf("the image has new files in %s, where tasks have written, too: to fill new unnamed volumes "+
		"from the images, %s; %s", c.Of.Path, renew, keep)
}

// hidesNewFiles reports whether the task's image has a file at a version's path that is neither in the former image nor
// among those that the version started with. Files that the image has lost do not count.
func (tv *taskVolumes) hidesNewFiles(ctx context.Context, c *seed.Version) (bool, error) {
	at := tv.imagePath(ctx, c.Of.Path)
	summary, err := at.summary()
	if err != nil || !summary.hasFiles || summary.seedID == c.SeedID {
		return false, err
	}

	files, err := at.list()
	if err != nil {
		return false, err
	}
	record, err := tv.versions.records.Record(c)
	if err != nil {
		return false, err
	}
	former, err := tv.formerFiles(ctx, c.Of.Path)
	if err != nil {
		return false, err
	}

	for name, entry := range files {
		isKnown := entry.SameContent(former[name]) || entry.SameContent(record.Files[name])
		if entry.Kind != seed.Directory && !isKnown {
			return true, nil
		}
	}
	return false, nil
}

// formerFiles lists what Task.FormerImage has at a path. It returns nil if the engine no longer has that image.
func (tv *taskVolumes) formerFiles(ctx context.Context, at string) (seed.Files, error) {
	if tv.formerImage.name == "" {
		return nil, nil
	}

	former := tv.withImage(tv.formerImage)
	return former.imagePath(ctx, at).list()
}

// imagePath reads the files that an image has below a path.
type imagePath struct {
	// list lists the files. It reads the image only once.
	list func() (seed.Files, error)
	// summaries has the results of summary for all images, and key identifies this one.
	summaries *pathSummaries
	key       string
}

// pathSummaries has a pathSummary for each imagePath.key that any task of the node has looked at.
type pathSummaries struct{ byKey sync.Map }

type pathSummary struct {
	seedID   string
	hasFiles bool
}

// imagePath returns the files with which an unnamed volume of the task starts.
func (tv *taskVolumes) imagePath(ctx context.Context, at string) imagePath {
	if tv.optionsAt(at).NoCopy {
		return imagePath{list: func() (seed.Files, error) { return nil, nil }, summaries: tv.imagePaths}
	}

	list := func() (seed.Files, error) {
		files, err := tv.listImage(ctx, at)
		if ctx.Err() != nil || errors.Is(err, worker.ErrTemporary) {
			return nil, cmp.Or(err, context.Cause(ctx))
		}
		if err != nil {
			tv.log.Warn("the volume is kept, although the image may have files there", "path", at, "err", err)
		}
		return files, nil
	}
	return imagePath{list: sync.OnceValues(list), summaries: tv.imagePaths, key: tv.image.id + at}
}

func (p imagePath) summary() (pathSummary, error) {
	if known, found := p.summaries.byKey.Load(p.key); found {
		return known.(pathSummary), nil
	}
	files, err := p.list()
	if err != nil {
		return pathSummary{}, err
	}
	summary := pathSummary{seedID: files.Digest(), hasFiles: files.HasFiles()}
	p.summaries.byKey.Store(p.key, summary)
	return summary, nil
}

// listImage lists what the task's image has at a path. It looks into a container that is never started.
func (tv *taskVolumes) listImage(ctx context.Context, at string) (files seed.Files, err error) {
	made, err := tv.createIdle(ctx, "0:0", nil)
	if err != nil {
		return nil, wrap("create a container to look into the image", err)
	}
	archive, _, err := tv.engine.api.CopyFromContainer(ctx, made.ID, at+"/.")
	if err == nil {
		files, err = projectfiles.Read(archive)
		archive.Close()
	} else if cerrdefs.IsNotFound(err) {
		err = nil
	}
	return files, cmp.Or(wrap("read "+at, err), tv.containers.remove(ctx, made.ID))
}
