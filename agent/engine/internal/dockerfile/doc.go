// Package dockerfile turns a Dockerfile into the steps of a build. BuildKit's parser reads it.
package dockerfile

import (
	_ "github.com/moby/buildkit/frontend/dockerfile/instructions" // the parser
	_ "github.com/moby/buildkit/frontend/dockerfile/shell"        // variables
)
