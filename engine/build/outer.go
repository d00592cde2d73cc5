package build

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/engine/imagestore"
)

// Outer is the engine of a node that runs its tasks in Docker or Podman (client.Client). Their builders share images
// and cache among all clients, so such a node uses this package's builder for stacks. The names of images are then in
// the outer engine alone, and everything that this builder stores is cache.
type Outer interface {
	ImageInspect(ctx context.Context, name string, o ...client.ImageInspectOption) (image.InspectResponse, error)
	ImageSave(ctx context.Context, ids []string, o ...client.ImageSaveOption) (io.ReadCloser, error)
	ImageLoad(ctx context.Context, archive io.Reader, o ...client.ImageLoadOption) (image.LoadResponse, error)
	ImageTag(ctx context.Context, image, name string) error
}

// importImage copies the image with a name from the outer engine, unless the cache has it.
func (j *job) importImage(ctx context.Context, name string) (_ imagestore.Image, found bool, _ error) {
	theirs, err := j.cfg.Outer.ImageInspect(ctx, name)
	if errdefs.IsNotFound(err) {
		return imagestore.Image{}, false, nil
	}
	if err != nil {
		return imagestore.Image{}, false, err
	}
	key := keyOf("outer", theirs.ID)
	if cached, found := j.cfg.Images.Cached(key); found {
		return cached, true, nil
	}
	j.out.print("Reading " + name)
	archive, err := j.cfg.Outer.ImageSave(ctx, []string{theirs.ID})
	if err != nil {
		return imagestore.Image{}, false, err
	}
	defer archive.Close()
	j.made[key] = true
	loaded, err := j.cfg.Images.LoadStep(ctx, key, archive)
	return loaded, err == nil, err
}

// exportImage gives the outer engine the result of the build with its tags, and returns its ID there.
func (j *job) exportImage(ctx context.Context, id digest.Digest) (digest.Digest, error) {
	theirs, err := j.cfg.Outer.ImageInspect(ctx, id.String())
	if errdefs.IsNotFound(err) {
		j.out.print("Loading the image into the node's engine")
		theirs, err = j.loadOuter(ctx, id)
	}
	if err != nil {
		return "", fmt.Errorf("give the image to the node's engine: %w", err)
	}
	for _, tag := range j.tags {
		if err := j.cfg.Outer.ImageTag(ctx, theirs.ID, tag.String()); err != nil {
			return "", fmt.Errorf("name the image %s: %w", tag, err)
		}
	}
	return digest.Parse(theirs.ID)
}

// loadOuter streams an image to the outer engine. Docker with containerd's store gives it another ID.
func (j *job) loadOuter(ctx context.Context, id digest.Digest) (image.InspectResponse, error) {
	r, w := io.Pipe()
	var saving errgroup.Group
	saving.Go(func() error {
		err := j.cfg.Images.Save(ctx, w, []string{id.String()})
		w.CloseWithError(err)
		return err
	})
	var loaded string
	answer, err := j.cfg.Outer.ImageLoad(ctx, r, client.ImageLoadWithQuiet(true))
	if err == nil {
		loaded, err = loadedID(answer.Body)
		answer.Body.Close()
	}
	r.Close()
	if unsaved := saving.Wait(); !errors.Is(unsaved, io.ErrClosedPipe) {
		err = cmp.Or(unsaved, err)
	}
	if err != nil {
		return image.InspectResponse{}, err
	}
	return j.cfg.Outer.ImageInspect(ctx, cmp.Or(loaded, id.String()))
}

// loadedID reads an engine's answer to a load. The ID is empty if the engine does not say it in Docker's way.
func loadedID(answer io.Reader) (id string, _ error) {
	for messages := json.NewDecoder(answer); ; {
		var m jsonmessage.JSONMessage
		switch err := messages.Decode(&m); {
		case errors.Is(err, io.EOF):
			return id, nil
		case err != nil:
			return "", err
		case m.Error != nil:
			return "", m.Error
		}
		if text, found := strings.CutPrefix(m.Stream, "Loaded image ID: "); found {
			id = strings.TrimSpace(text)
		}
	}
}
