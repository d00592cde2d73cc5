package api

import (
	"context"
	"io"
	"strings"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// MaxProjectFiles is how many files one call of ReadProjectFiles may ask for.
const MaxProjectFiles = 50_000

// ProjectFiles lists the files in a version of a project path, which is a secret with this ID. The status is 404 if
// the secret is gone, or if no node has the image with its files.
func (c Client) ProjectFiles(ctx context.Context, secret string) (projectfiles.Files, error) {
	return Ask[projectfiles.Files](ctx, c, RouteSecretFiles.For(secret))
}

// ReadProjectFiles returns some of those files as a tar archive. The caller closes it.
func (c Client) ReadProjectFiles(ctx context.Context, secret string, names []string) (io.ReadCloser, error) {
	short := make([]string, len(names))
	for i, name := range names {
		short[i] = projectfiles.ShortName(name)
	}
	return c.Open(ctx, RouteReadSecretFiles.For(secret), []byte(`"`+strings.Join(short, " ")+`"`))
}
