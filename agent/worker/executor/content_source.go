package executor

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// contentSource reads what tasks get as files: secrets and configs from a manager, and a project's large archives from
// their images.
type contentSource struct {
	api    *client.Client
	images *imageFetcher
	get    Content // may be nil
}

// fetch gets the data from a manager. If no manager answers, the error is temporary.
func (s *contentSource) fetch(ctx context.Context, taskID string, files ...*contentFile) error {
	if s.get == nil {
		return errors.New("this node has nowhere to get secrets and configs from")
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(4)
	for _, f := range files {
		g.Go(func() (err error) {
			f.data, f.form, err = s.get(ctx, taskID, f.kind, f.id)
			switch {
			case errors.Is(err, fs.ErrNotExist):
				return fmt.Errorf("%s: it was removed", f)
			case err != nil:
				return worker.Temporary(fmt.Errorf("waiting for the content of %s: %w", f, err))
			case f.form == state.CertificateContent:
				f.data = state.CertificatePart(f.data, f.target)
			}
			return nil
		})
	}
	return g.Wait()
}

// walkImage reads a large archive from the image that carries it. Its secret files are empty there.
func (s *contentSource) walkImage(ctx context.Context, large *projectfiles.Large, visit projectfiles.Visitor) error {
	id, err := s.images.fetchFilesImage(ctx, large.Image)
	if err != nil {
		return err
	}
	saved, err := s.api.ImageSave(ctx, []string{id})
	if err != nil {
		return wrap("read the image with the files", err)
	}
	defer saved.Close()
	archive, err := projectfiles.FindArchive(saved)
	if err != nil {
		return err
	}
	return projectfiles.Walk(archive, projectfiles.MaxSize, visit)
}

// walkFiles visits all files of a project's archive. secret is either the archive itself, or refers to the image of a
// large archive and holds its secret files.
func (s *contentSource) walkFiles(ctx context.Context, secret []byte, visit projectfiles.Visitor) error {
	large, err := projectfiles.ParseLarge(secret)
	if err != nil {
		return err
	}
	if large == nil {
		return projectfiles.Walk(bytes.NewReader(secret), int64(len(secret)), visit)
	}
	return s.walkImage(ctx, large, func(h *tar.Header, content io.Reader) error {
		if data, isSecret := large.Secret[h.Name]; isSecret && h.Typeflag == tar.TypeReg {
			h.Size = int64(len(data))
			content = bytes.NewReader(data)
		}
		return visit(h, content)
	})
}
