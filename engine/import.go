package engine

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/pkg/jsonmessage"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/engine/build/dockerfile"
)

// importImage makes an image of an archive of files: `docker import`.
func (r imageRoutes) importImage(ctx context.Context, w http.ResponseWriter, req *http.Request) error {
	if from := req.Form.Get("fromSrc"); from != "-" {
		return errdefs.NotImplemented(fmt.Errorf(
			"the built-in container engine does not download %s: import a file", from))
	}
	var name reference.Named
	if repo := req.Form.Get("repo"); repo != "" {
		if tag := req.Form.Get("tag"); tag != "" {
			repo += ":" + tag
		}
		var err error
		if name, err = reference.ParseNormalizedNamed(repo); err != nil {
			return errdefs.InvalidParameter(err)
		}
	}
	var config dockerspec.DockerOCIImage
	platform, err := platformOf(req)
	if err != nil {
		return err
	}
	if platform != nil {
		config.Platform = *platform
	}
	if message := req.Form.Get("message"); message != "" {
		config.History = []ocispec.History{{Created: new(time.Now().UTC()), Comment: message, EmptyLayer: true}}
	}
	if config.Config, err = dockerfile.ImportConfig(req.Form["changes"]); err != nil {
		return errdefs.InvalidParameter(err)
	}
	progress, end := messages(w)
	i, err := r.images.Import(ctx, io.NopCloser(req.Body), name, config)
	if err == nil {
		progress(jsonmessage.JSONMessage{Status: i.ID.String()})
	}
	end(err)
	return nil
}
