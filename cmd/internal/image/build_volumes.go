package image

import (
	"bytes"
	"cmp"
	"os"
	"path"
	"path/filepath"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

// OwnVolumes returns the VOLUMEs that a build's Dockerfile declares, as they are written. It returns none if the file
// cannot be read here.
func OwnVolumes(b *compose.Build) (paths []string) {
	text := []byte(b.Inline)
	if b.Inline == "" {
		file := cmp.Or(b.Dockerfile, "Dockerfile")
		if !filepath.IsAbs(file) {
			file = filepath.Join(b.Context, file)
		}
		text, _ = os.ReadFile(file)
	}

	tree, err := parser.Parse(bytes.NewReader(text))
	if err != nil {
		return nil
	}
	stages, _, err := instructions.Parse(tree.AST, nil)
	if err != nil {
		return nil
	}

	for _, stage := range stages {
		for _, command := range stage.Commands {
			if c, isVolume := command.(*instructions.VolumeCommand); isVolume {
				for _, at := range c.Volumes {
					paths = append(paths, path.Join("/", at))
				}
			}
		}
	}
	return paths
}
