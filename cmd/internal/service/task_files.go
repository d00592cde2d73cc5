package service

import (
	"archive/tar"
	"context"
	"io/fs"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// Files reads single files of a running task, as `meshswarm cp` does. It serves one step of a command, whose context it
// has.
type Files struct {
	ctx    context.Context
	engine *client.Client
}

// OpenFiles returns the Files of a service's first running task.
func OpenFiles(ctx context.Context, p *command.Program, node *client.Client, service string) (*Files, error) {
	tasks, err := runningTasks(ctx, node, service)
	if err != nil {
		return nil, err
	}

	engine, err := TaskEngine(p, tasks[0].id)
	if err != nil {
		return nil, err
	}
	return &Files{ctx, engine}, nil
}

// Entry describes a path in the task, or returns fs.ErrNotExist. It hashes a file only if that has the given size.
func (f *Files) Entry(at string, size int64) (projectfiles.Entry, error) {
	archive, _, err := f.engine.CopyFromContainer(f.ctx, taskContainer, at)
	if errdefs.IsNotFound(err) {
		// The answer is the same if the task has just ended.
		if _, err := f.engine.ContainerStatPath(f.ctx, taskContainer, "/"); err != nil {
			return projectfiles.Entry{}, err
		}
		return projectfiles.Entry{}, fs.ErrNotExist
	} else if err != nil {
		return projectfiles.Entry{}, err
	}
	defer archive.Close()

	r := tar.NewReader(archive)
	h, err := r.Next()
	if err != nil {
		return projectfiles.Entry{}, err
	}

	e := projectfiles.EntryOf(h)
	if e.Kind == projectfiles.File && e.Size == size {
		e.Hash, err = projectfiles.Hash(r)
	}
	return e, err
}

// Close closes the idle connections.
func (f *Files) Close() error { return f.engine.Close() }
